import type { ProjectRequest, RollbackChoice } from '../../contract/project.ts'
import { currentState, missingReleaseCommands, type ProjectStateNeeds } from './project-state.ts'
import { isRefusedAddition } from './revisions.ts'

/** @see Projects.releaseCommandRequest */
export function releaseCommandRequest(
  needs: ProjectStateNeeds,
  { project, rights, isForAll }: Pick<RollbackChoice, 'project' | 'rights'> & { isForAll: boolean },
): ProjectRequest {
  const current = currentState(needs, project)
  const due = isForAll ? current.deployments.filter(({ release }) => release) : missingReleaseCommands(current)
  const revisions = needs.records.revisions(project)
  const accepted = due.filter(({ service }) => !isRefusedAddition(revisions, needs.state.plan(service)))
  return {
    kind: 'release',
    project,
    // Whatever a preview has was checked against its limits, which differ from the caller's.
    rights: needs.originalOf(project) === undefined ? rights : 'operator',
    reason: 'ran the release commands',
    services: accepted.map(({ service }) => ({ service, request: { repeatsRelease: true } })),
  }
}

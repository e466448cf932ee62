import { DeployError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import type { ComparisonRow } from '../../contract/comparison.ts'
import type { ProjectRequest, RequestedService, ServiceUpdate, UpdateChoice } from '../../contract/project.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { currentState, dataAgeIn, deploymentIn } from './project-state.ts'
import { rebuildRequest } from './rebuild-request.ts'
import { requestFor } from './rollback-request.ts'

const REASON_CHARACTERS_MAX = 200

/** Returns the request that gives services newer images or runtimes, and keeps everything else as it runs. */
export function updateRequest(needs: ProjectNeeds, choice: UpdateChoice): ProjectRequest {
  const { project, updates } = choice
  const subjects = new Set(updates.flatMap(({ changes }) => changes.map(({ subject }) => subject)))
  return {
    ...choice,
    kind: 'update',
    services: updates.map((update) => updatedService(needs, project, update)),
    reason: cutText(`newer ${[...subjects].join(', ')}`, REASON_CHARACTERS_MAX),
    // The request repeats each service's settings, so a change in between would be lost.
    afterRevision: needs.records.revisions(project)[0]?.number,
  }
}

function updatedService(needs: ProjectNeeds, project: string, { service, from, to }: ServiceUpdate): RequestedService {
  const state = currentState(needs, project)
  const current = deploymentIn(state, service)
  if (current?.artifact !== from)
    throw new DeployError('P2P_DEPLOY_STALE_PROPOSAL', `${service} has just changed. Update ${project} again`)

  // A build downloads the newest runtime that the source allows, so for a runtime the source stays the same.
  const rebuild = rebuildRequest(needs, project, current)
  if (rebuild)
    return { ...rebuild, request: { ...rebuild.request, artifact: to }, isFresh: rebuild.request.artifact === to }

  // If other code may have migrated the data since, the new image takes the old one's place behind that code.
  const { kind: age } = dataAgeIn(state, current)
  if (current.release && (age === 'newer' || age === 'unknown'))
    return { service, request: { ...requestFor(current), artifact: to } }

  // Otherwise it counts as new code, whose release command must run, because a published image holds the app too.
  const { code: _code, ...request } = requestFor(current)
  return { service, request: { ...request, artifact: to } }
}

/** Names what gets newer, in place of the rows that would only say that the code differs. */
export function withUpdateRows(rows: readonly ComparisonRow[], updates: readonly ServiceUpdate[]): ComparisonRow[] {
  const updated = updates.flatMap(({ service, changes }) =>
    changes.map((change): ComparisonRow => ({ kind: 'setting', service, ...change })),
  )
  return [...rows.filter(({ kind, takesBack }) => kind !== 'code' || takesBack !== undefined), ...updated]
}

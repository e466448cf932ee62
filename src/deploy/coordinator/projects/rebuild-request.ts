import type { Build } from '../../../builds/contract/build.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { RequestedService } from '../../contract/project.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { buildOfBundle } from './revisions.ts'
import { requestFor } from './rollback-request.ts'

/** Returns how a node has built a bundle, if the cluster still has its source and settings. */
export function repeatableBuild(
  { records, artifacts }: ProjectNeeds,
  project: string,
  bundle: string,
): { source: string; build: Build } | undefined {
  const { source = '', settings: build } = buildOfBundle(records.revisions(project), bundle) ?? {}
  return build && artifacts.get(source) ? { source, build } : undefined
}

/** Asks for a service's build again. The plan reuses its result unless a variable or secret that it gets has changed. */
export function rebuildRequest(
  needs: ProjectNeeds,
  project: string,
  current: Deployment,
): RequestedService | undefined {
  const found = repeatableBuild(needs, project, current.artifact)
  if (!found) return undefined
  return { service: current.service, build: found.build, request: { ...requestFor(current), artifact: found.source } }
}

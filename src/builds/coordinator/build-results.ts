import type { Deployment, DeployRequest } from '../../deploy/contract/deployment.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import { type Step, stepsOf, type StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import type { Revision, StoredBuild } from '../../deploy/coordinator/projects/project-store.ts'

/* A deploy is planned with the source in place of the bundle. These functions put in what its builds have produced. */

function buildOf(operation: StoredOperation, service: string): Step<'build'> | undefined {
  return stepsOf(operation, 'build').find(({ built }) => built === service)
}

export function withBuiltBundle(operation: StoredOperation, request: DeployRequest): DeployRequest {
  const artifact = buildOf(operation, request.service)?.artifact
  return artifact === undefined ? request : { ...request, artifact }
}

/** Returns the bundles that running operations have built. */
export function builtBundles(running: readonly StoredOperation[]): string[] {
  return running.flatMap((operation) => stepsOf(operation, 'build').flatMap(({ artifact }) => artifact ?? []))
}

function buildsOf(operation: StoredOperation, { builds = [] }: Revision): StoredBuild[] {
  return builds.map((build) => {
    const step = buildOf(operation, build.service)
    if (!step) return build
    const { state, artifact, nodeId, message, log, probed, used } = step
    const outer = build.outer && { ...build.outer, used }
    return { ...build, state, artifact, nodeId, message, log, ...(probed && { probed }), ...(outer && { outer }) }
  })
}

export function withBuilds(
  state: Pick<DesiredState, 'plan'>,
  operation: StoredOperation,
  revision: Revision,
): Revision {
  if (!revision.builds) return revision
  const built = (planned: Deployment): Deployment => {
    const { artifact, source } = buildOf(operation, planned.service) ?? {}
    // New variables also rebuild a service that a failed deploy has left with other code than this revision's.
    if (artifact === undefined || planned.artifact !== source) return planned
    // The bundle's manifest may have added to the deployment.
    const { generation } = stepsOf(operation, 'deploy').find(({ service }) => service === planned.service) ?? {}
    const actual = state.plan(planned.service)?.deployments.find((each) => each.generation === generation)
    const isFromFile = !revision.variables && revision.kind !== 'update'
    return actual?.artifact === artifact && isFromFile ? actual : { ...planned, artifact }
  }
  return {
    ...revision,
    builds: buildsOf(operation, revision),
    deployments: revision.deployments.map(built),
    definitions: revision.definitions.map((each) => ({
      ...each,
      artifact: buildOf(operation, each.service)?.artifact ?? each.artifact,
    })),
  }
}

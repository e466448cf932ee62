import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import { type Group, isPresent } from './group.ts'

const FETCH_MS = 10 * 60_000

/**
 * Resolves once a second coordinator has the bundle, or as soon as it is clear that none can be reached.
 * @throws {DeployError} P2P_ARTIFACT_UNAVAILABLE if the standbys respond but cannot store it
 */
export async function replicateBundle(group: Group, digest: ArtifactDigest): Promise<void> {
  const standbys = group.node.gossip
    .members()
    .filter(({ record }) => record.role === 'coordinator' && record.nodeId !== group.config.nodeId)
    .map(({ record }) => record.nodeId)
    .filter((nodeId) => isPresent(group, nodeId))
  if (standbys.length === 0) return
  try {
    await Promise.any(standbys.map((nodeId) => group.ask(nodeId, 'fetch', { digest }, FETCH_MS)))
  } catch (error) {
    const failures = (error as AggregateError).errors.flatMap((failure: unknown, index) =>
      /^P2P_(ARTIFACT|BUNDLE|STORAGE)_/.test(codeOf(failure) ?? '') ? `${standbys[index]}: ${messageOf(failure)}` : [],
    )
    if (failures.length === 0)
      return group.log.warning('No standby is reachable to take a copy of the bundle', { digest })
    const message = `No standby could store a copy of the bundle, so nothing was changed (${failures.join('; ')})`
    throw new DeployError('P2P_ARTIFACT_UNAVAILABLE', message, { digest })
  }
}

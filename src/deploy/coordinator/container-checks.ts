import { serverLabel } from '../../base/services/databases.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { hostnameOf } from '../../service/index.ts'
import type { ArtifactFacts } from '../../bundles/index.ts'
import type { PlacementRule } from '../contract/deployment.ts'
import { DEPLOYMENT_DEFAULTS } from '../deployment-defaults.ts'
import { isKeptStopped, type ServicePlan } from '../plan/index.ts'
import { GARAGE_LABEL } from '../../base/services/buckets.ts'

/** Requires an engine of the image's platform, or an installed server. The requirement that the previous bundle added is dropped. */
export function withEngineLabel(
  placement: PlacementRule,
  before: ArtifactFacts | undefined,
  next: ArtifactFacts | undefined,
): PlacementRule {
  const labels = { ...placement.labels }
  if (before?.image && labels[ENGINE_LABEL] === before.image.platform) delete labels[ENGINE_LABEL]
  if (next?.image) labels[ENGINE_LABEL] = next.image.platform
  const [old, server] = [before, next].map(installedServerLabel)
  if (old) delete labels[old]
  if (server) labels[server] = 'true'
  return { ...placement, labels }
}

function installedServerLabel(facts: ArtifactFacts | undefined): string | undefined {
  const { exec, managedDatabase, managedBucket } = facts?.manifest ?? {}
  if (!exec) return undefined
  return managedBucket ? GARAGE_LABEL : managedDatabase && serverLabel(managedDatabase)
}

/** Refuses an explicit `engine` label that the image cannot satisfy. */
export function engineRefusals(requested: PlacementRule | undefined, next: ArtifactFacts | undefined): string[] {
  const label = requested?.labels[ENGINE_LABEL]
  if (label === undefined || !next?.image || label === next.image.platform) return []
  return [`the image is for ${next.image.platform}, but the label requires ${label}: use --platform ${label}`]
}

/** Warns that a database which was stopped during its first import will skip the rest, and look healthy. */
export function interruptedStartWarnings(plan: ServicePlan | undefined, before: ArtifactFacts | undefined): string[] {
  if (!plan || !isKeptStopped(plan.rollout) || Object.keys(before?.manifest.container?.volumes ?? {}).length === 0)
    return []
  return [
    `The first start of ${plan.service} failed, so its volumes may be only partly initialised. A database does not repeat an interrupted import: check its data`,
  ]
}

/** Warns if a container with files of its own gets another hostname. */
export function hostnameWarnings(before: ArtifactFacts | undefined, next: ArtifactFacts | undefined): string[] {
  const { container, permissions } = before?.manifest ?? {}
  if (!container || !next?.manifest.container) return []
  if (Object.keys(container.volumes ?? {}).length === 0 && !permissions?.write.length) return []
  const from = hostnameOf(next.service, container)
  const to = hostnameOf(next.service, next.manifest.container)
  if (from === to) return []
  return [
    `The hostname changes from ${from} to ${to}. A program that files its data under that name, as RabbitMQ does, will not find it. To keep the name, set hostname to ${from}`,
  ]
}

/** Warns if a move takes a container away from other members of its network, which does not span nodes. */
export function splitNetworkWarnings(
  moved: ServicePlan,
  to: NodeId,
  plans: readonly ServicePlan[],
  artifactOf: (plan: ServicePlan) => ArtifactFacts | undefined,
): string[] {
  const networkOf = (plan: ServicePlan): string | undefined => artifactOf(plan)?.manifest.container?.network?.name
  const network = networkOf(moved)
  if (network === undefined) return []
  const apart = plans
    .filter((plan) => plan.service !== moved.service && !plan.job && networkOf(plan) === network)
    .filter(({ nodes }) => nodes.some(({ nodeId }) => nodeId !== to))
    .map(({ service }) => service)
  if (apart.length === 0) return []
  const commands = apart.map((service) => `p2p move ${service} ${to}`).join('; ')
  return [
    `The network ${network} does not span nodes, so ${moved.service} will be cut off from ${apart.join(', ')}. To reconnect them, run: ${commands}`,
  ]
}

/** Returns the defaults that a new service takes from its manifest. A container or a built program may need more time to start. */
export function startDefaults(next: ArtifactFacts | undefined): { deadlineMs?: number } {
  const { container, startTimeoutMs = 0 } = next?.manifest ?? {}
  const mayBeSlow = container ?? next?.isSource ?? next?.output
  return mayBeSlow && startTimeoutMs > DEPLOYMENT_DEFAULTS.deadlineMs ? { deadlineMs: startTimeoutMs } : {}
}

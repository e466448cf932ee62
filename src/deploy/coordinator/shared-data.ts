import { isWithin } from '../../base/system/is-within.ts'
import { oneWriterReason, stopFirstReason, writtenVolumes } from '../../service/index.ts'
import type { DeployPlan } from '../contract/deployment.ts'
import { settingTextOf } from '../contract/setting-text.ts'
import { effectivePermissions, NO_PERMISSIONS } from '../../bundles/index.ts'
import { deploymentOf, outdatedText, type PlanNode, type ServicePlan } from '../plan/index.ts'
import { groupPlans } from '../plan/move-group.ts'
import type { DescribedDeployment } from './check-variables.ts'
import type { UseContext } from './use-checks.ts'

/** A deployment that is being planned, and the cluster that it would run in. */
interface Change {
  before: DescribedDeployment | undefined
  next: DescribedDeployment
  placed: DeployPlan['nodes']
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  manifestOf: UseContext['manifestOf']
}

/** Describes the update order, and warns wherever two processes would write the same files. */
export function sharedDataRemarks(change: Change): Required<Pick<DeployPlan, 'notes' | 'warnings' | 'confirmations'>> {
  const split = splitData(change)
  return {
    notes: orderNotes(change),
    warnings: [
      ...split,
      ...crowdedNodes(change),
      ...separateData(change, split.length > 0),
      ...otherWriters(change),
      ...outdatedNodes(change),
    ],
    confirmations: split.map((message) => ({ code: 'SPLITS_DATA', message })),
  }
}

/** Describes what another number of instances does to the data that a service already has. */
function splitData({ before, next, plans }: Change): string[] {
  const { service, count, bucket } = next.deployment
  if (bucket) return []

  const places = plans.find((plan) => plan.service === service)?.data ?? []
  const from = before?.deployment.count
  if (places.length === 0 || count === 0 || count === from || (count === 1 && places.length === 1)) return []
  const text = `${service} has data on ${places.map(({ nodeId }) => nodeId).join(', ')}`
  if (!groupPlans(service, plans))
    return [`${text}. Instances on other nodes start without that data, and removed instances leave their data behind`]
  // All instances of a group run on the node that has its data.
  const beginsToShare = (from === 0 || from === 1) && usesDataDirectory(next)
  return beginsToShare ? [`${text}. All its instances would write to the same files`] : []
}

function orderNotes({ before, next, placed, plans }: Change): string[] {
  const { service, job } = next.deployment
  if (job || !placed.some(({ replaces }) => replaces)) return []
  if (next.deployment.bucket && placed.length > 1) return ['Update order: one copy at a time']
  if (before?.deployment.database?.copies && next.deployment.database?.copies)
    return ['Update order: one standby at a time, and then a switchover']
  const write = writablePaths(next)
  const hasFiles = hasOwnFiles(plans.find((plan) => plan.service === service))
  const volumes = Object.keys(next.deployment.volumes ?? {})
  const reason = stopFirstReason(next.manifest, { hasFiles, write, volumes })
  if (reason !== undefined)
    return [`Update order: stop-first, because ${reason}. The old instances stop before the new ones start`]

  const shared = [...writtenVolumes(next.manifest, volumes).map((name) => `the volume ${name}`), ...write]
  if (shared.length === 0) return []
  return [`Update order: start-first, so both versions can write to ${shared.join(', ')} during the update`]
}

/** Explains why the running version stops before the release command, which gets the same volumes, data directory and home. */
export function releaseCommandStopReason(next: DescribedDeployment, plan: ServicePlan | undefined): string | undefined {
  if (!plan || plan.nodes.length === 0) return undefined

  const volumes = Object.keys(next.deployment.volumes ?? {})
  return oneWriterReason(next.manifest, { hasFiles: hasOwnFiles(plan), write: writablePaths(next), volumes })
}

/** A service with volumes has a place for its data even while its own data directory is empty. */
function hasOwnFiles(plan: ServicePlan | undefined): boolean {
  return plan?.data?.some(({ hasOwnData }) => hasOwnData ?? !deploymentOf(plan).volumes) ?? false
}

/** Warns when instances on one node begin to share a data directory or a granted path. */
function crowdedNodes({ before, next, placed }: Change): string[] {
  const previous = before ? storageOf(before) : []
  const storage = storageOf(next)
  const isNew = storage.some((each) => !previous.includes(each))
  const crowded = placed.find(({ from, to }) => to > 1 && (to > from || isNew))
  if (!crowded || storage.length === 0) return []
  return [
    `${crowded.to} instances of ${next.deployment.service} on ${crowded.nodeId} would share ${storage.join(' and ')}, which databases usually lock. Use ${settingTextOf(next)('per-node', '1')} to run at most one instance per node`,
  ]
}

/** Warns when a service that stores files runs on several nodes. A request to a web service may then reach a node that lacks the file. */
function separateData({ before, next, placed }: Change, hasWarned: boolean): string[] {
  const nodeIds = placed.filter(({ to }) => to > 0).map(({ nodeId }) => nodeId)
  if (nodeIds.length < 2 || next.deployment.bucket || !usesDataDirectory(next)) return []
  if (!next.manifest.web) {
    const { service, count } = next.deployment
    // An agent on every node is meant to have data of its own.
    if (hasWarned || count === 'every' || count === before?.deployment.count) return []
    return [
      `${service} has a separate data directory on each of ${nodeIds.join(', ')}, and nothing copies data between them. For one set of data, use a count of 1`,
    ]
  }
  return [
    `${next.deployment.service} has a separate data directory on each of ${nodeIds.join(', ')}, so a file that one instance stores, such as an upload, is missing for the others. Keep such files in a volume of a p2p.yaml, or use ${settingTextOf(next)('label', ['node', nodeIds[0] as string])}. If they are only a cache, set "data": "ephemeral"`,
  ]
}

/** Warns when a service begins to share a granted path with another one, such as itself under another name. */
function otherWriters({ before, next, placed, plans, manifestOf }: Change): string[] {
  const previous = before ? writablePaths(before) : []
  const write = writablePaths(next)
  if (write.length === 0) return []
  return plans.flatMap((plan) => {
    if (plan.service === next.deployment.service) return []
    const deployment = deploymentOf(plan)
    const theirs = writablePaths({ deployment, manifest: manifestOf(deployment) ?? {} })
    const shared = write.filter((path) => theirs.some((other) => isWithin(path, other) || isWithin(other, path)))
    const isNew = shared.some((path) => !previous.includes(path))
    const node = placed.find(
      ({ nodeId, from, to }) => to > 0 && (from === 0 || isNew) && plan.nodes.some((each) => each.nodeId === nodeId),
    )
    if (!node || shared.length === 0) return []
    return `${plan.service} on ${node.nodeId} can also write to ${shared.join(', ')}. If both run the same database, stop ${plan.service} first`
  })
}

/** A node of 3.20 starts the new instances of a web service with a volume first, unless the manifest says otherwise. */
function outdatedNodes({ next, placed, nodes }: Change): string[] {
  const { job, volumes = {} } = next.deployment
  const { update, singleton, ports = {}, web, container } = next.manifest
  if (job || update || singleton || Object.values(ports).some((port) => port !== 0)) return []

  // It does stop a service with a write= grant first.
  if (!web || container || Object.keys(volumes).length === 0 || writablePaths(next).length > 0) return []

  return nodes
    .filter((node) => placed.some(({ nodeId, replaces }) => replaces && nodeId === node.nodeId))
    .flatMap((node) => outdatedText(node, { requires: ['stopFirstOnVolume'] }) ?? [])
    .map((text) => `${text}. Run p2p upgrade, or set the update order to stop-first`)
}

function storageOf(described: DescribedDeployment): string[] {
  return [...(usesDataDirectory(described) ? ['one data directory'] : []), ...writablePaths(described)]
}

/** The volumes of a project do not count, because they are meant to be shared. */
export function usesDataDirectory({ deployment: { volumes = {} }, manifest }: DescribedDeployment): boolean {
  const { data, exec, env, container } = manifest
  const hasFolders = Object.values(container?.volumes ?? {}).some((name) => !Object.hasOwn(volumes, name))
  return data !== 'ephemeral' && (hasFolders || JSON.stringify([exec, env]).includes('{data}'))
}

/** Whether a second instance is harmless, because the service stores nothing and each update starts one anyway. */
export function mayRunTwice(described: DescribedDeployment): boolean {
  if (usesDataDirectory(described) || writablePaths(described).length > 0) return false
  return stopFirstReason(described.manifest, { hasFiles: false, write: [] }) === undefined
}

function writablePaths({ deployment, manifest }: DescribedDeployment): readonly string[] {
  return effectivePermissions(manifest.permissions ?? NO_PERMISSIONS, deployment.granted).write
}

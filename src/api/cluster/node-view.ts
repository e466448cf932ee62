import type { NodeId } from '../../base/cluster/identity.ts'
import { currentMethodsOf, type Member, type MemberStatus, type Membership } from '../../base/cluster/member.ts'
import { isoTime } from '../../base/time.ts'
import { isBelowFloor, OLD_NODE_REMEDY, oldNodeCause } from '../../base/version-floor.ts'
import type { DrainState, Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { DashboardSource } from '../../telemetry/contract/dashboard-source.ts'
import { parseHostPort } from '../../transport/index.ts'
import type { InstanceFacts, ServiceState } from '../../runtime/index.ts'
import { methodDetails, type ServiceDescription } from '../../service/index.ts'

/** The names that the API uses for member states (from the SWIM gossip protocol). */
export const STATUS_NAMES = {
  alive: 'alive',
  suspect: 'suspected',
  dead: 'dead',
  left: 'left',
} as const satisfies Record<MemberStatus, string>

/** Returns the number of members in each state. */
export function memberCounts(membership: Membership) {
  const counts = { alive: 0, suspected: 0, dead: 0, left: 0 }
  for (const { status } of membership.members()) counts[STATUS_NAMES[status]]++
  return counts
}

/** The information about a node that is available only on a coordinator. */
export interface NodeRemarks {
  drain?: DrainState
  /** Problems with a node that is still reachable, one sentence each. */
  attention?: string[]
}

export interface RemarksNeeds {
  deployments?: Pick<Orchestrator, 'drains'>
  dashboard?: Pick<DashboardSource, 'findings'>
}

/** Returns the drain state and problems of every node that has any. */
export function nodeRemarks({ deployments, dashboard }: RemarksNeeds): Map<NodeId, NodeRemarks> {
  const remarks = new Map<NodeId, NodeRemarks>()
  for (const [nodeId, drain] of deployments?.drains() ?? []) remarks.set(nodeId, { drain })
  for (const { id, cause, severity, title, node_id: nodeId } of dashboard?.findings() ?? []) {
    // Skip the item for an unreachable node, because the node's status already shows that problem.
    if (nodeId === undefined || severity === 'info' || id === `node/${nodeId}`) continue
    const known = remarks.get(nodeId)
    remarks.set(nodeId, {
      ...known,
      ...(cause === 'tasks-on-drained-node' && { drain: 'draining' }),
      attention: [...(known?.attention ?? []), title],
    })
  }
  return remarks
}

/** Returns the API representation of a cluster node. */
export function clusterNode({ record, status, sinceMs }: Member, wallMs: number, remarks: NodeRemarks = {}) {
  const places = record.addresses.map(parseHostPort).filter((place) => place !== undefined)
  const version = record.softwareVersion
  const paths = status === 'alive' ? (record.paths ?? []) : []
  return {
    node_id: record.nodeId,
    address: places[0]?.host ?? '',
    port: places[0]?.port ?? 0,
    role: record.role,
    status: STATUS_NAMES[status],
    ...remarks,
    ...(isBelowFloor(version) && { attention: [`${oldNodeCause(record.nodeId, version)}. ${OLD_NODE_REMEDY}`] }),
    ...(paths.length > 0 && { paths: paths.map(({ nodeId, ...path }) => ({ node_id: nodeId, ...path })) }),
    services: Object.fromEntries(
      record.services.map(({ name, version, health, description, ...service }) => [
        name,
        {
          version,
          status: service.isStopped ? ('stopped' as const) : health,
          description,
          methods: currentMethodsOf(service),
        },
      ]),
    ),
    addresses: [...new Set(places.map((place) => place.host))],
    last_seen: isoTime(status === 'alive' ? wallMs : sinceMs),
    metadata: {
      started_at: isoTime(record.startedAtMs),
      version,
      cpus: record.capacity.cpus,
      memory_bytes: record.capacity.memoryBytes,
      labels: record.labels,
      platform: record.platform,
      nodejs: record.nodejs,
      runtimes: record.runtimes,
      servers: record.servers,
    },
    capabilities: record.services.filter(({ health }) => health === 'healthy').map(({ name }) => name),
  }
}

/** Returns all members as seen by this node, with counts of those that are alive or suspected. */
export function clusterNodes(needs: RemarksNeeds & { membership: Membership }, wallMs: number) {
  const remarks = nodeRemarks(needs)
  const nodes = needs.membership
    .members()
    .map((member) => clusterNode(member, wallMs, remarks.get(member.record.nodeId)))
  const liveNodes = nodes.filter(({ status }) => status === 'alive' || status === 'suspected')
  const coordinators = liveNodes.filter(({ role }) => role === 'coordinator').length
  return { nodes, cluster_size: liveNodes.length, coordinators, workers: liveNodes.length - coordinators }
}

/** Returns the API representation of a service. Only public methods are listed, because other methods cannot be called from outside the node. */
export function serviceView(service: ServiceDescription, state: ServiceState | undefined) {
  const methods = service.methods.filter((method) => method.isPublic)
  return {
    status: service.status,
    health: service.health ?? null,
    info: {
      name: service.name,
      version: service.version,
      description: service.description,
      exposed_methods: methods.map((method) => method.name),
      metadata: {
        builtin: service.isBuiltin,
        started_at: service.startedAtMs === undefined ? null : isoTime(service.startedAtMs),
        failure: service.failure ?? service.healthReason ?? null,
      },
    },
    methods: methods.map((method) => `${method.service}/${method.name}`),
    ...(state && { runtime: runtimeView(state) }),
  }
}

function runtimeView({ kind, origin, isStopped, wanted, instances }: ServiceState) {
  return { kind, origin, is_stopped: isStopped, wanted, instances: instances.map(instanceView) }
}

/** Undefined values are omitted from the response. */
function instanceView(instance: InstanceFacts) {
  return {
    id: instance.id,
    state: instance.state,
    health: instance.health,
    version: instance.version,
    generation: instance.generation,
    pid: instance.pid,
    restarts: instance.restarts,
    reason: instance.reason,
    started_at: instance.startedAtMs === undefined ? undefined : isoTime(instance.startedAtMs),
    memory_bytes: instance.memoryBytes,
    cpu_percent: instance.cpuPercent,
    ports: instance.ports,
  }
}

/** Returns the same fields as {@link serviceView}, plus everything needed to call the service's methods. */
export function serviceDetails(service: ServiceDescription, state: ServiceState | undefined, withPrivate: boolean) {
  return { ...serviceView(service, state), ...methodDetails(service, withPrivate) }
}

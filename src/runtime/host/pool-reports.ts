import { SERVICE_PORTS_MAX, type ServiceRecord } from '../../base/cluster/member.ts'
import type { ServiceDescription, ServiceStatus } from '../../service/definition/descriptor.ts'
import type { ServiceSpec, ServiceState } from '../service-spec.ts'
import type { DataFolder } from './data-folder.ts'
import type { FinishingInstances } from './finishing-instances.ts'
import type { HomeFolder } from './home-folder.ts'
import type { InstanceSupervisor } from './instance-supervisor.ts'
import { firstReason } from './all-ready.ts'
import type { PoolCalls } from './pool-calls.ts'

// Length limits for strings in the node record, which is sent to every other node.
const RECORD_DESCRIPTION_LENGTH_MAX = 200
const VERSION_LENGTH_MAX = 64
const DESCRIPTION_LENGTH_MAX = 1_000

const RECORD_HEALTH = {
  initializing: 'starting',
  running: 'healthy',
  stopping: 'stopping',
  stopped: 'stopping',
  error: 'failing',
} as const satisfies Record<ServiceStatus, ServiceRecord['health']>

/** The current state of a pool, from which its reports are derived. */
export interface PoolSnapshot extends Pick<ServiceState, 'name' | 'origin' | 'isStopped'> {
  spec: ServiceSpec
  refusal: string | undefined
  instances: readonly InstanceSupervisor[]
  /** Instances that are being added or removed. */
  others: ReadonlySet<InstanceSupervisor>
  finishing: FinishingInstances
  calls: PoolCalls
  data: DataFolder | undefined
  home: HomeFolder | undefined
}

export function descriptionOf(pool: PoolSnapshot): ServiceDescription {
  const status = statusOf(pool)
  const { description = pool.spec.manifest.description ?? '' } = pool.calls.facts ?? {}
  // During a restart, report the last exit reason.
  const isDown = status === 'error' || status === 'initializing'
  const failure = isDown ? (pool.refusal ?? firstReason(pool.instances)) : undefined
  const failing = pool.calls.ready.every(({ isHealthy }) => !isHealthy) ? firstReason(pool.instances) : undefined
  return {
    name: pool.name,
    version: (pool.calls.facts?.version || pool.spec.version).slice(0, VERSION_LENGTH_MAX),
    description: description.slice(0, DESCRIPTION_LENGTH_MAX),
    status,
    ...(failure !== undefined && { failure }),
    ...(status === 'running' && { health: failing === undefined ? ('healthy' as const) : ('failing' as const) }),
    ...(status === 'running' && failing !== undefined && { healthReason: failing }),
    ...(pool.spec.callsOnly && { isOfPreview: true }),
    isBuiltin: false,
    methods: pool.calls.methods.descriptors(),
    startedAtMs: pool.calls.startedAtMs,
  }
}

/** Returns the service's entry in the node record. */
export function recordOf(pool: PoolSnapshot): ServiceRecord {
  const { name, version, description, status, health, methods } = descriptionOf(pool)
  const healthy = pool.calls.ready.filter(({ isHealthy }) => isHealthy).slice(0, SERVICE_PORTS_MAX)
  const ports = Object.entries(pool.spec.manifest.ports ?? {})
    .slice(0, SERVICE_PORTS_MAX)
    .map(([port, fixed]) => [port, healthy.map(({ run }) => run?.ports[port] ?? fixed).filter(Boolean)] as const)
  // Services that depend on a set-up container may start once it has finished.
  const isComplete = status === 'stopped' && completeCount(pool) > 0
  return {
    name,
    version,
    description: description.slice(0, RECORD_DESCRIPTION_LENGTH_MAX),
    health: health ?? (isComplete ? 'healthy' : RECORD_HEALTH[status]),
    ...(status === 'stopped' && !isComplete && { isStopped: true as const }),
    ...(pool.origin === 'deployed' && { isDeployed: true as const }),
    ...(pool.calls.isAwaited && { isAwaited: true as const }),
    ...(ports.length > 0 && { ports: Object.fromEntries(ports) }),
    methods: methods.filter(({ isPublic }) => isPublic).map((method) => method.name),
  }
}

export function stateOf(pool: PoolSnapshot): ServiceState {
  const { version, generation, kind } = pool.spec
  const finishing = pool.finishing.facts()
  return {
    name: pool.name,
    version: pool.calls.facts?.version || version,
    generation,
    kind,
    origin: pool.origin,
    ...(pool.origin === 'folder' && { folder: pool.spec.folder }),
    isStopped: pool.isStopped,
    wanted: pool.spec.instances - completeCount(pool),
    ...(pool.data?.isUsed && pool.spec.manifest.data !== 'ephemeral' && { hasData: true }),
    ...(pool.home?.keptEntry !== undefined && { homeEntry: pool.home.keptEntry }),
    ...(finishing.length > 0 && { finishing }),
    instances: [
      ...pool.instances.map((instance) => instance.facts()),
      // One that the node has stopped would look like a job that has succeeded.
      ...[...pool.others]
        .map((instance) => instance.facts())
        .filter(({ id, state }) => state !== 'stopped' && finishing.every((each) => each.id !== id)),
    ],
  }
}

function statusOf(pool: PoolSnapshot): ServiceStatus {
  if (pool.refusal !== undefined) return 'error'
  const states = new Set(pool.instances.map((instance) => (instance.isRenewing ? 'starting' : instance.facts().state)))
  if (states.has('running')) return 'running'
  if (pool.isStopped) return states.has('stopping') ? 'stopping' : 'stopped'
  if (pool.spec.instances === 0) return 'stopping'
  if (states.has('failed') || states.has('backoff')) return 'error'
  if (states.has('starting') || states.size === 0) return 'initializing'
  return states.has('stopping') ? 'stopping' : 'stopped'
}

function completeCount({ instances }: PoolSnapshot): number {
  return instances.filter(({ isComplete }) => isComplete).length
}

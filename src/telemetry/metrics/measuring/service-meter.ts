import { addHistogram, type DurationHistogram, histogramSince } from '../../../base/duration-histogram.ts'
import { MEASURED_METHODS_MAX } from '../../../base/cluster/limits.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { causeOfOutput } from '../../../base/services/failure-cause.ts'
import type { ServiceHost, ServiceState } from '../../../runtime/index.ts'
import type {
  MethodMetrics,
  ServiceDescription,
  ServiceDirectory,
  ServiceMetricsSource,
} from '../../../service/index.ts'
import type { ServiceReport } from '../../contract/dashboard-schemas.ts'

export interface ServiceMeterNeeds {
  services: ServiceDirectory & Pick<ServiceMetricsSource, 'methodMetrics'>
  host: Pick<ServiceHost, 'states'>
}

/** Maximum number of services per report; far more than a node runs in practice. */
const SERVICES_MAX = 512
const REASON_CHARACTERS_MAX = 500
const VERSION_CHARACTERS_MAX = 128

/** Reports the state of this node's services and their calls since the previous report. */
export class ServiceMeter {
  readonly #needs: ServiceMeterNeeds
  #before = new Map<string, Totals>()

  constructor(needs: ServiceMeterNeeds) {
    this.#needs = needs
  }

  take(): Record<string, ServiceReport> {
    const totals = totalsOf(this.#needs.services.methodMetrics())
    const states = new Map(this.#needs.host.states().map((state) => [state.name, state]))
    const reported = this.#needs.services.list().slice(0, SERVICES_MAX)
    const reports = reported.map((service): [string, ServiceReport] => {
      const calls = callsSince(this.#before.get(service.name), totals.get(service.name))
      const state = states.get(service.name)
      // Built-in services have no revisions to compare.
      const methods = state && methodsSince(this.#before.get(service.name), totals.get(service.name))
      return [service.name, { ...instancesOf(service, state), ...calls, ...(methods?.length && { methods }) }]
    })
    this.#before = totals
    return Object.fromEntries(reports)
  }
}

interface Totals {
  calls: number
  errors: number
  /** Histogram bucket counts and upper bounds. */
  counts: number[]
  bounds: number[]
  fineDurations: DurationHistogram
  methods: Map<string, { calls: number; errors: number }>
}

function totalsOf(methods: readonly MethodMetrics[]): Map<string, Totals> {
  const totals = new Map<string, Totals>()
  for (const { service, method, calls, errors, throttled = 0, durations, fineDurations = [] } of methods) {
    // As with a 429, a call that was told to slow down says nothing about a revision.
    const admitted = { calls: calls - throttled, errors: errors - throttled }
    const known = totals.get(service)
    if (known) {
      known.calls += calls
      known.errors += errors
      known.methods.set(method, admitted)
      addHistogram(known.fineDurations, fineDurations)
      durations.forEach(({ count }, index) => {
        known.counts[index] = (known.counts[index] ?? 0) + count
      })
    } else {
      totals.set(service, {
        calls,
        errors,
        counts: durations.map(({ count }) => count),
        bounds: durations.map(({ upToMs }) => upToMs),
        fineDurations: [...fineDurations],
        methods: new Map([[method, admitted]]),
      })
    }
  }
  return totals
}

/** Returns the calls made since the previous report. If the total has decreased, the service's counters were reset. */
function callsSince(
  before: Totals | undefined,
  now: Totals | undefined,
): Pick<ServiceReport, 'calls' | 'errors' | 'durations' | 'fine_durations'> {
  if (!now) return { calls: 0, errors: 0, durations: [] }
  const isSame = before !== undefined && before.calls <= now.calls && before.counts.length === now.counts.length
  const known = isSame ? before : undefined
  const calls = now.calls - (known?.calls ?? 0)
  const errors = Math.min(calls, Math.max(0, now.errors - (known?.errors ?? 0)))
  if (calls === 0) return { calls, errors, durations: [] }
  const durations = now.bounds.map((bound, index): [number | null, number] => {
    const count = (now.counts[index] ?? 0) - (known?.counts[index] ?? 0)
    return [Number.isFinite(bound) ? bound : null, Math.max(0, count)]
  })
  return { calls, errors, durations, fine_durations: histogramSince(known?.fineDurations, now.fineDurations) }
}

/** Like {@link callsSince}, for each method that was called. Those with the most errors come first. */
function methodsSince(before: Totals | undefined, now: Totals | undefined): NonNullable<ServiceReport['methods']> {
  const called = [...(now?.methods ?? [])].flatMap(([name, total]) => {
    const earlier = before?.methods.get(name)
    const known = earlier && earlier.calls <= total.calls && earlier.errors <= total.errors ? earlier : undefined
    const calls = total.calls - (known?.calls ?? 0)
    return calls > 0 ? { name, calls, errors: Math.min(calls, total.errors - (known?.errors ?? 0)) } : []
  })
  return called.sort((a, b) => b.errors - a.errors).slice(0, MEASURED_METHODS_MAX)
}

function instancesOf(service: ServiceDescription, state: ServiceState | undefined) {
  const { name: _name, version, status, health, failure, healthReason } = service
  const isRunning = status === 'running'
  const failing = state?.instances.find(
    (one) => one.health === 'failing' || one.reason === (failure ?? healthReason ?? ''),
  )
  const reason = failure ?? healthReason ?? failing?.reason
  const common = {
    status,
    version: cutText(version, VERSION_CHARACTERS_MAX),
    ...(reason !== undefined && {
      reason: cutText(reason, REASON_CHARACTERS_MAX),
      cause: failing?.cause ?? causeOfOutput(reason) ?? 'exit',
    }),
  }
  // A service that runs inside the node has one instance and no process to measure.
  if (!state) {
    return {
      ...common,
      wanted: 1,
      running: isRunning ? 1 : 0,
      healthy: isRunning && health !== 'failing' ? 1 : 0,
      restarts: 0,
    }
  }
  const { instances, isStopped, wanted } = state
  const running = instances.filter((instance) => instance.state === 'running')
  const starting = instances.filter((instance) => instance.state === 'starting' && instance.restarts === 0)
  const memory = instances.flatMap(({ memoryBytes }) => memoryBytes ?? [])
  const cpu = instances.flatMap(({ cpuPercent }) => cpuPercent ?? [])
  const cpusMax = running[0]?.cpusMax
  const waits = instances.flatMap(({ startsInMs }) => startsInMs ?? [])
  return {
    ...common,
    wanted: isStopped ? 0 : wanted,
    running: running.length,
    healthy: running.filter((instance) => instance.health === 'healthy').length,
    ...(starting.length > 0 && { starting: starting.length }),
    restarts: instances.reduce((sum, { restarts }) => sum + restarts, 0),
    ...(waits.length > 0 && { next_start_in_ms: Math.round(Math.min(...waits)) }),
    ...(memory.length > 0 && { memory_bytes: memory.reduce((sum, bytes) => sum + bytes, 0) }),
    ...(cpusMax !== undefined && { cpu_limit_percent: 100 * cpusMax }),
    ...(cpu.length > 0 && { cpu_percent: Math.round(cpu.reduce((sum, percent) => sum + percent, 0) * 100) / 100 }),
  }
}

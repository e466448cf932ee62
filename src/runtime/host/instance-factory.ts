import { runsProgram } from '../../base/services/service-name.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { ServiceSpec } from '../service-spec.ts'
import type { KeptRun } from '../shim/run-record.ts'
import type { ShimClient } from '../shim/shim-client.ts'
import type { WebClients } from '../drivers/driver-needs.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { RunSpec } from '../drivers/instance-run.ts'
import { healthProbe } from './health-probe.ts'
import { type InstanceOwner, InstanceSupervisor } from './instance-supervisor.ts'
import type { CheckedSite } from '../../base/services/pages.ts'

export interface InstanceFactoryNeeds {
  clock: Clock
  random: Random
  log: Logger
  identity: NodeIdentity
  visitors?: WebClients | undefined
  siteOf?: ((service: string) => CheckedSite | undefined) | undefined
  /** Absent if all services stop with the node process. */
  shim?: ShimClient | undefined
}

export type TimeLimits = Pick<RunSpec, 'processStartMs' | 'startTimeoutMs' | 'stopTimeoutMs'>

/** Creates the instances of this node's services, each with its ID, driver, health probe and time limits. */
export class InstanceFactory {
  readonly #needs: InstanceFactoryNeeds
  readonly #drivers: Drivers
  readonly #defaults: TimeLimits
  /** Last instance number by service. */
  readonly #numbers = new Map<string, number>()
  readonly #idle = new Set<string>()

  constructor(needs: InstanceFactoryNeeds, drivers: Drivers, defaults: TimeLimits) {
    this.#needs = needs
    this.#drivers = drivers
    this.#defaults = defaults
  }

  /** Continues a service's instance numbers after those of the runs from an earlier node process. */
  numberAfter(service: string, runs: readonly KeptRun[]): void {
    const numbers = runs.map(({ record }) => Number(record.instance.split('#').at(-1)))
    this.#numbers.set(service, Math.max(...numbers))
  }

  /** See `ServiceHost.setIdle`. */
  setIdle(service: string, isIdle: boolean): void {
    if (isIdle) this.#idle.add(service)
    else this.#idle.delete(service)
  }

  create(spec: ServiceSpec, owner: InstanceOwner, slot: number, kept?: KeptRun): InstanceSupervisor {
    const { clock, random, log, identity } = this.#needs
    const number = (this.#numbers.get(spec.name) ?? 0) + (kept ? 0 : 1)
    this.#numbers.set(spec.name, number)
    const isIdle = (): boolean => this.#idle.has(spec.name)
    const hostnames = (): readonly string[] => this.#needs.siteOf?.(spec.name)?.hostnames ?? []
    return new InstanceSupervisor(
      {
        clock,
        random,
        log: log.child('Services'),
        driver: this.#drivers.of(spec),
        visitors: this.#needs.visitors,
        shim: this.#needs.shim,
        openFiles: (current) => this.#drivers.openFiles(current),
        isIdle,
        hostnames,
        probe: (check, run, runSpec) =>
          healthProbe(
            {
              clock,
              random,
              identity,
              isIdle,
              hostnames,
              execCommand: (script) => {
                const request = { ...script, mask: runSpec().mask }
                return run.container?.runCheck(request) ?? this.#drivers.execCommand(runSpec(), request)
              },
            },
            check,
            spec.name,
            run,
          ),
      },
      { ...this.runSpecOf(spec, kept?.record.instance ?? `${spec.name}#${number}`), slot, kept },
      owner,
    )
  }

  runSpecOf(spec: ServiceSpec, id: string): RunSpec {
    const { processStartMs, startTimeoutMs, stopTimeoutMs } = { ...this.#defaults, ...timesOf(spec) }
    return { id, spec, processStartMs, startTimeoutMs, stopTimeoutMs }
  }
}

/** Time for a worker to finish its current task after the stop signal. A web server has finished its requests before it gets the signal. */
const WORKER_STOP_TIMEOUT_MS = 30_000

/** Returns the time limits in which a service differs from the node's defaults. */
export function timesOf({ kind, manifest }: ServiceSpec): Partial<TimeLimits> {
  // A container's ports are its only sign of serving HTTP.
  const isWorker = runsProgram(kind) && !manifest.web && !(kind === 'container' && manifest.ports)
  const { startTimeoutMs, stopTimeoutMs = isWorker ? WORKER_STOP_TIMEOUT_MS : undefined } = manifest
  return {
    ...(startTimeoutMs !== undefined && { startTimeoutMs }),
    ...(stopTimeoutMs !== undefined && { stopTimeoutMs }),
  }
}

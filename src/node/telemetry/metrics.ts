import type { Component } from '../../base/component.ts'
import { VERSION } from '../../base/version.ts'
import {
  createIoCounters,
  createLoopLagMeter,
  createMachineFacts,
  diskFacts,
  folderSizes,
  systemClock as clock,
  systemRandom as random,
  needsReboot,
  watchDockerPackages,
} from '../../platform/index.ts'
import type { GatewayTraffic } from '../../gateway/contract/host-traffic.ts'
import { type PortGuard, type ServiceManager, type SandboxFailure, systemTools } from '../../runtime/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import type { NodeTasks } from '../../tasks/index.ts'
import type { MachineReading } from '../../telemetry/contract/dashboard-source.ts'
import { type ClusterMetrics, MachineSampler, MetricsReporter } from '../../telemetry/index.ts'
import type { ClusterAccess } from '../join-cluster.ts'
import type { NodeOptions } from '../options.ts'
import { imageBytesOf } from '../services/engine.ts'

export interface MetricsNeeds {
  services: ServiceManager
  /** Returns statistics on external requests, or undefined while the node is not a gateway. */
  traffic: () => GatewayTraffic | undefined
  tasks: NodeTasks
  portGuard: PortGuard
}

/** The components with which every node measures itself. */
export interface Metrics {
  /** Built-in services, to be registered before the services start. */
  definitions: ServiceDefinition[]
  /** Start these after services and gossip. */
  components: Component[]
  /** Returns the latest metrics of this machine or, on a coordinator, of all machines. */
  machines: () => readonly MachineReading[]
  reportNow: () => Promise<void>
}

export function createMetrics(
  { identity: { nodeId, role }, gossip: membership, trust, control, engine }: ClusterAccess,
  { services, traffic, tasks, portGuard }: MetricsNeeds,
  { config: { stateDirectory }, log, staleParts }: NodeOptions,
): Metrics {
  const cluster = (): ClusterMetrics | undefined => control.coordinator?.metrics
  const sampler = new MachineSampler(
    { clock, log, machine: createMachineFacts(), io: createIoCounters(), openLoopLag: createLoopLagMeter },
    { statePath: stateDirectory },
  )
  let failure: SandboxFailure | undefined
  // The tools are tried at the first report, so that they do not delay the start.
  const sandboxFailure = (): SandboxFailure | undefined => {
    systemTools().then(
      (tools) => (failure = tools.sandboxFailure),
      () => {},
    )
    return failure
  }
  const reporter = new MetricsReporter(
    {
      clock,
      random,
      log,
      membership,
      calls: services,
      services,
      host: services.host,
      sampler,
      certificate: () => trust.credentials.certificate(),
      callsByNode: () => services.callsByNode(),
      traffic,
      tasks: () => tasks.report(),
      sandboxFailure,
      staleParts: previousResult(staleParts, []),
      openPorts: previousResult(() => portGuard.openPorts(), []),
      needsReboot: previousResult(needsReboot, false),
      dockerUpdate: previousResult(watchDockerPackages(), undefined),
      own: { report: (from, report) => void cluster()?.report(from, report) },
      folderSizes,
      diskFacts,
      imageBytes: engine && (() => imageBytesOf(engine)),
    },
    { nodeId, role, softwareVersion: VERSION, stateDirectory },
  )
  const own = (): MachineReading[] => {
    const metrics = sampler.latest()
    return metrics ? [{ nodeId, metrics }] : []
  }
  return {
    definitions: [reporter.service],
    components: [sampler, reporter],
    reportNow: () => reporter.reportNow(),
    // Prefer this machine's live metrics, which are newer than its last report.
    machines: () => [...own(), ...(cluster()?.machines() ?? []).filter((known) => known.nodeId !== nodeId)],
  }
}

/** Lets each report carry the result of the check before it, so that no report waits for one. */
function previousResult<T>(check: (() => Promise<T>) | undefined, initial: T): () => T {
  let result = initial
  const read = (): T => {
    check?.().then(
      (found) => (result = found),
      () => {},
    )
    return result
  }
  read()
  return read
}

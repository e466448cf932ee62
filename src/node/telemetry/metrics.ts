import type { Component } from '../../base/component.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { OpenPort } from '../../base/services/open-ports.ts'
import type { StalePart } from '../../base/system/stale-part.ts'
import { VERSION } from '../../base/version.ts'
import {
  createIoCounters,
  createLoopLagMeter,
  diskFacts,
  folderSizes,
  systemClock as clock,
  systemRandom as random,
  needsReboot,
  watchDockerPackages,
} from '../../platform/index.ts'
import type { GatewayTraffic } from '../../gateway/contract/host-traffic.ts'
import { type ServiceManager, type SandboxFailure, systemTools } from '../../runtime/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import type { NodeTasks } from '../../tasks/index.ts'
import type { MachineReading } from '../../telemetry/contract/dashboard-source.ts'
import { type ClusterMetrics, MachineSampler, MetricsReporter, type MachineSource } from '../../telemetry/index.ts'

export interface MetricsNeeds {
  log: Logger
  machine: MachineSource
  membership: Membership
  services: ServiceManager
  /** Unix milliseconds. */
  certificate: () => { notBeforeMs: number; notAfterMs: number }
  /** Returns statistics on external requests, or undefined while the node is not a gateway. */
  traffic: () => GatewayTraffic | undefined
  tasks: NodeTasks['report']
  /** Returns the metrics of all nodes while this node is a coordinator. */
  cluster: () => ClusterMetrics | undefined
  staleParts: (() => Promise<StalePart[]>) | undefined
  openPorts: () => Promise<OpenPort[]>
  /** Set if the node has a container engine. */
  imageBytes: (() => Promise<number>) | undefined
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
  {
    log,
    machine,
    membership,
    services,
    certificate,
    traffic,
    tasks,
    cluster,
    staleParts,
    openPorts,
    imageBytes,
  }: MetricsNeeds,
  { identity: { nodeId, role }, stateDirectory }: { identity: NodeIdentity; stateDirectory: string },
): Metrics {
  const sampler = new MachineSampler(
    { clock, log, machine, io: createIoCounters(), openLoopLag: createLoopLagMeter },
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
      certificate,
      callsByNode: () => services.callsByNode(),
      traffic,
      tasks,
      sandboxFailure,
      staleParts: previousResult(staleParts, []),
      openPorts: previousResult(openPorts, []),
      needsReboot: previousResult(needsReboot, false),
      dockerUpdate: previousResult(watchDockerPackages(), undefined),
      own: { report: (from, report) => void cluster()?.report(from, report) },
      folderSizes,
      diskFacts,
      imageBytes,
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

import type { EventHub } from '../../service/events/event-hub.ts'
import type { OwnCaller } from '../../service/calls/scopes/scoped-caller.ts'
import type { Files } from '../../base/files.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { NodePaths } from '../../base/system/node-paths.ts'
import type { Clock } from '../../base/time.ts'
import type { Caller } from '../../service/definition/descriptor.ts'
import type { PortGuard } from '../ports/port-guard.ts'
import type { MemoryWatch } from '../processes/memory-watch.ts'
import type { LogBudget } from '../processes/output/log-budget.ts'
import { ServiceLog } from '../processes/output/service-log.ts'
import type { ShimClient } from '../shim/shim-client.ts'
import type { KnownProjects } from '../../base/services/project-index.ts'
import type { WriteWatch } from '../writes/write-watch.ts'

/** How to start the process or thread that loads a service. */
export interface RunnerEntry {
  /** Path of the entry module. */
  entry: string
  /** Path of the module that installs the service's loader. */
  loader: string
  /** Options for Node.js. */
  nodeArgs: readonly string[]
  /** Files and directories of P2P Core that a service's process must be able to read. */
  readable: readonly string[]
}

/** What a node needs to run services outside its main thread. */
export interface OutsideOptions {
  program: RunnerEntry
  stateDirectory: string
  /** What to hide from services, besides the state directory. */
  nodePaths?: NodePaths
}

/** Tracks the HTTP requests routed to instances on this node. */
export interface WebClients {
  /** Returns the number of open connections to an instance. */
  count(instance: string): number
  /** Stops routing requests to an instance, and resolves when its in-flight requests have finished. */
  idle(instance: string): Promise<void>
}

/** Dependencies of all drivers. */
export interface DriverNeeds {
  clock: Clock
  log: Logger
  files: Files
  identity: NodeIdentity
  /** Runs the calls that services make. */
  caller: Caller & OwnCaller
  events: EventHub
  /** Limits how much services write to the node's log. */
  logBudget: LogBudget
  projects?: KnownProjects
  memory: MemoryWatch
  /** Absent if no HTTP requests are routed to services. */
  visitors?: WebClients | undefined
  /** Absent if all services stop with the node process. */
  shim?: ShimClient | undefined
  /** Absent if files outside volumes are not watched. */
  writes?: WriteWatch | undefined
  /** Absent if the ports of programs are left as they are. */
  portGuard?: PortGuard | undefined
}

export interface DriverOptions {
  program: RunnerEntry
  /** Directory of the node's own data, which is hidden from services. */
  stateDirectory: string
  sdkUrl: string
  callTimeoutMs: number
}

/** Creates the log for the output of one process or thread of a service. */
export function serviceLogOf(
  { clock, log, logBudget }: Pick<DriverNeeds, 'clock' | 'log' | 'logBudget'>,
  service: string,
): ServiceLog {
  return new ServiceLog(clock, log.child(`Service.${service}`), logBudget.of(service))
}

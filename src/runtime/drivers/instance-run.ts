import type { Duplex, Readable, Writable } from 'node:stream'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import type { ServiceContract, ServiceMetricsSnapshot } from '../../service/definition/descriptor.ts'
import type { HostCommand, InstanceFacts, ServiceSpec } from '../service-spec.ts'
import type { ProcessExit } from '../processes/exit-text.ts'
import type { LastLine, ServiceLog } from '../processes/output/service-log.ts'
import type { RunUsage } from '../processes/spawn-process.ts'
import type { KeptRun } from '../shim/run-record.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import type { Reply } from '../../rpc/index.ts'
import type { MethodCall } from '../../service/sdk/method.ts'
import type { LocalMethod } from '../../service/calls/dispatch/local-method.ts'
import type { CallCounter } from './call-counter.ts'
import type { RunUses } from './use-addresses.ts'
import type { Settings } from '../../service/child/child-message.ts'
import type { InstanceTasks } from '../../service/tasks/instance-tasks.ts'

export interface ExecRequest {
  command: string
  args: readonly string[]
  /** Environment variables in addition to the service's. */
  env?: Readonly<Record<string, string>> | undefined
  /** Whether this is a release command, whose output is also written to the service's log. */
  isRelease?: boolean | undefined
  terminal?: HostCommand['terminal']
  script?: HostCommand['script']
  /** Masks the output that is logged or kept, but not what `takeOutput` receives. */
  mask?: SecretMask | undefined
  /** Ports of the service's instance. */
  ports: Readonly<Record<string, number>>
  /** Kills the command and all its descendants when aborted. */
  signal: AbortSignal
  /** Receives the command's output. By default only the last lines are kept. */
  takeOutput?: (stdout: Readable, stderr: Readable) => void
  /** Receives the command's standard input. If absent, the command has no input. */
  takeInput?: ((stdin: Writable) => void) | undefined
  /** Called once the command is running, with a function that signals the command and all its descendants. */
  takeSignals?: ((send: (signal: NodeJS.Signals) => void) => void) | undefined
}

export interface ExecResult {
  exit: ProcessExit
  tail: readonly LastLine[]
}

/** What a service reports when it is ready. */
export interface ReadyInfo extends ServiceContract {
  version: string
  description: string
  /** Whether the service handles HTTP requests; see {@link InstanceRun.openWeb}. */
  isWeb?: boolean | undefined
  /** Methods of an `inline` service, which are called directly instead of through `forward`. */
  direct?: readonly LocalMethod[]
}

/** Converts an error to the result of a run. If the code cannot be loaded, the run is not retried. */
export function exitOf(error: unknown): RunExit {
  const isFatal = codeOf(error) === 'P2P_SERVICE_LOAD_FAILED'
  return { cause: isFatal ? 'fatal' : 'fault', reason: messageOf(error) }
}

/** Events of a run. `ended` always fires, and is the last event. */
export interface RunEvents {
  /**
   * Called with the service's name once its code is loaded. `initialize` runs after this returns.
   * @throws {RpcError} if the name is taken, which stops the run immediately
   */
  loaded(name: string): void
  ready(facts: ReadyInfo): void
  /** Called when the service reports its health. */
  health(health: 'healthy' | 'failing', reason: string | undefined): void
  /** Called when the service's cached results are stale. */
  forgetResults(): void
  /** Called when the process is exiting and accepts no more calls. This happens before its in-flight calls fail. */
  cutOff?(): void
  /** Whether the run is being stopped, and no other follows it. */
  isStoppingForGood?(): boolean
  /** Called when a task or threads have ignored their timeout for so long that only a new instance can end them. */
  stuck?: (reason: string) => void
  ended(end: RunExit): void
}

/** One run of a service's code, from start to exit. */
export interface InstanceRun {
  readonly pid: number | undefined
  readonly ports: Readonly<Record<string, number>>
  /** Absent for an inline service, which has no output of its own. */
  readonly log?: ServiceLog
  /** Set if the run is a container. */
  readonly container?: RunContainer
  /** Absent for a program, and until the service has been launched. */
  readonly tasks?: InstanceTasks | undefined
  /** Absent for a program, and for an inline service, whose callers invoke its methods directly. */
  readonly calls?: Pick<CallCounter, 'unanswered' | 'running'>
  /** Number of in-flight calls, including open streams. */
  readonly callsInFlight: number
  /** Whether the process is unresponsive because it is busy with a call, and that call has not yet exceeded its method's `timeoutMs`. */
  readonly isComputing: boolean
  /**
   * @param reply receives the result: a value, `RawJson` from another process, or a stream
   * @throws {RpcError} if the run cannot accept calls
   */
  forward(method: string, params: unknown, call: MethodCall, reply: Reply): void
  /** Opens an HTTP connection to a service that handles requests without a port. */
  openWeb(): Duplex
  /** Stops delivering events and tasks, and resolves when no call, event or task is in flight. */
  idle(): Promise<void>
  /** Ends its streams, HTTP connections and subscriptions, so that their clients turn to another instance. Calls and tasks go on. */
  dropClients?(): void
  /**
   * Checks that the process or thread responds.
   * @throws if the signal is aborted first
   */
  ping(signal: AbortSignal): Promise<void>
  /** Updates the configuration and secrets of the running service. Rejects without changing anything if the service refuses them. */
  reconfigure(settings: Settings): Promise<void>
  metrics(): ServiceMetricsSnapshot | undefined
  /** Returns the resource usage, or undefined if it cannot be measured separately from the node's own usage. */
  usage(): Promise<RunUsage | undefined>
  /** Requests a graceful exit. Idempotent, like `kill`. */
  end(): void
  kill(): void
}

/** The operations that must happen inside a running container. */
export interface RunContainer {
  /** Runs a user's command. */
  run(request: ExecRequest): Promise<ExecResult>
  /** Runs a `script` health check. */
  runCheck(check: ExecRequest): Promise<ExecResult>
  /**
   * Checks the container's own sockets, because an engine accepts connections at a published port even if nothing listens behind it.
   * @param portName defaults to the only port
   * @throws {Error} with the reason and the fix
   */
  requireListening(portName: string | undefined): Promise<void>
}

/** Runs services of one kind. */
export interface Driver {
  /** Starts a run. Never throws; failures are reported through `events`. */
  start(runSpec: RunSpec, events: RunEvents): InstanceRun
}

/**
 * Whether a service may use source files and packages outside its directory. Only local service folders and `p2p dev` may do so, because a deployed bundle
 * could otherwise import any file on the machine.
 */
export function usesNeighbours({ spec, isOnlyDescribed }: RunSpec): boolean {
  return (spec.generation === undefined || spec.source !== undefined) && isOnlyDescribed !== true
}

export interface RunSpec {
  /** Instance ID, such as `inventory#2`. */
  id: InstanceFacts['id']
  /** The instance's position among the service's instances on this node, from 0. Its replacement has the same one. */
  slot?: number
  spec: ServiceSpec
  /** Masks the service's secrets in the output and errors of this run. */
  mask?: SecretMask
  /** Opens the local addresses of the service's `uses`. They are released when the run ends. */
  uses?: Pick<RunUses, 'open' | 'serverFiles'>
  /** Set if the run outlives the node process. If an earlier node process started it, the driver adopts it. */
  kept?: KeptRun | undefined
  /** Set for a command of a Python service: the folders that it imports from, besides the service's own. */
  pythonPath?: readonly string[] | undefined
  /** Time limit for the process itself to start on a busy machine. */
  processStartMs: number
  startTimeoutMs: number
  stopTimeoutMs: number
  /** Whether to list the methods only, without initialising the service. */
  isOnlyDescribed?: boolean
}

import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import type { LogLevel } from '../../base/logging/log.ts'
import type { ServiceContract, ServiceMetricsSnapshot } from '../definition/descriptor.ts'
import type { Manifest } from '../definition/manifest.ts'
import type { SiteOptions } from '../web/site-files.ts'

/*
 * Messages between a node and the process of a service, apart from calls. The node sends commands, the process reports:
 *
 *   node   load ────────────► initialize ─────────► ping … ─► reconfigure ───────────────► stop
 *   process       loaded ───►             ready ───► pong …                reconfigured ───► stopped
 *
 * To list the methods only, the node sends `describe` instead of `initialize`, and the process exits after responding.
 */

/** Everything that the process needs to start the service. This data is sent over the channel so that no other process can see the secrets. */
export interface LoadRequest {
  type: 'load'
  /** Whether the process should only report its methods and exit. */
  isOnlyDescribed?: boolean
  nodeId: NodeId
  role: NodeRole
  /** Real path of the service's directory, with symbolic links resolved. */
  folder: string
  /** Absolute path of `main.ts` or `main.js`; undefined for a site, which has no code. */
  main: string | undefined
  manifest: Pick<Manifest, 'name' | 'renamedFrom' | 'version' | 'description' | 'web'>
  /** Static files to serve. */
  site: SiteOptions | undefined
  /** Module that `p2p-core/service` resolves to. */
  sdkUrl: string
  /** The file with the {@link LoaderIndex}, and the paths outside `folder` that the modules import or read. Absent without `main`. */
  modules?: { index: string; shared: readonly string[] } | undefined
  config: Readonly<Record<string, unknown>>
  secrets: Readonly<Record<string, string>>
  /** Added to `process.env` before the code loads. Node.js has started by then, so these variables cannot weaken its permission model. */
  env?: Readonly<Record<string, string>>
  dataDirectory: string
  /** Default timeout for calls through the proxy. */
  callTimeoutMs: number
  startTimeoutMs: number
  stopTimeoutMs: number
}

/** What a thread needs to import a service's modules. It is in a file, so that workers and forks can read it too. */
export interface LoaderIndex {
  folder: string
  /** Maps each source file that Node.js cannot run directly to its transpiled file. */
  translated: Readonly<Record<string, string>>
  /** Files and folders outside `folder` that belong to the service, because its modules import or read them. */
  shared: readonly string[]
}

/** Replaces the settings. The response repeats `number`, so that it can be matched to this request. */
export interface ReconfigureRequest extends Settings {
  type: 'reconfigure'
  number: number
}

export type ChildCommand =
  | LoadRequest
  /** Sent once the node has confirmed that the service name is available. */
  | { type: 'initialize' }
  /** Requests only the service's methods and configuration errors. The process responds with `ready` without initialising the service. */
  | { type: 'describe' }
  | ReconfigureRequest
  /**
   * Asks the process to hand back the events that it has not started handling. Once all calls to the process have finished, the node sends
   * `stop`.
   */
  | { type: 'drain' }
  | { type: 'stop' }
  | { type: 'ping' }

/** Settings that come with a deployment and may change while the service runs. */
export interface Settings {
  config: Readonly<Record<string, unknown>>
  secrets: Readonly<Record<string, string>>
}

/** Describes a service that is running, or that was loaded only for inspection. */
export interface ReadyReport extends ServiceContract {
  type: 'ready'
  version: string
  description: string
  /** Whether the service handles HTTP requests. */
  isWeb?: boolean | undefined
}

/** The response to a ping. Serves as the heartbeat and carries usage statistics. */
export interface PongReport {
  type: 'pong'
  memoryBytes: number
  /** Total CPU time. */
  cpuMs: number
  metrics: ServiceMetricsSnapshot
}

export type ChildReport =
  | { type: 'loaded'; name: string }
  | ReadyReport
  /**
   * The service cannot start. `isFatal` means that its code is broken, so a retry would not help. `isUnparsable` means a syntax error with
   * no known location.
   */
  | { type: 'failed'; reason: string; isFatal: boolean; isUnparsable: boolean }
  /** `reason` is set if the service rejected the new settings and kept the old ones. */
  | { type: 'reconfigured'; number: number; reason?: string | undefined }
  | { type: 'health'; health: 'healthy' | 'failing'; reason?: string | undefined }
  /** The service's cached results are stale. */
  | { type: 'forget-results' }
  /** `traceId` and `spanId` identify the call or event that was being handled when the line was logged. */
  | {
      type: 'log'
      level: LogLevel
      message: string
      fields?: Record<string, unknown> | undefined
      traceId?: string | undefined
      spanId?: string | undefined
    }
  | PongReport
  /** The process is exiting because of an uncaught exception. */
  | { type: 'crashed'; reason: string }
  /** The service has cleaned up and the process is exiting. */
  | { type: 'stopped' }

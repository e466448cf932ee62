import type { Logger } from '../base/logging/log.ts'
import type { StalePart } from '../base/system/stale-part.ts'
import type { NodeConfig } from '../config/index.ts'
import type { ReleaseControl } from '../upgrades/agent/release-control.ts'
import type { ShimClient } from '../runtime/index.ts'
import type { LogMemory, LogSpool, OtlpExporter, TraceRecorder } from '../telemetry/index.ts'
import type { Development } from './development.ts'
import type { NodeEvent } from './node-event.ts'
import type { Unlock } from './unlock.ts'
import type { NodeProjects } from './services/node-projects.ts'

export interface NodeOptions {
  config: NodeConfig
  unlock: Unlock
  joinToken: string | undefined
  log: Logger
  /** `logMemory` and `logSpool` both receive every line written to `log`. */
  logMemory: LogMemory
  logSpool: LogSpool
  projects: NodeProjects
  /** Absent with `keep_traces: false`. */
  traces?: TraceRecorder | undefined
  /** Exports logs, traces and metrics to an OpenTelemetry collector, if one is configured. */
  otlp?: OtlpExporter | undefined
  /** Controls which release this process runs. */
  program: ReleaseControl
  /** Returns the parts of the node's installation that do not match the others. */
  staleParts?: (() => Promise<StalePart[]>) | undefined
  /** Set if a shim runs this process. */
  shim?: ShimClient | undefined
  /** Set only under `p2p dev`. */
  development?: Development | undefined
  /** Cancels the start when aborted. */
  signal: AbortSignal
  onEvent: (event: NodeEvent) => void
}

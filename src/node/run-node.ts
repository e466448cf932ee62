import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { messageOf, P2PError } from '../base/errors.ts'
import { CRASH_MESSAGES } from '../base/logging/crash-messages.ts'
import type { LogEntry, Logger } from '../base/logging/log.ts'
import type { StalePart } from '../base/system/stale-part.ts'
import { explainSystemError } from '../base/system/system-errors.ts'
import { VERSION } from '../base/version.ts'
import { reportCrash } from '../platform/os/index.ts'
import { LogSpool, LogMemory, TraceRecorder } from '../telemetry/index.ts'
import type { ConfigSources, NodeConfig } from '../config/index.ts'
import {
  boundLogFile,
  createLogger,
  freeBuffersEarly,
  limitHeapGrowth,
  saveMemoryWhileIdle,
  systemClock,
  systemFiles,
  systemRandom,
  trustSystemAuthorities,
} from '../platform/index.ts'
import { hasShim, type ServiceHost, ShimClient } from '../runtime/index.ts'
import { currentTraceId } from '../service/index.ts'
import type { Development } from './development.ts'
import { type RunningNode, startNode } from './node.ts'
import type { NodeEvent } from './node-event.ts'
import type { NodeOptions } from './options.ts'
import { otlpExporterOf } from './telemetry/otlp.ts'
import { installedDirectory } from '../platform/release-files.ts'
import {
  createReleaseControl,
  releaseAfterRestart,
  restartWithSelectedRelease,
} from '../upgrades/agent/selected-release.ts'
import { acceptReloads, type ReloadStatus } from '../upgrades/agent/reload.ts'
import { fixedSettings, problemOfSuccessor } from './upgrade/successor-check.ts'
import type { Unlock } from './unlock.ts'
import { NodeProjects } from './services/node-projects.ts'

export interface RunNodeOptions {
  config: NodeConfig
  /** Where the next node process would read its configuration. Without it, the node does not reload. */
  configSources?: ConfigSources
  /** Compares the running release with the installation in this folder, which had this version when the process started. */
  findStaleParts?: (folder: string, installedAtStart: string) => Promise<StalePart[]>
  unlock: Unlock
  /** Join token (`P2P1-…`) for a worker that has no certificate yet. */
  joinToken: string | undefined
  /** Headers sent with each request to `otlp_endpoint`, as `Name=value,Name=value`. */
  otlpHeaders?: string | undefined
  /** Why this process cannot restart with another release; undefined if it can. */
  cannotRestart: string | undefined
  /** Stops the node gracefully when aborted. */
  signal: AbortSignal
  onEvent: (event: NodeEvent) => void
  /** File that standard output is redirected to. Its size is capped while the node runs. */
  logFile?: string
  /** Receives every log line instead of standard output. */
  onLine?: (line: LogEntry) => void
  /** Set only under `p2p dev`. */
  development?: Development
  /** Called once the node is running, with the object that starts and stops its services. */
  onStarted?: (services: ServiceHost) => void
}

/**
 * Time limit for stopping everything except services, which have their own limits. When this limit is reached, the process exits even if some
 * components are still running.
 */
const STOP_MS_MAX = 5_000
/** Interval of the timer that keeps the process alive. The timer does nothing else, so the value is arbitrary. */
const ALIVE_MS = 24 * 3_600_000

/**
 * Runs a node until it is asked to stop or fails.
 * @returns the exit code of the process
 */
export async function runNode(options: RunNodeOptions): Promise<number> {
  // A node's timers are unreferenced, so the process could otherwise exit while it waits for its coordinator.
  const alive = setInterval(() => {}, ALIVE_MS)
  try {
    return await runLogged(options)
  } finally {
    clearInterval(alive)
  }
}

async function runLogged(options: RunNodeOptions): Promise<number> {
  const { config, configSources, findStaleParts, onLine } = options
  const projects = new NodeProjects()
  const logMemory = new LogMemory({ max: config.logEntriesMax, traceId: currentTraceId, projects: projects.known })
  const logSpool = new LogSpool(
    {
      clock: systemClock,
      random: systemRandom,
      files: systemFiles,
      log: () => log,
      traceId: currentTraceId,
      projects: projects.known,
    },
    { directory: join(config.stateDirectory, 'log-spool'), bytesMax: config.logSpoolBytesMax },
  )
  const otlp = otlpExporterOf(config, options.otlpHeaders, () => log)
  const traceNeeds = { clock: systemClock, projects: projects.known, store: logSpool.sink }
  const traces = config.keepsTraces ? new TraceRecorder(traceNeeds) : undefined
  const log = createLogger({
    level: config.logLevel,
    format: 'text',
    sinks: [logMemory.sink, logSpool.sink, traces?.sink, otlp?.sink, onLine].filter((sink) => sink !== undefined),
    ...(onLine && { destination: { write: () => {} } }),
  })
  log.info('Starting', { node_id: config.nodeId, role: config.role, version: VERSION, pid: process.pid })
  if (usesExternalTls(config)) trustSystemAuthorities()
  const strays = catchUnhandledErrors(log)
  const logFile = options.logFile === undefined ? undefined : boundLogFile(systemClock, options.logFile)
  const restart = new AbortController()
  const shim = hasShim() ? await connectToShim(config, logSpool) : undefined
  const decideOnServices = (): void => shim?.setKeeping(!options.signal.aborted)
  decideOnServices()
  options.signal.addEventListener('abort', decideOnServices)
  const program = createReleaseControl({
    stateDirectory: config.stateDirectory,
    cannotRestart: options.cannotRestart,
    onRestart: (reason) => restart.abort(new Error(reason)),
    problemOfSuccessor: configSources && ((release) => problemOfSuccessor(config, configSources, release)),
  })
  let reloads: Promise<ReloadStatus | undefined> | undefined
  const onWait = (text: string, limitMs: number): void => void reloads?.then((status) => status?.waiting(text, limitMs))
  const onStarted = (services: ServiceHost): void => {
    const { cannotRestart = NO_SHIM } = options
    const obstacle = async (): Promise<string | undefined> => {
      if (!shim) return cannotRestart
      const problem = await releaseAfterRestart(program).then(
        (release) => program.problemOfStarting(release),
        messageOf,
      )
      if (problem !== undefined) return problem
      return program.pointer()?.isConfirmed === false ? 'an upgrade is in progress' : undefined
    }
    const reload = (): void => restart.abort(new Error('reloading'))
    shim?.send('ready', {})
    if (configSources) reloads = acceptReloads({ log, config, hasShim: !!shim, obstacle, restart: reload })
    options.onStarted?.(services)
  }
  const staleParts = findStaleParts && (async () => findStaleParts(installedDirectory(), program.installed))
  let exitCode: number
  try {
    exitCode = await runUntilStopped(
      { ...options, onStarted, onWait },
      log,
      { logMemory, logSpool, projects, traces, otlp, program, shim, staleParts },
      { crashed: strays.signal, restart: restart.signal },
    )
  } finally {
    strays.dispose()
    logFile?.cancel()
    traces?.stop()
    await otlp?.stop()
    // Lines still in the spool are sent after the next start.
    await logSpool.stop()
  }
  // Restart even if a component did not stop cleanly, because restarting closes any file descriptors that the component left open.
  const isRestarting = restart.signal.aborted && !options.signal.aborted && !strays.signal.aborted
  if (!shim) return isRestarting ? restartWithSelectedRelease() : exitCode
  await shim.finish()
  if (isRestarting) await shim.request('restart', {})
  // What supervises the kept services is still active, and would keep this process alive.
  return process.exit(isRestarting ? 0 : exitCode)
}

const NO_SHIM = 'another program, such as p2p local, supervises this node. Restart it there'

function connectToShim(config: NodeConfig, spool: LogSpool): Promise<ShimClient> {
  // The shim is the process that others know as the node, so its death must look like that of the node.
  const onLost = (): void => void process.kill(process.pid, 'SIGKILL')
  const needs = { clock: systemClock, logPositions: () => spool.positions(), onLost }
  return ShimClient.connect(needs, JSON.stringify(fixedSettings(config)))
}

/**
 * Whether the configuration names external servers that may use TLS. Backup destinations are ignored, because backups run in a separate
 * process.
 */
function usesExternalTls({ alerts, oidc, acme, otlp, redisUrl, etcd }: NodeConfig): boolean {
  const { webhooks, heartbeat, email } = alerts
  const addresses = [...webhooks.map(({ url }) => url), heartbeat, otlp?.endpoint, redisUrl, ...etcd.endpoints]
  const hasCertificate = addresses.some((url) => url !== undefined && /^(https|rediss):/.test(url))
  return hasCertificate || [email, oidc, acme].some((one) => one !== undefined)
}

async function runUntilStopped(
  options: RunNodeOptions & { onWait: Parameters<RunningNode['finishWork']>[0] },
  log: Logger,
  retained: Pick<
    NodeOptions,
    'logMemory' | 'logSpool' | 'projects' | 'traces' | 'otlp' | 'program' | 'shim' | 'staleParts'
  >,
  { crashed, restart }: { crashed: AbortSignal; restart: AbortSignal },
): Promise<number> {
  const { signal, onEvent } = options
  let node: RunningNode
  try {
    node = await startNode({ ...options, signal: AbortSignal.any([signal, crashed]), log, ...retained })
  } catch (error) {
    if (signal.aborted) return 0
    return fail(log, explainSystemError(error, options.config.stateDirectory))
  }
  // bin/p2p.cjs keeps V8's young generation small during start-up. Let it grow from now on.
  setFlagsFromString('--semi-space-growth-factor=2')
  freeBuffersEarly()
  saveMemoryWhileIdle(systemClock)
  limitHeapGrowth(systemClock)
  options.onStarted?.(node.services)
  const failed = AbortSignal.any([node.failed, crashed])
  const reason = await waitForStop(AbortSignal.any([signal, restart]), failed)
  onEvent({ type: 'stopping', reason: reason.text })
  log.info('Stopping', { reason: reason.text })
  try {
    if (!failed.aborted && !options.development) await node.finishWork(options.onWait, failed)
    await withTimeLimit(node.stop(), node.stopMsMax() + STOP_MS_MAX)
  } catch (error) {
    log.error('Node did not stop cleanly', { error })
    return reason.exitCode || 1
  }
  log.info('Stopped')
  return reason.exitCode
}

/**
 * Catches errors thrown outside any call, since built-in services share the node's process. An unhandled rejection is logged. An uncaught
 * exception leaves the process in an unknown state, so the node stops gracefully and its supervisor (systemd or a container runtime) restarts
 * it.
 */
function catchUnhandledErrors(log: Logger): { signal: AbortSignal; dispose(): void } {
  const crashed = new AbortController()
  const onRejection = (error: unknown): void => {
    reportCrash('node', error)
    log.error(CRASH_MESSAGES.rejection, { error })
  }
  const onException = (error: unknown): void => {
    log.critical(CRASH_MESSAGES.nodeException, { error })
    crashed.abort(new Error(`uncaught exception: ${messageOf(error)}`))
  }
  process.on('unhandledRejection', onRejection)
  process.on('uncaughtException', onException)
  return {
    signal: crashed.signal,
    dispose() {
      process.off('unhandledRejection', onRejection)
      process.off('uncaughtException', onException)
    },
  }
}

function fail(log: Logger, error: unknown): number {
  if (error instanceof P2PError) {
    log.critical(`Cannot start: ${error.message}`, { code: error.code })
    return error.facts.exit ?? 1
  }
  log.critical(`Cannot start: ${messageOf(error)}`, { error })
  return 1
}

/** Resolves when the node is asked to stop, or when it has failed. */
function waitForStop(stopSignal: AbortSignal, failed: AbortSignal): Promise<{ text: string; exitCode: number }> {
  return new Promise((resolve) => {
    const onStopRequested = (): void => resolve({ text: messageOf(stopSignal.reason), exitCode: 0 })
    const onFailed = (): void => resolve({ text: messageOf(failed.reason), exitCode: 1 })
    if (failed.aborted) onFailed()
    else if (stopSignal.aborted) onStopRequested()
    failed.addEventListener('abort', onFailed, { once: true })
    stopSignal.addEventListener('abort', onStopRequested, { once: true })
  })
}

async function withTimeLimit(stopping: Promise<void>, limitMs: number): Promise<void> {
  let timer: NodeJS.Timeout | undefined
  const limit = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`shutdown timed out after ${limitMs / 1000} s`)), limitMs)
  })
  try {
    await Promise.race([stopping, limit])
  } finally {
    clearTimeout(timer)
  }
}

import { writeSync } from 'node:fs'
import { constants } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Child,
  type ChildExit,
  protectFromOomKiller,
  reportFatalSignal,
  startChild,
} from '../../../platform/os/index.ts'
import { OrphanGuard } from '../../processes/orphan-guard.ts'
import { SHIM_VARIABLE } from '../protocol.ts'
import { isRestartPaused, publishNodeState } from '../runtime-files.ts'
import { ShimServer } from './shim-server.ts'

const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
const EXIT_INTERRUPTED = 130
/** As in the node, a second signal within this time belongs to the same Ctrl-C. */
const ECHO_MS_MAX = 500
const RESTART_MS = { min: 100, max: 5_000 }
/** The restart backoff resets after a node has run this long. */
const STABLE_MS = 10_000
const PAUSE_CHECK_MS = 100

/**
 * Entry point of the shim. It runs Node.js with its own arguments, and again whenever that process asks for it, or crashes while services are
 * running. Otherwise it exits as that process did.
 */
export async function runShim(): Promise<never> {
  protectFromOomKiller()
  const guard = new OrphanGuard()
  const stopping = new AbortController()
  let node: Child | undefined
  let hasGivenUp = false
  const server = new ShimServer(guard, (reason) => {
    report(`stopping all services, because ${reason}`)
    hasGivenUp = true
    stopping.abort()
    node?.kill('SIGKILL')
  })
  let signalledMs: number | undefined
  for (const signal of STOP_SIGNALS) {
    process.on(signal, () => {
      signalledMs ??= performance.now()
      stopping.abort()
      if (node) node.kill(signal)
      else if (performance.now() - signalledMs > ECHO_MS_MAX) process.exit(EXIT_INTERRUPTED)
    })
  }
  process.on('SIGUSR2', () => server.isReady && node?.kill('SIGUSR2'))
  const pause = (durationMs: number) => sleep(durationMs, undefined, { signal: stopping.signal }).catch(() => {})
  const env: NodeJS.ProcessEnv = { ...process.env, [SHIM_VARIABLE]: await server.listen() }

  publishNodeState('starting')
  let exit: ChildExit = { code: 0, signal: null }
  let recovery: NodeJS.Timeout | undefined
  for (let delayMs = RESTART_MS.min; !stopping.signal.aborted; ) {
    const startedMs = performance.now()
    // A node that keeps crashing soon after it is ready has not recovered until it has run for a while.
    const recoveryMs = delayMs > 2 * RESTART_MS.min ? STABLE_MS : 0
    server.onReady = () => {
      recovery = setTimeout(publishNodeState, recoveryMs, 'active')
    }
    server.isRestartRequested = false
    node = startChild(process.execPath, process.argv.slice(2), { stdio: 'inherit', env })
    // Only the first node process inherits the release. Later ones select it themselves, which picks up an upgrade or a rollback.
    delete env['P2P_PROGRAM']
    exit = await exitOf(node, guard)
    reportFatalSignal('node', exit.signal)
    node = undefined
    await server.disconnected
    clearTimeout(recovery)
    if (stopping.signal.aborted) break
    publishNodeState(server.isRestartRequested ? 'starting' : 'restarting')
    if (server.isRestartRequested) {
      delayMs = RESTART_MS.min
      while (isRestartPaused() && !stopping.signal.aborted) await pause(PAUSE_CHECK_MS)
      continue
    }
    if (exit.code === 0 || exit.code === EXIT_INTERRUPTED || !server.hasRuns) break
    delayMs = performance.now() - startedMs > STABLE_MS ? RESTART_MS.min : Math.min(2 * delayMs, RESTART_MS.max)
    const how = exit.signal ? `was killed by ${exit.signal}` : `exited with code ${exit.code}`
    report(`the node process ${how}. Restarting it; its services keep running`)
    exit = { code: 0, signal: null }
    await pause(delayMs)
  }
  // After a second signal, the guards kill what is left.
  if (exit.code !== EXIT_INTERRUPTED) await server.stopRuns()
  return exitLike(hasGivenUp ? { code: 1, signal: null } : exit)
}

async function exitOf(node: Child, guard: OrphanGuard): Promise<ChildExit> {
  const { pid } = node
  if (pid !== undefined) guard.addProcess(pid)
  try {
    return await node.exited
  } catch (error) {
    report(`cannot start the node process: ${(error as Error).message}`)
    return { code: 1, signal: null }
  } finally {
    if (pid !== undefined) guard.removeProcess(pid)
  }
}

function exitLike({ code, signal }: ChildExit): never {
  if (!signal) process.exit(code ?? 1)
  // Any other signal would write a second core dump.
  if (signal === 'SIGKILL' || STOP_SIGNALS.some((each) => each === signal))
    process.removeAllListeners(signal).kill(process.pid, signal)
  process.exit(128 + constants.signals[signal])
}

function report(text: string): void {
  try {
    writeSync(2, `p2p: ${text}\n`)
  } catch {
    // A closed terminal or a full disk must not stop the services.
  }
}

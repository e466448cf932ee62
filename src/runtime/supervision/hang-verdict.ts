import type { SilenceReport } from '../../base/services/silence.ts'

/* Decides whether an instance that responds to nothing is hung, or is busy or waiting for something else. See ADR 83. */

/** A host's short timeout does not make a slow route a hang. */
const SILENT_MS_MIN = 60_000
/** Every observation must show a hang for this long, which also gives an app time to recover from an outage. */
const CONFIRMED_MS = 20_000
/** No more than this counts of the time between two observations, because the whole machine may have stood still. */
const GAP_MS_MAX = 10_000
/** A runnable program that has had less CPU time than this during its silence is starved, and not in an endless loop. */
const LOOP_CPU_MS_MIN = 3_000

/** What the threads that should handle requests are doing. */
export type ThreadActivity =
  /** Stopped by a signal. */
  | 'stopped'
  | 'running'
  /** All of them wait for locks within the program. */
  | 'locked'
  /** They wait for a timer or an event, or the kernel does not say. */
  | 'sleeping'
  /** A thread waits for a socket, a child process, the disk or a debugger. */
  | 'waiting'

export interface InspectedServer {
  activity: ThreadActivity
  cpuMs: number
  /** Whether requests have arrived that it has not read. An event loop that works reads them immediately. */
  hasUnreadRequests: boolean
  /** The connections that it has accepted. */
  connections: readonly { id: string; isAbandoned: boolean }[]
  /** Whether it uses another service, or has a connection of its own to anything. */
  hasDependencies: boolean
}

export interface HangObservation extends SilenceReport {
  atMs: number
  /** Undefined if the node cannot inspect the processes. */
  server: InspectedServer | undefined
}

/** What the observations of one silence add up to. */
export interface HangHistory {
  last: HangObservation
  /** Time since the last sign of progress. */
  stalledMs: number
  /** CPU time used since then. */
  cpuMs: number
  /** Time for which nothing has explained the silence. */
  unexplainedMs: number
  stoppedMs: number
}

/** A `hung` instance needs a restart. One that is `unresponsive` is only reported, because a restart may not help. */
export interface HangVerdict {
  kind: 'hung' | 'unresponsive'
  reason: string
}

const SYMPTOMS: Partial<Record<ThreadActivity, string>> = {
  stopped: ', and its process was stopped by a signal',
  running: ' while it used the CPU, as in an endless loop',
  locked: ' while it waited for a lock of its own, as in a deadlock or a blocked event loop',
}

export function observeSilence(history: HangHistory | undefined, next: HangObservation): HangHistory {
  const fresh = { last: next, stalledMs: 0, cpuMs: 0, unexplainedMs: 0, stoppedMs: 0 }
  if (!history) return { ...fresh, stalledMs: Math.min(next.silentMs, GAP_MS_MAX) }

  const before = history.last.server
  const { server } = next
  if (before && server && hasFinishedRequest(before, server)) return fresh

  const gapMs = Math.min(next.atMs - history.last.atMs, GAP_MS_MAX)
  const cpuMs = history.cpuMs + (before && server ? Math.max(0, server.cpuMs - before.cpuMs) : 0)
  return {
    last: next,
    stalledMs: Math.min(history.stalledMs + gapMs, next.silentMs),
    cpuMs,
    unexplainedMs: mayBeWaiting(server) ? 0 : history.unexplainedMs + gapMs,
    stoppedMs: server?.activity === 'stopped' ? history.stoppedMs + gapMs : 0,
  }
}

/** @returns undefined while the instance may yet respond, or shares its trouble with all the others */
export function judgeSilence(history: HangHistory): HangVerdict | undefined {
  const { last, stalledMs, cpuMs, unexplainedMs, stoppedMs } = history
  const { activity = 'sleeping' } = last.server ?? {}
  if (stoppedMs >= CONFIRMED_MS) return hungVerdict(CONFIRMED_MS, activity)

  const limitMs = Math.max(SILENT_MS_MIN, last.timeoutMs)
  if (stalledMs < limitMs) return undefined

  const isStarved = activity === 'running' && cpuMs < LOOP_CPU_MS_MIN
  if (unexplainedMs >= CONFIRMED_MS && !isStarved) return hungVerdict(limitMs, activity)
  if (!last.doOthersRespond) return undefined

  const awaited = isStarved ? 'the CPU' : 'a database or another service'
  const reason = `${silenceText(limitMs)}, so the other instances get its visitors. It is not restarted, because it may be waiting for ${awaited}`
  return { kind: 'unresponsive', reason }
}

function hungVerdict(silentMs: number, activity: ThreadActivity): HangVerdict {
  return { kind: 'hung', reason: `hung: ${silenceText(silentMs)}${SYMPTOMS[activity] ?? ''}` }
}

function silenceText(silentMs: number): string {
  return `it responded to no request for ${Math.round(silentMs / 1_000)} s`
}

/**
 * A server with a long queue responds only to clients that have left, so no gateway sees its progress. An event loop
 * closes a connection as soon as its client leaves, which says nothing about the request.
 */
function hasFinishedRequest(before: InspectedServer, after: InspectedServer): boolean {
  const open = new Set(after.connections.map(({ id }) => id))
  return before.connections.some(({ id, isAbandoned }) => !open.has(id) && (isAbandoned || before.hasUnreadRequests))
}

function mayBeWaiting(server: InspectedServer | undefined): boolean {
  if (!server || server.activity === 'waiting') return true
  if (!server.hasDependencies) return false

  return server.activity === 'sleeping' || !server.hasUnreadRequests
}

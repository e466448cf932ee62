import type { NodeId } from '../../base/cluster/identity.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { Finding } from '../contract/problem.ts'

/** Number of recent minutes whose error rate is compared with the rate in the preceding hour (the baseline). */
const NOW_MINUTES = 5
const BEFORE_MINUTES = 60
/** Minimum number of errors needed to raise an alert, regardless of the baseline. */
const ERRORS_MIN = 20
/** The error rate must be at least this multiple of the baseline. */
const SPIKE_FACTOR = 4
/** A spike is over once there has been no error for this long, and for {@link QUIET_GAPS} times the mean gap between its errors. */
const QUIET_MS = 15_000
const QUIET_GAPS = 4
/** Long enough for the alerts to see the spike once. */
const LISTED_MS_MIN = 5_000
const NODES_MAX = 4_096

interface Errors {
  /** Number of errors, by minute. */
  minutes: Map<number, number>
  /** Times of the latest {@link ERRORS_MIN} errors. */
  latest: number[]
  /** When the spike was first listed after its last error. Errors that arrive late are listed briefly, although they are already over. */
  listedMs?: number | undefined
}

/** Counts logged errors per node and minute, and detects spikes. */
export class ErrorSpikes {
  readonly #nodes = new Map<NodeId, Errors>()

  add(nodeId: NodeId, nowMs: number): void {
    let known = this.#nodes.get(nodeId)
    if (!known) {
      if (this.#nodes.size >= NODES_MAX) return
      this.#nodes.set(nodeId, (known = { minutes: new Map(), latest: [] }))
    }
    const { minutes, latest } = known
    known.listedMs = undefined
    if (latest.push(nowMs) > ERRORS_MIN) latest.shift()
    const minute = Math.floor(nowMs / MINUTE_MS)
    minutes.set(minute, (minutes.get(minute) ?? 0) + 1)
  }

  findings(nowMs: number): Finding[] {
    const minute = Math.floor(nowMs / MINUTE_MS)
    const found: Finding[] = []
    for (const [nodeId, known] of this.#nodes) {
      const { minutes, latest } = known
      let now = 0
      let before = 0
      for (const [at, errors] of minutes) {
        const age = minute - at
        if (age > NOW_MINUTES + BEFORE_MINUTES) minutes.delete(at)
        else if (age < NOW_MINUTES) now += errors
        else before += errors
      }
      if (minutes.size === 0) this.#nodes.delete(nodeId)
      const usual = (before * NOW_MINUTES) / BEFORE_MINUTES
      if (now < ERRORS_MIN || now < SPIKE_FACTOR * usual) continue
      const lastMs = Math.max(...latest)
      const gapMs = (lastMs - Math.min(...latest)) / latest.length
      known.listedMs ??= nowMs
      if (nowMs - known.listedMs >= LISTED_MS_MIN && nowMs - lastMs >= Math.max(QUIET_MS, QUIET_GAPS * gapMs)) continue
      found.push({
        id: `logs/${nodeId}`,
        cause: 'log-errors',
        severity: 'warning',
        title: `${nodeId} is logging many errors`,
        brief: 'is logging many errors',
        detail: `${now} errors in ${NOW_MINUTES} minutes; the usual number is ${usual < 1 ? 'close to 0' : `about ${Math.round(usual)}`}.`,
        node_id: nodeId,
      })
    }
    return found
  }
}

import type { Logger } from '../../base/logging/log.ts'
import { parseTraceparent, SLOW_MS } from '../../base/logging/traceparent.ts'
import type { Clock } from '../../base/time.ts'
import { shareLimit } from '../../base/services/fair-share.ts'
import { guessProject } from '../../base/services/project-index.ts'
import { USER_AGENT_CHARACTERS_MAX } from '../contract/client-traffic.ts'

/** Maximum lines per second for one host. Successful, slow, failed and refused requests have separate budgets, so none crowds out another. */
const LINES_MAX = 100
/** Maximum lines per second for all hosts, because the node has to forward every line. */
const ALL_LINES_MAX = 500
const PATH_CHARACTERS_MAX = 500

/** A completed request. */
export interface RequestLine {
  /** The host in display form, such as `shop.example/docs`. */
  host: string
  /** Address of the client. */
  client: string
  userAgent?: string | undefined
  method: string
  /** The path and query. The query is not logged, because it may contain secrets. */
  url: string
  status: number
  /** Time to first byte. */
  durationMs: number
  hasFailed: boolean
  /** Whether a deny list or a rate limit has refused it. */
  isRefused?: boolean
  /** Why the request failed, if known. */
  reason?: string | undefined
  service?: string | undefined
  /** The node whose instance responded. */
  nodeId?: string | undefined
  trace?: RequestTrace | undefined
}

/** A request's place in its trace. Its line in the log is the trace's first step. */
export interface RequestTrace {
  /** The `traceparent` that the instance got. */
  header: string
  /** Whether the client chose it. */
  isOfClient: boolean
  /** On the monotonic clock. */
  beganMs: number
}

type LineWriter = Pick<Logger, 'info' | 'warning'>

/** Logs one line per request. Requests beyond the rate limits are only counted. */
export class RequestLog {
  readonly #clock: Clock
  readonly #log: LineWriter
  readonly #succeeded: LineLimit
  readonly #slow: LineLimit
  readonly #failed: LineLimit
  readonly #refused: LineLimit
  /** Number of unlogged requests per host since the last report. */
  readonly #unlogged = new Map<string, number>()

  constructor({ clock, log }: { clock: Clock; log: LineWriter }) {
    this.#clock = clock
    this.#log = log
    this.#slow = new LineLimit(clock)
    this.#succeeded = new LineLimit(clock)
    this.#failed = new LineLimit(clock)
    this.#refused = new LineLimit(clock)
  }

  /** @returns false if the line was dropped by the rate limit */
  write(line: RequestLine): boolean {
    const { host, client, method, url, status, durationMs, hasFailed, reason, service, nodeId, trace } = line
    if (!this.#limitOf(line).take(host, service)) {
      this.#unlogged.set(host, (this.#unlogged.get(host) ?? 0) + 1)
      return false
    }
    const fields = {
      status,
      ms: Math.round(durationMs),
      host,
      client,
      ...(service !== undefined && { service }),
      ...(nodeId !== undefined && { node: nodeId }),
      ...(reason !== undefined && { reason }),
      ...(trace && this.#traceFields(trace)),
      ...(line.userAgent && { user_agent: userAgentText(line.userAgent) }),
    }
    this.#log[hasFailed ? 'warning' : 'info'](`${method} ${pathOf(url)} ${status}`, fields)
    return true
  }

  /** Logs how many requests went unlogged since the last call. */
  reportUnlogged(): void {
    for (const [host, count] of this.#unlogged) {
      this.#log.info('Request log rate limit exceeded; lines dropped', { host, left_out: count })
    }
    this.#unlogged.clear()
  }

  #traceFields({ header, isOfClient, beganMs }: RequestTrace): object | undefined {
    const parent = parseTraceparent(header)
    if (!parent) return undefined

    const startMs = Math.round(this.#clock.wallMs() - (this.#clock.nowMs() - beganMs))
    const fields = { trace_id: parent.traceId, span_id: parent.spanId, start_ms: startMs }
    return isOfClient ? { ...fields, trace_of_client: true } : fields
  }

  #limitOf({ isRefused, hasFailed, durationMs }: RequestLine): LineLimit {
    if (isRefused) return this.#refused
    if (hasFailed) return this.#failed
    return durationMs >= SLOW_MS ? this.#slow : this.#succeeded
  }
}

/** Shortens a `User-Agent` header, and replaces everything but printable ASCII. */
export function userAgentText(header: string): string {
  return header.slice(0, USER_AGENT_CHARACTERS_MAX).replace(/[^ -~]/g, '?')
}

/** Limits the number of lines per second. */
class LineLimit {
  readonly #clock: Clock
  #second = 0
  #lines = 0
  readonly #linesOf = new Map<string, number>()
  readonly #linesOfProjects = new Map<string, number>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  take(host: string, service: string | undefined): boolean {
    const second = Math.floor(this.#clock.nowMs() / 1_000)
    if (second !== this.#second) {
      this.#second = second
      this.#lines = 0
      this.#linesOf.clear()
      this.#linesOfProjects.clear()
    }
    const lines = this.#linesOf.get(host) ?? 0
    const project = guessProject(service ?? '')
    const ofProject = this.#linesOfProjects.get(project) ?? 0
    if (lines >= LINES_MAX || ofProject >= shareLimit(this.#lines, ALL_LINES_MAX)) return false
    this.#linesOfProjects.set(project, ofProject + 1)
    this.#linesOf.set(host, lines + 1)
    this.#lines++
    return true
  }
}

function pathOf(url: string): string {
  const queryAt = url.indexOf('?')
  const path = queryAt === -1 ? url : url.slice(0, queryAt)
  return path.length > PATH_CHARACTERS_MAX ? `${path.slice(0, PATH_CHARACTERS_MAX)}…` : path
}

import { z } from 'zod'
import type { Component } from '../../base/component.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { MINUTE_MS, type Timer } from '../../base/time.ts'
import { type LogLine, serviceOfLogger } from '../contract/log-line.ts'
import type { Finding, ProblemCause } from '../contract/problem.ts'
import type { KeepReason } from '../contract/trace-filters.ts'
import { followLog, type FollowLogNeeds } from '../logs/follow-log.ts'
import { askNodes, type AskNodesNeeds } from './ask-nodes.ts'
import { MARK } from './span.ts'
import { KEPT_PER_CALL_MAX } from './trace-methods.ts'

/** Failures come in bursts, and every batch is a call to every node. */
const GATHER_MS = 200
/** The nodes no longer remember a trace that is reported this late, and it is no example of a current problem. */
const CURRENT_MS = 10 * MINUTE_MS
/** An example stays for this long, so that a problem's text does not change with every request. */
const EXAMPLE_MS = MINUTE_MS
const EXAMPLES_MAX = 4_096

/** Which kind of trace shows a problem. */
const SHOWN_BY: Partial<Record<ProblemCause, KeepReason>> = {
  'calls-failing': 'failed',
  'requests-failing': 'failed',
  'page-failing': 'failed',
  'route-failing': 'failed',
  'route-regressed': 'failed',
  'log-errors': 'failed',
  slow: 'slow',
}

interface Example {
  traceId: string
  timeMs: number
}

/** The leader's part of tail sampling. When one node keeps a trace, it has all others keep their spans of it. It also finds examples for problems. */
export class KeptTraces implements Component {
  readonly name = 'kept-traces'
  readonly #needs: AskNodesNeeds & FollowLogNeeds
  readonly #stopping = new AbortController()
  /** The one that was set last comes last. */
  readonly #examples = new Map<string, Example>()
  #waiting: [traceId: string, service: string][] = []
  #timer: Timer | undefined
  #following: Promise<void> | undefined

  constructor(needs: AskNodesNeeds & FollowLogNeeds) {
    this.#needs = needs
  }

  async start(): Promise<void> {
    const { signal } = this.#stopping
    this.#following = followLog(this.#needs, { kind: 'trace' }, { signal, onLine: (line) => this.#add(line) })
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    this.#timer?.cancel()
    await this.#following
  }

  /** Returns a recent trace that shows the problem. For a route's problem, it is a request for that route. */
  exampleOf({ cause, service, host, route }: Finding): string | undefined {
    const reason = SHOWN_BY[cause]
    if (reason === undefined) return undefined

    const example = this.#examples.get(exampleKey(reason, host ?? service, route))
    return example && this.#needs.clock.wallMs() - example.timeMs < CURRENT_MS ? example.traceId : undefined
  }

  #add({ traceId, timeMs, logger, fieldsJson }: LogLine): void {
    const { data: mark } = MARK.safeParse(tryParseJson(fieldsJson))
    if (!mark || traceId === '' || mark.service !== serviceOfLogger(logger)) return
    if (this.#needs.clock.wallMs() - timeMs >= CURRENT_MS) return

    const { reason, service, host, name } = mark
    const ofHost = host === undefined ? [] : [exampleKey(reason, host), exampleKey(reason, host, name)]
    for (const key of [exampleKey(reason, service), ...ofHost]) this.#noteExample(key, { traceId, timeMs })

    if (this.#waiting.length < KEPT_PER_CALL_MAX) this.#waiting.push([traceId, service])
    this.#timer ??= this.#needs.clock.after(GATHER_MS, () => this.#announce())
  }

  #noteExample(key: string, example: Example): void {
    const known = this.#examples.get(key)
    if (known && example.timeMs - known.timeMs < EXAMPLE_MS) return

    this.#examples.delete(key)
    this.#examples.set(key, example)
    if (this.#examples.size > EXAMPLES_MAX) this.#examples.delete(this.#examples.keys().next().value as string)
  }

  /** A node that misses the call loses its part of the trace. Its reader is told that steps are missing. */
  #announce(): void {
    const traces = this.#waiting
    this.#waiting = []
    this.#timer = undefined

    const { signal } = this.#stopping
    void askNodes(this.#needs, { method: 'keep_traces', params: { traces }, answer: z.unknown(), signal })
  }
}

function exampleKey(reason: KeepReason, subject = '', route = ''): string {
  return `${reason} ${subject} ${route}`
}

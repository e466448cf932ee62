import { SPAN_KINDS, type SpanKind } from '../../base/logging/span-kind.ts'
import { roundTo } from '../../base/text/rounded.ts'
import type { CallSpan } from '../../service/index.ts'
import type { Span } from './span.ts'

export const CHUNK_SPANS = 256

/** A span's IDs take eight words of 32 bits: four for the trace, two for itself and two for its parent. */
const WORDS = 8
const OWN_AT = 4
const PARENT_AT = 6
const WORD_DIGITS = 8

/**
 * Some consecutive spans of one service. Every call adds one, so they are held in columns: objects and ID strings that outlive their call would
 * each be copied by the garbage collector.
 */
export class SpanChunk {
  length = 0
  /** The number of spans that have been searched for the kept traces. */
  searched = 0
  readonly startsMs = new Float64Array(CHUNK_SPANS)
  readonly durationsMs = new Float32Array(CHUNK_SPANS)
  readonly services = Array.from({ length: CHUNK_SPANS }, () => '')
  readonly callers = Array.from<string | undefined>({ length: CHUNK_SPANS })
  readonly errors = Array.from<Span['error']>({ length: CHUNK_SPANS })
  /** 1 once a span has been offered to the store. */
  readonly taken = new Uint8Array(CHUNK_SPANS)
  readonly #names = Array.from({ length: CHUNK_SPANS }, () => '')
  readonly #peers = Array.from<string | undefined>({ length: CHUNK_SPANS })
  readonly #kinds = new Uint8Array(CHUNK_SPANS)
  readonly #ids = new Int32Array(CHUNK_SPANS * WORDS)

  /** When the last span ended, on the monotonic clock. */
  get endMs(): number {
    return this.endMsAt(this.length - 1)
  }

  add(span: CallSpan, kind: SpanKind, caller: string | undefined, error: Span['error']): void {
    const at = this.length++
    const { traceId, spanId, parentSpanId } = span
    const ids = this.#ids
    const first = at * WORDS

    for (let word = 0; word < OWN_AT; word++) ids[first + word] = wordOf(traceId, word)
    ids[first + OWN_AT] = wordOf(spanId, 0)
    ids[first + OWN_AT + 1] = wordOf(spanId, 1)
    ids[first + PARENT_AT] = parentSpanId === undefined ? 0 : wordOf(parentSpanId, 0)
    ids[first + PARENT_AT + 1] = parentSpanId === undefined ? 0 : wordOf(parentSpanId, 1)

    this.startsMs[at] = span.startedMs
    this.durationsMs[at] = span.durationMs
    this.services[at] = span.service
    this.callers[at] = caller
    this.errors[at] = error
    this.taken[at] = 0
    this.#names[at] = span.method
    this.#peers[at] = span.calledNode
    this.#kinds[at] = kind === 'call' ? 0 : SPAN_KINDS.indexOf(kind)
  }

  endMsAt(at: number): number {
    return (this.startsMs[at] as number) + (this.durationsMs[at] as number)
  }

  kindAt(at: number): SpanKind {
    return SPAN_KINDS[this.#kinds[at] as number] as SpanKind
  }

  nameAt(at: number): string {
    return this.#names[at] as string
  }

  /** Returns the {@link traceKeyOf} of a span's trace. */
  traceKeyAt(at: number): number {
    return this.#ids[at * WORDS + OWN_AT - 1] as number
  }

  isOfTrace(at: number, traceId: string): boolean {
    for (let word = 0; word < OWN_AT; word++) if (this.#ids[at * WORDS + word] !== wordOf(traceId, word)) return false
    return true
  }

  /** @param wallOffsetMs turns monotonic time into Unix time */
  spanAt(at: number, wallOffsetMs: number): Span {
    const parentId = this.#spanIdAt(at * WORDS + PARENT_AT)
    const caller = this.callers[at]
    const peer = this.#peers[at]
    const error = this.errors[at]
    return {
      kind: this.kindAt(at),
      span_id: this.#spanIdAt(at * WORDS + OWN_AT),
      ...(/[^0]/.test(parentId) && { parent_id: parentId }),
      name: this.nameAt(at),
      service: this.services[at] as string,
      ...(caller !== undefined && { caller }),
      ...(peer !== undefined && { peer }),
      start_ms: roundTo((this.startsMs[at] as number) + wallOffsetMs, 2),
      duration_ms: roundTo(this.durationsMs[at] as number, 2),
      ...(error && { error }),
    }
  }

  #spanIdAt(first: number): string {
    const digits = (word: number): string => ((this.#ids[word] as number) >>> 0).toString(16).padStart(WORD_DIGITS, '0')
    return digits(first) + digits(first + 1)
  }
}

/** Returns the last 32 bits of a trace ID, which are random in every format. */
export function traceKeyOf(traceId: string): number {
  return wordOf(traceId, OWN_AT - 1)
}

function wordOf(hex: string, index: number): number {
  let word = 0
  for (let at = index * WORD_DIGITS, end = at + WORD_DIGITS; at < end; at++) {
    const code = hex.charCodeAt(at)
    // The low bits of `a` are 1, and only letters have bit 6.
    word = (word << 4) | ((code & 15) + 9 * (code >> 6))
  }
  return word
}

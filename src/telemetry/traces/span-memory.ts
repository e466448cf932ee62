import { largestShare } from '../../base/services/fair-share.ts'
import type { KnownProjects } from '../../base/services/project-index.ts'
import { MINUTE_MS } from '../../base/time.ts'
import { CHUNK_SPANS, SpanChunk, traceKeyOf } from './span-chunk.ts'

/** 65,536 spans, which take about 5 MiB. */
const CHUNKS_MAX = 256
/** Finding the largest holder for every chunk would be slow, so it loses several in a row. */
const LOSSES_IN_A_ROW = 8
/** A service reuses a chunk of this age, so a quiet one needs only one or two. */
export const RECENT_MS = 5 * MINUTE_MS

/** The recent spans of one service. */
export interface ServiceSpans {
  service: string
  /** Oldest first. */
  chunks: SpanChunk[]
  /** The service's spans are complete from this time on. */
  sinceMs: number
}

type SpanVisitor = (chunk: SpanChunk, at: number, traceId: string, owner: string) => void

/** A node's latest spans. When it is full, the project with the most loses the oldest spans of its largest service. */
export class SpanMemory {
  readonly #projects: KnownProjects
  readonly #startMs: number
  readonly #services = new Map<string, ServiceSpans>()
  #chunks = 0
  #losing: { spans: ServiceSpans; chunks: number } | undefined
  /** When a service last lost all of its spans. */
  #emptiedMs = -Infinity

  constructor(projects: KnownProjects, nowMs: number) {
    this.#projects = projects
    this.#startMs = nowMs
  }

  /** Returns the chunk for a service's next span. */
  chunkFor(service: string, nowMs: number): SpanChunk {
    const known = this.#services.get(service)
    const last = known?.chunks[known.chunks.length - 1]
    if (last && last.length < CHUNK_SPANS) return last

    const chunk = this.#freeChunk(known, nowMs)
    chunk.length = chunk.searched = 0

    const spans = known ?? { service, chunks: [], sinceMs: Math.max(this.#startMs, this.#emptiedMs) }
    spans.chunks.push(chunk)
    this.#services.set(service, spans)
    return chunk
  }

  services(): Iterable<ServiceSpans> {
    return this.#services.values()
  }

  /** Visits the spans of a trace, each service's oldest first. */
  visit(traceId: string, visitor: SpanVisitor): void {
    this.#search([traceId], visitor, () => 0)
  }

  /**
   * Visits the spans of the kept traces.
   * @param areSame whether the last search was complete and had all of these traces, so that only newer spans can match
   */
  visitKept(traceIds: Iterable<string>, areSame: boolean, visitor: SpanVisitor): void {
    this.#search(traceIds, visitor, (chunk) => {
      const first = areSame ? chunk.searched : 0
      chunk.searched = chunk.length
      return first
    })
  }

  #search(traceIds: Iterable<string>, visitor: SpanVisitor, firstOf: (chunk: SpanChunk) => number): void {
    const wanted = Map.groupBy(traceIds, traceKeyOf)

    for (const { service, chunks } of this.#services.values()) {
      for (const chunk of chunks) {
        for (let at = firstOf(chunk); at < chunk.length; at++) {
          const traceId = wanted.get(chunk.traceKeyAt(at))?.find((id) => chunk.isOfTrace(at, id))
          if (traceId !== undefined) visitor(chunk, at, traceId, service)
        }
      }
    }
  }

  #freeChunk(own: ServiceSpans | undefined, nowMs: number): SpanChunk {
    const oldest = own?.chunks[0]
    if (own && oldest && nowMs - oldest.endMs > RECENT_MS) return this.#takeOldest(own)

    if (this.#chunks < CHUNKS_MAX) {
      this.#chunks++
      return new SpanChunk()
    }

    if (!this.#losing || this.#losing.chunks === 0 || this.#losing.spans.chunks.length <= 1)
      this.#losing = { spans: this.#largest(), chunks: LOSSES_IN_A_ROW }
    this.#losing.chunks--
    return this.#takeOldest(this.#losing.spans)
  }

  #largest(): ServiceSpans {
    const projects = this.#projects()
    const holderOf = ({ service }: ServiceSpans): string[] => [projects.of(service), service]
    return largestShare([...this.#services.values()], holderOf, ({ chunks }) => chunks.length)[0] as ServiceSpans
  }

  #takeOldest(spans: ServiceSpans): SpanChunk {
    const chunk = spans.chunks.shift() as SpanChunk
    spans.sinceMs = chunk.endMs
    if (spans.chunks.length === 0) {
      this.#services.delete(spans.service)
      this.#emptiedMs = Math.max(this.#emptiedMs, chunk.endMs)
    }
    return chunk
  }
}

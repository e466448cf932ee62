import { z } from 'zod'
import { redactMessage } from '../../base/logging/log-redaction.ts'
import { SPAN_KINDS } from '../../base/logging/span-kind.ts'
import { redactSecrets } from '../../base/secrets/redact-secrets.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { KEEP_REASONS } from '../contract/trace-filters.ts'

/* What nodes store and exchange about traces. Other releases read it, so only add to it. */

const ERROR_CHARACTERS_MAX = 400
/** The query of a URL or a path in a message. */
const QUERY = /\?[^\s"'.,)][^\s"']*/g
/** Whoever reads a trace needs no pointer to it. */
const POINTER = / For details, run: p2p logs --trace [\da-f]{32}/g
const LINE_BREAKS = /[\r\n]\s*/g
/** The latest time that a Date can represent, with room for a duration. */
const TIME_MS_MAX = 4e15

const NAME = z.string().max(512)
const TEXT = z.string().max(4_096)
export const TIME_MS = z.number().min(0).max(TIME_MS_MAX)

export const SPAN = z.object({
  kind: z.enum(SPAN_KINDS),
  span_id: NAME,
  parent_id: NAME.optional(),
  name: NAME,
  service: NAME,
  /** The calling service. Absent if a user made the call. */
  caller: NAME.optional(),
  /** The node to which the call was sent. */
  peer: NAME.optional(),
  start_ms: TIME_MS,
  duration_ms: TIME_MS,
  error: z.object({ code: NAME, message: TEXT, stack: z.array(TEXT).max(100).optional() }).optional(),
  /** Set on the last span that the trace's budget allowed for this name. */
  is_last: z.boolean().optional(),
})
export type Span = z.infer<typeof SPAN>

/** Why a trace is kept. Each service in which it failed or was slow has one. */
export const MARK = z.object({
  reason: z.enum(KEEP_REASONS),
  name: NAME,
  service: NAME,
  host: NAME.optional(),
  duration_ms: TIME_MS,
  error: TEXT.optional(),
})
export type TraceMark = z.infer<typeof MARK>

/** The message of a mark's line. Searching for it uses the word index. */
export const MARK_MESSAGE = 'Trace kept'

/** Returns the service whose members may see a span. A call is the caller's own until it reaches an instance. */
export function ownerOf({ kind, service, caller }: Pick<Span, 'kind' | 'service' | 'caller'>): string {
  return kind === 'call' || kind === 'event' || kind === 'event-task' ? service : (caller ?? service)
}

/** Shortens an error message to one line, and removes query strings and secrets of a known form. */
export function safeErrorText(message: string): string {
  const head = message.slice(0, 4 * ERROR_CHARACTERS_MAX)
  const line = redactSecrets(head).replace(LINE_BREAKS, ' ')
  return cutText(redactMessage(line.replace(POINTER, '').replace(QUERY, '?…')), ERROR_CHARACTERS_MAX)
}

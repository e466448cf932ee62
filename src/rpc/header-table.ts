import { isSameSubject, type Principal } from '../base/cluster/identity.ts'
import { recordOf, tryParseJson } from '../base/json/parse-json.ts'
import { type HeaderEntry, HEADING, HEADING_HEADER_BYTES, type SharedHeader } from './compact-message.ts'
import { callHeaderFields, parseCallHeader } from './call-header.ts'

/** Maximum number of headings (the method and context that requests share) in each direction of a connection. */
export const HEADINGS_MAX = 1_024
/**
 * Maximum size of an incoming heading (the method and context that requests share). Headings stay in memory, and no valid call needs a larger
 * one.
 */
export const HEADING_BYTES_MAX = 8 * 1024
/** Maximum number of headings per method. The number is limited because each request is compared with every heading of its method. */
const HEADINGS_PER_METHOD_MAX = 16

const NO_TRACE = '0'.repeat(32)

/**
 * The headings (shared method and context) that this end has sent, looked up by content. When the table is full, the numbers of the oldest
 * headings are reused.
 */
export class HeaderTable {
  readonly #byMethod = new Map<string, SentHeading[]>()
  #count = 0

  /** @returns undefined when the heading has not been sent yet */
  numberOf(method: string, context: SharedHeader): number | undefined {
    const ofMethod = this.#byMethod.get(method)
    if (!ofMethod) return undefined
    for (const sent of ofMethod) if (isSame(sent.context, context)) return sent.number
    return undefined
  }

  /** @returns the number under which the heading must now be sent */
  add(method: string, context: SharedHeader): number {
    let ofMethod = this.#byMethod.get(method)
    if (!ofMethod) {
      if (this.#count >= HEADINGS_MAX) this.#clear()
      this.#byMethod.set(method, (ofMethod = []))
    }
    const number =
      ofMethod.length < HEADINGS_PER_METHOD_MAX && this.#count < HEADINGS_MAX ? this.#count++ : oldest(ofMethod)
    ofMethod.push({ number, context: commonOf(context) })
    return number
  }

  #clear(): void {
    this.#byMethod.clear()
    this.#count = 0
  }
}

interface SentHeading {
  readonly number: number
  readonly context: SharedHeader
}

function oldest(ofMethod: SentHeading[]): number {
  return (ofMethod.shift() as SentHeading).number
}

/** @returns JSON */
export function headingText(method: string, context: SharedHeader): string {
  return JSON.stringify({
    method,
    context: callHeaderFields({ ...commonOf(context), timeoutMs: 1, traceId: NO_TRACE }),
  })
}

/** @returns undefined if the message is not a valid heading */
export function readHeading(
  message: Buffer,
  begin: number,
  end: number,
): { kind: 'heading'; number: number; heading: HeaderEntry } | undefined {
  if (end - begin < HEADING_HEADER_BYTES || end - begin > HEADING_BYTES_MAX) return undefined
  const number = message.readUInt16BE(begin + 1)
  if (message[begin] !== HEADING || number >= HEADINGS_MAX) return undefined
  const heading = parseHeading(message.toString('utf8', begin + HEADING_HEADER_BYTES, end))
  return heading && { kind: 'heading', number, heading }
}

function parseHeading(text: string): HeaderEntry | undefined {
  const read = recordOf(tryParseJson(text))
  const context = parseCallHeader(read.context)
  if (typeof read.method !== 'string' || !context) return undefined
  const {
    timeoutMs: _timeoutMs,
    traceId: _traceId,
    spanId: _spanId,
    isOwnSpan: _isOwnSpan,
    hops: _hops,
    ...common
  } = context
  return { method: read.method, context: common }
}

function commonOf({
  isSampled,
  service,
  person,
  caller,
  subject,
  relayedBy,
  target,
  retries,
}: SharedHeader): SharedHeader {
  return { isSampled, service, person, caller, subject, relayedBy, target, retries }
}

function isSame(sent: SharedHeader, provided: SharedHeader): boolean {
  return (
    sent.service === provided.service &&
    sent.relayedBy === provided.relayedBy &&
    sent.target === provided.target &&
    sent.retries === provided.retries &&
    sent.isSampled === provided.isSampled &&
    isSameSubject(sent.subject, provided.subject) &&
    (sent.caller === provided.caller || isSamePrincipal(sent.caller, provided.caller)) &&
    (sent.person === provided.person || isSameUser(sent.person, provided.person))
  )
}

function isSameUser(a: SharedHeader['person'], b: SharedHeader['person']): boolean {
  return a?.name === b?.name && a?.role === b?.role
}

function isSamePrincipal(a: Principal | undefined, b: Principal | undefined): boolean {
  if (a?.kind === 'person' && b?.kind === 'person') return isSameUser(a, b)
  if (a?.kind !== 'node' || b?.kind !== 'node') return a?.kind === b?.kind
  return a.nodeId === b.nodeId && a.role === b.role && a.service === b.service
}

import type { IncomingMessage } from 'node:http'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { CliError, codeOf } from '../../base/errors.ts'
import { type ApiTarget, connectionError, openRequest, problemError } from './api-client.ts'

/** A server-sent event (HTML standard, section 9.2). Comments are reported as `heartbeat` events. */
export interface ServerEvent {
  event: string
  id: string | undefined
  data: string
}

export interface EventsRequest {
  /** Percent-encoded path and query. */
  path: string
  /** Resume after this event. */
  lastEventId: string | undefined
}

/** Idle timeout. Nodes send a heartbeat every 15 s. */
const IDLE_MS_MAX = 45_000
/** Idle timeout if another coordinator can take over the stream. */
const FAILOVER_IDLE_MS_MAX = 20_000
const EVENT_CHARACTERS_MAX = 32 * 1024 * 1024
const REFUSAL_BYTES_MAX = 64 * 1024

/**
 * Opens an event stream and yields its events until the node closes it.
 * @throws {P2PError} like `callApi`; also P2P_CLI_UNREACHABLE if the connection drops
 */
export async function serverEvents(
  target: ApiTarget,
  events: EventsRequest,
  signal: AbortSignal,
): Promise<AsyncGenerator<ServerEvent>> {
  const explainError = (error: unknown): unknown =>
    codeOf(error) === undefined ? connectionError(error as Error, target.url) : error
  const incoming = await opened(target, events, signal).catch((error: unknown) => {
    throw explainError(error)
  })
  return (async function* () {
    try {
      yield* parsed(incoming)
    } catch (error) {
      throw explainError(error)
    }
  })()
}

async function opened(
  target: ApiTarget,
  { path, lastEventId }: EventsRequest,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const incoming = await responseTo(target, path, {
    signal,
    headers: { accept: 'text/event-stream', ...(lastEventId !== undefined && { 'last-event-id': lastEventId }) },
  })
  incoming.setEncoding('utf8')
  const { statusCode = 0, headers } = incoming
  if (statusCode === 200 && headers['content-type']?.startsWith('text/event-stream')) return incoming
  let text = ''
  for await (const chunk of incoming) {
    text += chunk
    if (text.length > REFUSAL_BYTES_MAX) break
  }
  if (statusCode >= 400) throw problemError({ status: statusCode, headers }, tryParseJson(text), `GET ${path}`)
  throw new CliError(
    'P2P_CLI_UNREACHABLE',
    `${target.url} does not appear to be a P2P Core node (status ${statusCode})`,
  )
}

function responseTo(
  target: ApiTarget,
  path: string,
  { headers, signal }: { headers: Record<string, string>; signal: AbortSignal },
): Promise<IncomingMessage> {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>()
  const timeoutMs = target.connectMsMax === undefined ? IDLE_MS_MAX : FAILOVER_IDLE_MS_MAX
  const { outgoing } = openRequest(target, { method: 'GET', path, timeoutMs, headers, signal })
  outgoing.once('response', resolve)
  outgoing.on('error', reject)
  outgoing.end()
  return promise
}

/** Parses events, each a block of `field: value` lines ending in a blank line. */
async function* parsed(chunks: AsyncIterable<string>): AsyncGenerator<ServerEvent> {
  let text = ''
  for await (const chunk of chunks) {
    let from = Math.max(0, text.length - 1)
    text += chunk
    for (let end = text.indexOf('\n\n', from); end >= 0; end = text.indexOf('\n\n', from)) {
      const event = eventOf(text.slice(0, end))
      if (event) yield event
      text = text.slice(end + 2)
      from = 0
    }
    if (text.length > EVENT_CHARACTERS_MAX) throw new Error('an event exceeds 32 MiB')
  }
}

/** @returns undefined for a block without data, such as a lone `retry` field */
function eventOf(block: string): ServerEvent | undefined {
  if (block.startsWith(':')) return { event: 'heartbeat', id: undefined, data: '' }
  const fields = new Map<string, string>()
  for (const line of block.split('\n')) {
    const [, name = '', value = ''] = /^([^:]*): ?(.*)$/.exec(line) ?? [line, line]
    fields.set(name, name === 'data' && fields.has(name) ? `${fields.get(name)}\n${value}` : value)
  }
  const data = fields.get('data')
  return data === undefined ? undefined : { event: fields.get('event') ?? 'message', id: fields.get('id'), data }
}

import { once } from 'node:events'
import { type ClientRequest, type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import type { Duplex } from 'node:stream'
import { connectForward, openForward, PORT_FORWARD_PROTOCOL } from '../../api/index.ts'
import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import { upgradeConnection } from '../../client/session/upgrade-connection.ts'
import { systemClock } from '../../platform/index.ts'

/** Only this much of a body is searched for the values that the test has written. */
const BODY_BYTES_MAX = 1_024 * 1_024
/** Longer than a gateway waits for an instance. */
const RESPONSE_MS_MAX = 30_000
const REDIAL_MS = 500

type Tunnels = ReturnType<typeof connectForward>

export interface SiteRequest {
  method: string
  /** The path and the query. */
  url: string
  headers: IncomingHttpHeaders
  /** Only for `send`. */
  body?: string | Buffer
}

export interface SiteResponse {
  status: number
  /** The values of `Set-Cookie`. */
  cookies: string[]
  body: Buffer
}

/** Sends requests to a rehearsal's gateway. The rehearsal is not removed while this is open. */
export class SiteClient {
  /** Set once a connection to the leader has been lost. A failure may then have that cause. */
  wasDisconnected = false
  readonly #dial: () => Promise<Duplex>
  readonly #pause: CliContext['pause']
  readonly #closing = new AbortController()
  #tunnels: Tunnels

  constructor(cli: CliContext, session: Session, { project, name }: { project: string; name: string }) {
    const { signal } = this.#closing
    const path = `/api/previews/${project}/${name}/site`
    this.#dial = () => session.open((node) => upgradeConnection(node, path, PORT_FORWARD_PROTOCOL, signal), signal)
    this.#pause = (...args) => cli.pause(...args)
    this.#tunnels = this.#newTunnels()
  }

  /** Call it after each deploy, because a connection keeps the routes that the rehearsal had when it was opened. */
  async connect(): Promise<void> {
    const previous = this.#tunnels
    this.#tunnels = this.#newTunnels()
    await this.#tunnels.connect().finally(() => previous.close())
  }

  #newTunnels(): Tunnels {
    const { signal } = this.#closing
    const tunnels = connectForward(systemClock, this.#dial, () => {
      if (signal.aborted || tunnels !== this.#tunnels) return

      this.wasDisconnected = true
      // If this fails, the next request tries again and reports why.
      this.#pause(REDIAL_MS, signal)
        .then(() => this.#tunnels.connect())
        .catch(() => {})
    })
    return tunnels
  }

  /** The caller writes the body and ends the request. */
  async open({ method, url, headers }: SiteRequest): Promise<ClientRequest> {
    const stream = await openForward(this.#tunnels).catch((error: unknown) => {
      this.wasDisconnected = true
      throw error
    })

    // A compressed body could not be searched.
    const own = { 'x-forwarded-proto': 'https', 'accept-encoding': 'identity' }
    const connection = headers.upgrade === undefined ? 'close' : 'upgrade'
    return request({ createConnection: () => stream, method, path: url, headers: { ...headers, ...own, connection } })
  }

  /** Rejects if no whole response arrives in time. */
  async send(
    sent: SiteRequest,
    signal: AbortSignal,
    timeoutMs = RESPONSE_MS_MAX,
  ): Promise<SiteResponse & { headers: IncomingHttpHeaders }> {
    const outgoing = await this.open(sent)
    const until = AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)])
    try {
      const [response] = (await once(outgoing.end(sent.body), 'response', { signal: until })) as [IncomingMessage]
      const bodyOf = collectBody(response)
      await once(response, 'end', { signal: until })
      const { statusCode: status = 0, headers } = response
      return { status, headers, cookies: headers['set-cookie'] ?? [], body: bodyOf() }
    } finally {
      outgoing.on('error', () => {}).destroy()
    }
  }

  close(): void {
    this.#closing.abort()
    this.#tunnels.close()
  }
}

/** Starts to read a body. @returns a function that gives the beginning of what has arrived */
export function collectBody(message: IncomingMessage): () => Buffer {
  const chunks: Buffer[] = []
  let bytes = 0
  message.on('data', (chunk: Buffer) => {
    if (bytes < BODY_BYTES_MAX) chunks.push(chunk)
    bytes += chunk.length
  })
  return () => Buffer.concat(chunks)
}

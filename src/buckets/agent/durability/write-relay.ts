import { once } from 'node:events'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { unescape } from 'node:querystring'
import { Transform } from 'node:stream'
import { callbackify } from 'node:util'
import { LISTEN_BACKLOG } from '../../../base/net/listen-backlog.ts'
import { connectLocally, ignoreWriteErrors } from '../../../platform/os/index.ts'
import { reset } from '../../../runtime/index.ts'
import { type RequestHead, RequestReader } from './request-reader.ts'
import { WriteDetector } from './write-detector.ts'

/** `/BUCKET/KEY?uploadId=…` */
const UPLOAD_TARGET = /^\/[^/?]+\/([^?]+)\?(?:.*&)?uploadId=/
const CONDITION_ERROR = `<?xml version="1.0" encoding="UTF-8"?><Error><Code>NotImplemented</Code><Message>This bucket cannot write conditionally, so nothing was changed. Send the request without If-None-Match and If-Match, and keep locks in a database</Message></Error>`
const CONDITION_REFUSAL = `HTTP/1.1 501 Not Implemented\r\ncontent-type: application/xml\r\ncontent-length: ${CONDITION_ERROR.length}\r\nconnection: close\r\n\r\n${CONDITION_ERROR}`

export interface WriteRelayNeeds {
  /** Returns the S3 port of the server, if that is running. */
  serverPort(): number | undefined
  /** Resolves when everything that the server has stored so far is on disk. */
  sync: () => Promise<void>
  /** Called with the key of an object when the server confirms the end of its multipart upload. The client gets that confirmation afterwards. */
  onCompleted?(key: string): Promise<void>
  onFailure(error: unknown): void
}

/**
 * Stands between S3 clients and Garage. It passes every byte on unchanged, but holds the confirmation of a write until that is on disk.
 * It also refuses a conditional write, because Garage would ignore the condition and overwrite the object.
 */
export class WriteRelay {
  readonly #needs: WriteRelayNeeds
  readonly #server: Server
  #port: number | undefined

  constructor(needs: WriteRelayNeeds) {
    this.#needs = needs
    this.#server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => void this.#relay(client))
    // It stays open while the node shuts down, so that requests in flight can finish.
    this.#server.unref()
  }

  /** Its port on loopback, once it has started. */
  get port(): number | undefined {
    return this.#port
  }

  /** It may be called repeatedly. */
  async start(): Promise<void> {
    if (this.#port !== undefined) return

    await once(this.#server.listen(0, '127.0.0.1', LISTEN_BACKLOG), 'listening')
    this.#server.on('error', (error) => this.#needs.onFailure(error))
    this.#port = (this.#server.address() as AddressInfo).port
  }

  /** Open connections end with the server. */
  stop(): void {
    this.#port = undefined
    this.#server.close()
  }

  /** Never rejects. */
  async #relay(client: Socket): Promise<void> {
    client.on('error', () => {}).unref()
    const port = this.#needs.serverPort()
    const server = port === undefined ? undefined : await connectLocally(port).catch(() => undefined)
    if (!server) return reset(client)

    server.on('error', () => {}).unref()
    if (client.destroyed) return void server.destroy()

    const detector = new WriteDetector()
    const reader = new RequestReader()
    let isRefused = false
    let completedKey: string | undefined
    const requests = new Transform({
      transform(chunk: Buffer, _encoding, done) {
        if (isRefused) return done()
        detector.noteRequest(chunk)

        const heads = reader.read(chunk)
        for (const head of heads) completedKey = completedKeyOf(head)

        const refused = heads.find(isConditionalWrite)
        if (!refused) return done(null, chunk)

        // The server never gets the end of that head, and closes the connection.
        isRefused = true
        this.push(chunk.subarray(0, refused.offset))
        this.push(null)
        done()
      },
    })
    ignoreWriteErrors(server)
    client.once('close', () => server.destroy())
    client.pipe(requests).pipe(server)

    const gate = this.#gate(detector, async () => {
      const key = completedKey
      completedKey = undefined
      if (key !== undefined) await this.#needs.onCompleted?.(key)
    })
    gate.once('error', (error) => {
      this.#needs.onFailure(error)
      reset(client)
    })
    server.pipe(gate, { end: false }).pipe(client)
    server.once('close', () => {
      gate.end(isRefused ? CONDITION_REFUSAL : undefined)
      // A client may finish sending a refused upload before it reads the response.
      client.unpipe(requests).resume()
    })
  }

  #gate(detector: WriteDetector, onConfirmation: () => Promise<void>): Transform {
    const syncThen = callbackify(() => Promise.all([onConfirmation(), this.#needs.sync()]))
    return new Transform({
      transform(chunk: Buffer, _encoding, done) {
        if (detector.confirmsWrite(chunk)) syncThen((error) => done(error, chunk))
        else done(null, chunk)
      },
    })
  }
}

function isConditionalWrite({ method, headers }: RequestHead): boolean {
  return ['PUT', 'POST', 'DELETE'].includes(method) && (headers.has('if-none-match') || headers.has('if-match'))
}

/** Returns the key of the object whose multipart upload a request completes, if it does. */
function completedKeyOf({ method, target }: RequestHead): string | undefined {
  const escaped = method === 'POST' ? UPLOAD_TARGET.exec(target)?.[1] : undefined
  return escaped && unescape(escaped)
}

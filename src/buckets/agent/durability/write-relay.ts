import { once } from 'node:events'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { Transform } from 'node:stream'
import { callbackify } from 'node:util'
import { connectLocally, ignoreWriteErrors } from '../../../platform/os/index.ts'
import { reset } from '../../../runtime/index.ts'
import { WriteDetector } from './write-detector.ts'

export interface WriteRelayNeeds {
  /** Returns the S3 port of the server, if that is running. */
  serverPort(): number | undefined
  /** Resolves when everything that the server has stored so far is on disk. */
  sync: () => Promise<void>
  onFailure(error: unknown): void
}

/** Stands between S3 clients and Garage. It passes every byte on unchanged, but holds the confirmation of a write until that is on disk. */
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

    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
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
    ignoreWriteErrors(server)
    client.on('data', (chunk: Buffer) => detector.noteRequest(chunk))
    client.once('close', () => server.destroy())
    client.pipe(server)

    const gate = this.#gate(detector)
    gate.once('error', (error) => {
      this.#needs.onFailure(error)
      reset(client)
    })
    server.pipe(gate, { end: false }).pipe(client)
    server.once('close', () => {
      gate.end()
      // A client may finish sending a refused upload before it reads the response.
      client.unpipe(server).resume()
    })
  }

  #gate(detector: WriteDetector): Transform {
    const syncThen = callbackify(this.#needs.sync)
    return new Transform({
      transform(chunk: Buffer, _encoding, done) {
        if (detector.confirmsWrite(chunk)) syncThen((error) => done(error, chunk))
        else done(null, chunk)
      },
    })
  }
}

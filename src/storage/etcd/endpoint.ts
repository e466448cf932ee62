import { once } from 'node:events'
import { open } from 'node:fs/promises'
import { Agent, type IncomingMessage, request } from 'node:http'
import { connect, isIP, type Socket } from 'node:net'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { callbackify } from 'node:util'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { EtcdError } from './failure.ts'

/** etcd requires the form HOST:PORT for a unix socket, and creates a file with that name in its working directory. */
export const CLIENT_SOCKET = 'client:0'

/** The shortest limit on a socket path among the supported systems (macOS). */
const SOCKET_PATH_BYTES_MAX = 103
/** Idle connections are closed before a proxy would drop them, because a write on a dropped connection has an unknown outcome. */
const IDLE_MS = 15_000
/** Limit for opening a connection, including the TLS handshake. It leaves a write enough time to try other endpoints. */
const CONNECT_MS = 2_000

export interface TlsFiles {
  caFile?: string | undefined
  certFile?: string | undefined
  keyFile?: string | undefined
}

/** One address of etcd, with a pool of connections to it. */
export class Endpoint extends Agent {
  /** Names the endpoint in messages. */
  readonly label: string
  readonly #host: string
  readonly #dial: () => Promise<Socket>

  constructor(label: string, host: string, dial: () => Promise<Socket>) {
    super({ keepAlive: true, maxSockets: 64, timeout: IDLE_MS })
    this.label = label
    this.#host = host
    this.#dial = dial
  }

  /** Hands over a socket only once it is connected, so a request that has no socket has certainly not been sent. */
  override createConnection(_options: unknown, done?: (error: Error | null, socket: Duplex) => void): undefined {
    if (done) callbackify(this.#dial)(done)
  }

  /**
   * Sends a request, and resolves when the response headers have arrived.
   * @param body JSON; without it, the request is a GET
   * @param onSent called when the request may have reached etcd
   */
  send(
    path: string,
    body: string | undefined,
    options: { needsLeader: boolean; signal: AbortSignal; onSent: () => void },
  ): Promise<IncomingMessage> {
    const { needsLeader, signal, onSent } = options
    // With this header, a member that has no quorum refuses the request immediately instead of after 7 s.
    const headers = { host: this.#host, ...(needsLeader && { 'grpc-metadata-hasleader': 'true' }) }
    return new Promise((resolve, reject) => {
      const outgoing = request({ agent: this, method: body === undefined ? 'GET' : 'POST', path, headers }, resolve)
      const abort = (): void => {
        outgoing.destroy(signal.reason as Error)
        reject(signal.reason)
      }
      signal.addEventListener('abort', abort, { once: true })
      outgoing.once('close', () => signal.removeEventListener('abort', abort))
      outgoing.once('socket', onSent).on('error', reject).end(body)
    })
  }
}

/** The client socket of the member whose files are in `directory`. */
export function localEndpoint(directory: string): Endpoint {
  return new Endpoint('the local member', 'localhost', async () => {
    const path = join(directory, CLIENT_SOCKET)
    if (Buffer.byteLength(path) <= SOCKET_PATH_BYTES_MAX) return waitForConnect(connect(path), 'connect')
    if (process.platform !== 'linux')
      throw notSent(`the socket path ${path} is too long. Use a shorter state_directory`)
    const folder = await open(directory, 'r')
    try {
      return await waitForConnect(connect(`/proc/self/fd/${folder.fd}/${CLIENT_SOCKET}`), 'connect')
    } finally {
      await folder.close()
    }
  })
}

/** An `https://HOST:PORT` endpoint. The certificate files are read for each connection, so they can be renewed while the node runs. */
export function remoteEndpoint(files: Files, address: string, tls: TlsFiles): Endpoint {
  const url = new URL(address)
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const read = async (key: string, path: string | undefined): Promise<Buffer | undefined> => {
    try {
      return path === undefined ? undefined : Buffer.from(await files.readFile(path))
    } catch (error) {
      throw notSent(`cannot read ${key}: ${messageOf(error)}`)
    }
  }
  return new Endpoint(url.origin, url.host, async () => {
    const ca = await read('etcd_ca_file', tls.caFile)
    const cert = await read('etcd_cert_file', tls.certFile)
    const key = await read('etcd_key_file', tls.keyFile)
    const target = { host, port: Number(url.port || 443), ...(isIP(host) === 0 && { servername: host }) }
    return waitForConnect(connectTls({ ...target, ca, cert, key }).setNoDelay(), 'secureConnect')
  })
}

function notSent(reason: string): EtcdError {
  return new EtcdError(reason, { kind: 'other', reason, isRejected: true })
}

async function waitForConnect(socket: Socket, event: 'connect' | 'secureConnect'): Promise<Socket> {
  const giveUp = (): void => void socket.destroy(new Error(`no connection within ${CONNECT_MS / 1000} s`))
  socket.setTimeout(CONNECT_MS, giveUp)
  await once(socket, event)
  return socket.setTimeout(0).off('timeout', giveUp)
}

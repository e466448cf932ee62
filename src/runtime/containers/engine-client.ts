import { type ClientRequest, type IncomingMessage, request } from 'node:http'
import type { Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { messageOf, RpcError } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { abortAfter, type Clock, delay } from '../../base/time.ts'
import { ignoreWriteErrors } from '../../platform/os/index.ts'

/** Minor versions of the Engine API. Docker 20.10 and Podman 4 offer 1.41, and Docker 29 accepts nothing below 1.44. */
const API_MINOR = { min: 41, preferred: 45 }
/** Podman's native API has its own version numbers. */
const PODMAN_PREFIX = '/v4.0.0'
/** Generous, because a busy engine can take many seconds to create or remove a container. */
const REQUEST_MS_MAX = 120_000
const VERSION_MS_MAX = 20_000
const PING_MS_MAX = 10_000
/** Podman fails to describe a container whose process exits at that moment. It succeeds once it has noticed the exit. */
const EXITING = { message: /\/proc\/\d+\/\w+: no such (process|file)/, triesMax: 50, pauseMs: 100 }

/** A failed request to the container engine. */
export class EngineError extends RpcError {
  /** HTTP status; undefined if the engine did not respond. */
  readonly status: number | undefined

  constructor(message: string, status?: number) {
    const isFull = /no space left on device|disk quota exceeded/i.test(message)
    super('P2P_SERVICE_START_FAILED', isFull ? `${message}. Free up disk space on this node` : message)
    this.status = status
  }
}

/** Returns a rejection handler that ignores the given HTTP statuses. */
export function ignoreStatuses(...statuses: number[]): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof EngineError && statuses.includes(error.status ?? 0))) throw error
  }
}

export interface EngineVersion {
  /** For example, `Podman 4.3.1`. */
  name: string
  isPodman: boolean
  /** For example, `linux/amd64`. */
  platform: string
  /** Path prefix of the negotiated API version, such as `/v1.44`. */
  prefix: string
}

export interface EngineRequest {
  /** Objects are sent as JSON. */
  query?: Readonly<Record<string, unknown>>
  headers?: Readonly<Record<string, string | string[]>>
  body?: object
  /** A tar archive to send instead of `body`. If it throws, the request fails with that error. */
  archive?: AsyncIterable<Uint8Array>
  signal?: AbortSignal | undefined
}

interface VersionResponse {
  Version: string
  ApiVersion?: string
  MinAPIVersion?: string
  Os: string
  Arch: string
  Components?: { Name: string }[]
}

/** A client for the Docker Engine API, which Podman also implements. Every method throws {@link EngineError} or the abort reason. */
export class EngineClient {
  readonly socketPath: string
  readonly #clock: Clock
  #version: Promise<EngineVersion> | undefined

  constructor(clock: Clock, socketPath: string) {
    this.#clock = clock
    this.socketPath = socketPath
  }

  /** Negotiates the API version. This is repeated after a lost connection, because the engine may have been upgraded. */
  version(): Promise<EngineVersion> {
    this.#version ??= this.#negotiate().catch((error: unknown) => {
      this.#version = undefined
      throw error
    })
    return this.#version
  }

  /** Checks that the engine responds at all. */
  ping(): Promise<void> {
    return this.#limited(PING_MS_MAX, undefined, async (signal) => {
      await this.read(await this.#send('GET', '/_ping', { signal }))
    })
  }

  /** Sends a request with a time limit, and returns the parsed response. */
  call<T = undefined>(method: string, path: string, options: EngineRequest = {}): Promise<T> {
    return this.#limited(REQUEST_MS_MAX, options.signal, async (signal) => {
      for (let tries = 1; ; tries++) {
        try {
          const body = await this.read(await this.open(method, path, { ...options, signal }))
          return (body.trim() === '' ? undefined : JSON.parse(body)) as T
        } catch (error) {
          if (method !== 'GET' || tries >= EXITING.triesMax || !EXITING.message.test(messageOf(error))) throw error
          await delay(this.#clock, EXITING.pauseMs, signal)
        }
      }
    })
  }

  /** Sends a request without a time limit, and returns the response once it starts. */
  async open(method: string, path: string, options: EngineRequest = {}): Promise<IncomingMessage> {
    const prefix = path.startsWith('/libpod/') ? PODMAN_PREFIX : (await this.version()).prefix
    return this.#send(method, prefix + path, options)
  }

  /** Reads the rest of a response. */
  read(response: IncomingMessage): Promise<string> {
    return text(response).catch((error: unknown) => {
      throw this.#unreachable(error)
    })
  }

  /** Sends a request that turns the connection into the standard streams of a process. */
  attach(path: string, options: EngineRequest): Promise<Socket> {
    return this.#limited(REQUEST_MS_MAX, options.signal, async (signal) => {
      const { prefix } = await this.version()
      const { socket } = await this.#send('POST', prefix + path, { ...options, signal }, true)
      return socket
    })
  }

  async #negotiate(): Promise<EngineVersion> {
    const found = await this.#limited(VERSION_MS_MAX, undefined, async (signal) => {
      const body = await this.read(await this.#send('GET', '/version', { signal }))
      return (body.startsWith('{') ? JSON.parse(body) : {}) as VersionResponse
    })
    const minorOf = (version = ''): number => Number(version.split('.')[1] ?? 0)
    const minor = Math.max(minorOf(found.MinAPIVersion), Math.min(minorOf(found.ApiVersion), API_MINOR.preferred))
    if (!(minor >= API_MINOR.min)) {
      throw new EngineError(
        `${this.socketPath} does not offer Engine API 1.${API_MINOR.min} or later. Set container_engine to the socket of Docker 20.10, Podman 4 or a later release`,
      )
    }
    const isPodman = found.Components?.some(({ Name }) => Name.startsWith('Podman')) ?? false
    const name = `${isPodman ? 'Podman' : 'Docker'} ${found.Version}`
    return { name, isPodman, platform: `${found.Os}/${found.Arch}`, prefix: `/v1.${minor}` }
  }

  #limited<T>(limitMs: number, signal: AbortSignal | undefined, task: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const late = (): Error =>
      new EngineError(
        `The container engine at ${this.socketPath} did not respond within ${limitMs / 1_000} s. Restart it`,
      )
    return abortAfter(this.#clock, limitMs, { signal, late }, task)
  }

  async #send(method: string, path: string, options: EngineRequest, isUpgrade = false): Promise<IncomingMessage> {
    const { query = {}, body, archive, signal } = options
    const pairs = Object.entries(query).map(([name, value]) => [
      name,
      typeof value === 'string' ? value : JSON.stringify(value),
    ])
    const headers = {
      ...((body ?? archive) && { 'content-type': archive ? 'application/x-tar' : 'application/json' }),
      ...(isUpgrade && { connection: 'Upgrade', upgrade: 'tcp' }),
      ...options.headers,
    }
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>()
    const target = `${path}?${new URLSearchParams(pairs as [string, string][]).toString()}`
    const sent = request({ socketPath: this.socketPath, method, path: target, headers, signal, agent: false }, resolve)
    sent.on('error', (error) => reject(signal?.aborted ? signal.reason : this.#unreachable(error)))
    sent.on('upgrade', (response, socket, head) => {
      socket.allowHalfOpen = true
      socket.on('error', () => {}).unshift(head)
      resolve(response)
    })
    if (archive) upload(archive, sent, reject)
    else sent.end(body && JSON.stringify(body))
    const response = await promise
    const status = response.statusCode ?? 0
    if (status < 400) return response
    const reason = reasonIn(await this.read(response))
    sent.destroy()
    throw new EngineError(`Container engine: ${reason || `status ${status}`}`, status)
  }

  #unreachable(error: unknown): EngineError {
    this.#version = undefined
    const code = systemCode(error)
    const fix =
      code === 'EACCES' ? socketAccessFix(this.socketPath) : 'Start Docker or Podman, or correct container_engine'
    return new EngineError(
      `Cannot reach the container engine at ${this.socketPath} (${code ?? messageOf(error)}). ${fix}`,
    )
  }
}

/** Says how the node's user gets access to an engine's socket. Podman's belongs to root, and lies in a directory that only root may enter. */
export function socketAccessFix(socketPath: string): string {
  return socketPath.startsWith('/run/podman/') || socketPath.startsWith('/var/run/podman/')
    ? 'Move the socket and give it to the group of the node\'s user, as "Prepare the nodes" in the containers guide shows'
    : "Add the node's user to the group that owns the socket, then restart the node"
}

/** Sends a request body. Only errors of the source go to `onError`, because the request reports its own. */
function upload(source: AsyncIterable<Uint8Array>, sent: ClientRequest, onError: (error: unknown) => void): void {
  async function* watched(): AsyncGenerator<Uint8Array> {
    try {
      yield* source
    } catch (error) {
      onError(error)
      throw error
    }
  }
  sent.once('socket', ignoreWriteErrors)
  pipeline(watched(), sent).catch(() => {})
}

function reasonIn(body: string): string {
  try {
    return (JSON.parse(body) as { message?: string }).message ?? body
  } catch {
    return body.trim()
  }
}

import { createHmac, timingSafeEqual } from 'node:crypto'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { type Clock, delay } from '../../base/time.ts'
import type { NodeIdentity, Principal } from '../../base/cluster/identity.ts'
import { P2PError, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { MethodServer } from '../../gateway/index.ts'
import { type CallRequest, Cancellation } from '../../rpc/index.ts'
import type { ServiceManager } from '../../runtime/index.ts'
import { isSampledBy, parentSpanIdOf, traceIdOf } from '../server/trace.ts'
import { readProgramCall } from './program-request.ts'
import { tooManyConnections, writeFailure, writeResult } from './program-response.ts'
import { TIMEOUT_HEADER, timeoutMsOf } from './rpc-route.ts'

const SECRET_CHARACTERS = 32
/** A connection that has not shown its secret by then is closed, so that other users of the machine cannot fill the listener. */
const UNPROVEN_MS_MAX = 30_000
/** Before the node process restarts, calls in flight get this long to finish. */
const DRAIN_MS_MAX = 10_000
/** A draining node closes a connection that has been unused for this long. */
const IDLE_MS = 250

export interface ProgramCallsNeeds {
  clock: Clock
  random: Random
  log: Logger
  callAs: ServiceManager['callAs']
}

export interface ProgramCallsOptions {
  identity: Pick<NodeIdentity, 'nodeId' | 'role'>
  /** The addresses are derived from it, so that they stay valid for programs that outlive the node process. */
  key: Uint8Array
}

/** A program's connection to the address of one service. */
interface Connection {
  caller: Principal
  service: string
  /** `/SECRET` */
  prefix: Buffer
  isProven: boolean
  responses: Set<ServerResponse>
}

/** Answers `POST {url:SERVICE}/METHOD` by calling the method as the program that has this address. See docs/adr/0096-calls-from-programs.md. */
export class ProgramCalls implements MethodServer {
  readonly refusal = tooManyConnections()
  readonly #needs: ProgramCallsNeeds
  readonly #options: ProgramCallsOptions
  readonly #connections = new Map<Socket, Connection>()
  #server: Server | undefined
  #onDrained: (() => void) | undefined

  constructor(needs: ProgramCallsNeeds, options: ProgramCallsOptions) {
    this.#needs = needs
    this.#options = options
  }

  get isDraining(): boolean {
    return this.#onDrained !== undefined
  }

  secretOf(program: string, service: string): string {
    return createHmac('sha256', this.#options.key)
      .update(`${program} ${service}`)
      .digest('hex')
      .slice(0, SECRET_CHARACTERS)
  }

  serve(socket: Socket, program: string, service: string): void {
    const { nodeId, role } = this.#options.identity
    const connection: Connection = {
      caller: { kind: 'node', nodeId, role, service: program },
      service,
      prefix: Buffer.from(`/${this.secretOf(program, service)}`),
      isProven: false,
      responses: new Set(),
    }
    const limit = this.#needs.clock.after(UNPROVEN_MS_MAX, () => connection.isProven || socket.destroy())

    this.#connections.set(socket, connection)
    socket.once('close', () => {
      limit.cancel()
      this.#connections.delete(socket)
      if (this.#connections.size === 0) this.#onDrained?.()
    })

    // A server that closes idle connections fails the request that a client is just sending, and clients do not repeat a POST.
    this.#server ??= createServer({ keepAliveTimeout: 0 }, (request, response) => void this.#respond(request, response))
    this.#server.emit('connection', socket)
  }

  /** Lets the calls in flight finish, and closes the connections. New ones then wait in the shim for the next node process. */
  async drain(): Promise<void> {
    const drained = Promise.withResolvers<void>()
    this.#onDrained = drained.resolve
    if (this.#connections.size === 0) return

    for (const [socket, { responses, isProven }] of this.#connections) {
      for (const response of responses) response.shouldKeepAlive = false
      // A new connection is about to send its first request.
      if (isProven && responses.size === 0) this.#closeWhenIdle(socket, responses)
    }

    const waited = new AbortController()
    await Promise.race([drained.promise, delay(this.#needs.clock, DRAIN_MS_MAX, waited.signal)])
    waited.abort()
  }

  /** A busy client sends its next request within moments, and that response then tells it to close. */
  #closeWhenIdle(socket: Socket, responses: ReadonlySet<ServerResponse>): void {
    this.#needs.clock.after(IDLE_MS, () => responses.size === 0 && socket.end())
  }

  /** Never rejects. */
  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { random, log, callAs } = this.#needs
    const connection = this.#connections.get(request.socket)
    if (!connection) return

    const traceId = traceIdOf(request.headers, random)
    const path = pathAfterSecret(request.url ?? '', connection.prefix)
    if (path === undefined || this.isDraining) response.shouldKeepAlive = false
    if (path === undefined) return writeFailure(response, wrongAddress(), { path: '/', traceId })

    const cancellation = new Cancellation()
    connection.isProven = true
    connection.responses.add(response)
    response.once('close', () => {
      connection.responses.delete(response)
      if (!response.writableEnded) cancellation.cancel(new RpcError('P2P_RPC_CANCELLED', 'The caller has disconnected'))
    })

    const place = { path: path.replace(/\?.*/s, ''), traceId }
    try {
      const { method, params, target, kind } = await readProgramCall(request, connection.service, path)
      const call = this.#callOf(request, connection.caller, traceId, cancellation)
      const result = await callAs(method, params, call, target)
      await writeResult(response, { method, result, kind }, place)
    } catch (error) {
      if (!(error instanceof P2PError)) log.error('A call from a program failed', { trace_id: traceId, error })
      if (!request.complete) response.shouldKeepAlive = false
      writeFailure(response, error, place)
    }
  }

  /** @throws {RpcError} P2P_RPC_INVALID_REQUEST */
  #callOf({ headers }: IncomingMessage, caller: Principal, traceId: string, cancellation: Cancellation): CallRequest {
    return {
      caller,
      traceId,
      parentSpanId: parentSpanIdOf(headers),
      isSampled: isSampledBy(headers),
      deadlineMs: this.#needs.clock.nowMs() + timeoutMsOf(headers[TIMEOUT_HEADER]),
      cancellation,
    }
  }
}

function pathAfterSecret(url: string, prefix: Buffer): string | undefined {
  const shown = Buffer.from(url.slice(0, prefix.length), 'latin1')
  const isRight = shown.length === prefix.length && timingSafeEqual(shown, prefix)
  return isRight ? url.slice(prefix.length) : undefined
}

function wrongAddress(): RpcError {
  return new RpcError(
    'P2P_RPC_ACCESS_DENIED',
    'The path lacks the secret of this address. Append /METHOD to the whole value of {url:NAME}: a base URL or new URL() may drop its path',
  )
}

import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { ignoreWriteErrors } from '../../../platform/os/index.ts'
import type { OrphanGuard } from '../../processes/orphan-guard.ts'
import {
  type ParamsOf,
  readMessages,
  SHIM_VERSION,
  type ShimEvent,
  type ShimMethod,
  type ShimRequest,
  type ShimRequests,
  writeMessage,
} from '../protocol.ts'
import { HeldListeners } from './held-listeners.ts'
import { HeldPorts } from './held-ports.ts'
import { HeldRuns } from './held-runs.ts'
import { randomText } from './random-text.ts'

/** Limits for a connection that has not presented the token. Any local process can connect to an abstract socket. */
const HELLO = { bytesMax: 16 * 1_024, connectionsMax: 64 }
/** How long a node that is ready has to ask for the listeners of its predecessor. */
const CLAIM_MS = 60_000
const UNATTENDED_MS_MAX = 5 * 60_000

type Handlers = {
  [M in Exclude<ShimMethod, 'hello'>]: (
    params: ParamsOf<M>,
  ) => ReturnType<ShimRequests[M]> | Promise<ReturnType<ShimRequests[M]>>
}

/** Serves one node process at a time, and holds its runs, listeners and ports for the next one. */
export class ShimServer {
  /** Whether the last node has asked for a successor. */
  isRestartRequested = false
  /** Whether a node has started and is still connected. */
  isReady = false
  /** Called when a node has started. */
  onReady = (): void => {}
  /** Resolves when every message of the last node has been handled. */
  disconnected: Promise<unknown> = Promise.resolve()
  readonly #token = randomText()
  readonly #runs: HeldRuns
  readonly #listeners = new HeldListeners((event) => this.#send(event))
  readonly #ports = new HeldPorts()
  readonly #giveUp: (reason: string) => void
  readonly #strangers = new Set<Socket>()
  #node: Socket | undefined
  #owner: string | undefined
  #hasListed = false
  #isKeeping = true
  #unattended: NodeJS.Timeout | undefined
  #claims: NodeJS.Timeout | undefined

  /** @param giveUp called if no node will take over the runs */
  constructor(guard: OrphanGuard, giveUp: (reason: string) => void) {
    this.#runs = new HeldRuns((event) => this.#send(event), guard)
    this.#giveUp = giveUp
  }

  get hasRuns(): boolean {
    return !this.#runs.isEmpty
  }

  /** @returns the value for the node's environment */
  async listen(): Promise<string> {
    const name = `p2p-shim-${randomText()}`
    const server = createServer((socket) => this.#accept(socket))
    await once(server.listen(`\0${name}`), 'listening')
    server.on('error', () => {})
    return `${process.pid}:${name}:${this.#token}`
  }

  async stopRuns(): Promise<void> {
    this.#ports.hold([])
    await this.#runs.stop()
    this.#listeners.closeUnclaimed()
  }

  readonly #handlers: Handlers = {
    list: async () => {
      const node = this.#node
      await this.#runs.settled()
      if (node !== this.#node) throw new Error('the node has disconnected')
      return { runs: this.#runs.facts(), label: this.#runs.label }
    },
    ready: () => {
      this.isReady = true
      this.onReady()
      clearTimeout(this.#unattended)
      this.#unattended = undefined
      this.#claims = setTimeout(() => this.#listeners.closeUnclaimed(), CLAIM_MS)
    },
    keep: ({ isKeeping }) => {
      this.#isKeeping = isKeeping
    },
    restart: () => {
      this.isRestartRequested = true
    },
    spawn: (params) =>
      this.#runs.spawn(
        params,
        params.launch.ports?.map((port) => this.#ports.descriptorOf(port)),
      ),
    attach: (params) => this.#runs.attach(params),
    guard: (guarded) => this.#runs.guardContainers(guarded),
    note: ({ run, record, isStopping }) => void Object.assign(this.#runs.get(run) ?? {}, { record, isStopping }),
    send: ({ run, message }) => this.#runs.get(run)?.send(message),
    acknowledge: ({ run, stream, bytes, position }) =>
      this.#runs.get(run)?.outputs[stream]?.acknowledge(bytes, position),
    commit: ({ position }) => this.#runs.commit(position),
    release: ({ run }) => this.#runs.release(run),
    bind: ({ ports }) => this.#ports.hold(ports),
    listen: (params) => this.#listeners.listen(params),
    unlisten: ({ key }) => this.#listeners.unlisten(key),
    join: (params) => this.#listeners.join(params),
    refuse: ({ connection }) => this.#listeners.refuse(connection),
  }

  #accept(socket: Socket): void {
    // The oldest one gives way, so that idle connections cannot keep a node out.
    const [oldest] = this.#strangers.add(socket)
    if (oldest && this.#strangers.size > HELLO.connectionsMax) this.#strangers.delete(oldest.destroy())
    socket.on('error', () => {}).once('close', () => this.#strangers.delete(socket))
    readMessages(socket, (line) => {
      if (socket === this.#node) void this.#handle(socket, JSON.parse(line) as ShimRequest)
      else if (this.#greet(socket, line)) this.#strangers.delete(socket)
      else socket.destroy()
    })
    socket.on('data', () => socket !== this.#node && socket.bytesRead > HELLO.bytesMax && socket.destroy())
  }

  #greet(socket: Socket, line: string): boolean {
    if (!line.includes(this.#token)) return false
    const { id = 0, params } = JSON.parse(line) as ShimRequest & { params: ParamsOf<'hello'> }
    if (this.#node) void this.#onDisconnect(this.#node)
    if (this.hasRuns && params.owner !== this.#owner) {
      this.#giveUp('node_id, state_directory or container_engine has changed')
      return true
    }
    // A write to a node that has crashed must not discard its last messages.
    ignoreWriteErrors(socket)
    this.#node = socket
    this.#owner = params.owner
    this.#isKeeping = true
    this.disconnected = new Promise((resolve) => socket.once('close', () => resolve(this.#onDisconnect(socket))))
    writeMessage(socket, { type: 'response', id, result: { version: SHIM_VERSION } })
    return true
  }

  async #onDisconnect(socket: Socket): Promise<void> {
    if (socket !== this.#node) return
    socket.destroy()
    this.#node = undefined
    this.#hasListed = false
    this.isReady = false
    this.#listeners.dropClaims()
    clearTimeout(this.#claims)
    this.#unattended ??= setTimeout(() => {
      this.#unattended = undefined
      if (this.hasRuns) this.#giveUp(`no node has started for ${UNATTENDED_MS_MAX / 60_000} minutes`)
    }, UNATTENDED_MS_MAX)
    if (!this.#isKeeping) await this.stopRuns()
  }

  /** Never rejects. */
  async #handle(socket: Socket, { id, method, params }: ShimRequest): Promise<void> {
    try {
      const handler = this.#handlers[method as keyof Handlers] as (params: object) => unknown
      const result = await handler(params)
      if (id !== undefined) writeMessage(socket, { type: 'response', id, result })
      if (method !== 'list') return
      this.#hasListed = true
      this.#runs.replay()
    } catch (thrown) {
      const { message, code } = thrown as NodeJS.ErrnoException
      if (id !== undefined) writeMessage(socket, { type: 'response', id, error: { message, code } })
    }
  }

  #send(event: ShimEvent): boolean {
    if (!this.#node || !this.#hasListed) return false
    writeMessage(this.#node, event)
    return true
  }
}

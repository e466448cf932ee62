import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { Listeners } from '../../base/async/listeners.ts'
import type { Clock, Timer } from '../../base/time.ts'
import {
  type HeldRunFacts,
  type ParamsOf,
  readMessages,
  SHIM_VARIABLE,
  type ShimEvent,
  type ShimMethod,
  type ShimRequests,
  writeMessage,
} from './protocol.ts'
import { ShimRun } from './shim-run.ts'

const COMMIT_MS = 50
/** If the log stores nothing for this long, output is committed anyway, because programs must not wait for a failed disk. */
const STORE_MS_MAX = 10_000

export interface ShimClientNeeds {
  clock: Clock
  /** Returns the numbers of the last line that the node has logged, and of the last one that would survive a crash. */
  logPositions(): { last: number; stored: number }
  /** Called if the shim has died. */
  onLost(): void
}

/** Whether this process was started by a shim. The variable alone does not prove that, because other descendants inherit it. */
export function hasShim(): boolean {
  return process.env[SHIM_VARIABLE]?.startsWith(`${process.ppid}:`) === true
}

/** The node's connection to its shim, the parent process that holds what outlives the node process. */
export class ShimClient {
  /** Marks the containers that the shim guards. */
  label = ''
  /** A shim keeps running through upgrades, so it may be older than the node. */
  version = 0
  /** The runs that earlier node processes have left, oldest first. */
  survivors: readonly ShimRun[] = []
  readonly #needs: ShimClientNeeds
  readonly #socket: Socket
  readonly #requests = new Map<number, (response: Extract<ShimEvent, { type: 'response' }>) => void>()
  readonly #runs = new Map<string, ShimRun>()
  readonly #events = new Listeners<[ShimEvent]>()
  #count = 0
  #isKeeping = true
  /** Until then, the log's positions are unrelated to those in the shim. */
  #hasLoaded = false
  #commit: Timer | undefined
  /** The last acknowledged log position, and the last committed one with its time. */
  #acknowledged = 0
  #committed = { position: 0, atMs: 0 }

  private constructor(needs: ShimClientNeeds, socket: Socket) {
    this.#needs = needs
    this.#socket = socket
    readMessages(socket, (line) => this.#receive(JSON.parse(line) as ShimEvent))
    socket.on('error', () => {}).once('close', () => needs.onLost())
  }

  /** @param owner the settings that must not change while services are running */
  static async connect(
    needs: ShimClientNeeds,
    owner: string,
    address = process.env[SHIM_VARIABLE],
  ): Promise<ShimClient> {
    const [, name, token = ''] = address?.split(':') ?? []
    const socket = connect(`\0${name}`)
    await once(socket, 'connect')
    const client = new ShimClient(needs, socket)
    const { version } = await client.request('hello', { token, owner })
    client.version = version
    return client
  }

  /** Whether the runs will continue when this process exits. */
  get isKeeping(): boolean {
    return this.#isKeeping
  }

  setKeeping(isKeeping: boolean) {
    this.#isKeeping = isKeeping
    this.send('keep', { isKeeping })
  }

  /** Fetches {@link survivors}. Call it after the lines that the previous process stored have been committed. */
  load(): Promise<void> {
    return new Promise((resolve) => {
      // The runs must exist before the next message is read.
      this.#call('list', {}, ({ result }) => {
        const { runs, label } = result as ReturnType<ShimRequests['list']>
        this.label = label
        this.#hasLoaded = true
        this.survivors = runs.map((facts) => this.#add(facts, true))
        resolve()
      })
    })
  }

  /** Returns a run that the shim holds once it is spawned or attached. */
  createRun<Record>(record: Record): ShimRun<Record> {
    return this.#add({ run: crypto.randomUUID(), record }, false) as ShimRun<Record>
  }

  request<M extends ShimMethod>(method: M, params: ParamsOf<M>): Promise<ReturnType<ShimRequests[M]>> {
    return new Promise((resolve, reject) => {
      this.#call(method, params, ({ result, error }) => {
        if (error) reject(Object.assign(new Error(error.message), { code: error.code }))
        else resolve(result as ReturnType<ShimRequests[M]>)
      })
    })
  }

  send<M extends ShimMethod>(method: M, params: ParamsOf<M>): void {
    writeMessage(this.#socket, { method, params })
  }

  /** Calls the listener with the events that belong to no run. @returns a function that unsubscribes */
  onEvent(listener: (event: ShimEvent) => void): () => void {
    return this.#events.add(listener)
  }

  /** Commits what the log has stored. Call it last, and then exit. */
  async finish(): Promise<void> {
    if (this.#hasLoaded) await this.request('commit', { position: this.#needs.logPositions().stored })
  }

  #call(method: ShimMethod, params: object, take: (response: Extract<ShimEvent, { type: 'response' }>) => void): void {
    this.#requests.set(++this.#count, take)
    writeMessage(this.#socket, { id: this.#count, method, params })
  }

  #add(facts: HeldRunFacts, isAdopted: boolean): ShimRun {
    const { run } = facts
    const link = {
      shim: this,
      clock: this.#needs.clock,
      acknowledge: (stream: number, bytes: number) => this.#acknowledge(run, stream, bytes),
      onDeleted: () => this.#runs.delete(run),
    }
    const added = new ShimRun(link, facts, isAdopted)
    this.#runs.set(run, added)
    return added
  }

  #receive(event: ShimEvent): void {
    if (event.type === 'response') {
      this.#requests.get(event.id)?.(event)
      this.#requests.delete(event.id)
    } else if ('run' in event) this.#runs.get(event.run)?.receive(event)
    else this.#events.emit(event)
  }

  #acknowledge(run: string, stream: number, bytes: number): void {
    this.#acknowledged = this.#needs.logPositions().last
    this.send('acknowledge', { run, stream, bytes, position: this.#acknowledged })
    if (this.#commit) return
    this.#committed = { ...this.#committed, atMs: this.#needs.clock.nowMs() }
    this.#commit = this.#needs.clock.every(COMMIT_MS, () => this.#commitStored(), { coalesce: true })
  }

  #commitStored(): void {
    const nowMs = this.#needs.clock.nowMs()
    const { last, stored } = this.#needs.logPositions()
    const isStalled = stored <= this.#committed.position && nowMs - this.#committed.atMs > STORE_MS_MAX
    const position = isStalled ? last : stored
    if (position > this.#committed.position) this.#committed = { position, atMs: nowMs }
    this.send('commit', { position })
    if (position < this.#acknowledged) return
    this.#commit?.cancel()
    this.#commit = undefined
  }
}

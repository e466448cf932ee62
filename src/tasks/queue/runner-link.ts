import type { NodeId } from '../../base/cluster/identity.ts'
import { bytesInMessage } from '../../service/index.ts'
import {
  type Offer,
  type ReportAnswer,
  REPORTS_MAX,
  type RunAnswer,
  type RunOrder,
  type RunReport,
  type TaskStart,
} from '../run-messages.ts'

const MESSAGE_BYTES = 1024 ** 2

export interface RunnerLinkNeeds {
  send(order: Omit<RunOrder, 'database'>): Promise<RunAnswer>
  /** Commits a stamp that is higher than `atLeast`, and returns it. */
  newStamp(atLeast: number): Promise<number>
  stamp(): number
  /** Returns all methods that need an offer. */
  wanted(): string[]
  /** Called when a session has failed. */
  onBroken(wasOpen: boolean): void
}

/** A queue's session with the runner of one node. After any failure, a new session begins with the runner's list of its attempts. */
export class RunnerLink {
  readonly nodeId: NodeId
  readonly offers = new Map<string, Offer>()
  /** The number of attempts that take a place, by method. */
  readonly #used = new Map<string, number>()
  /** The reports that have overtaken another, by their index. */
  readonly #earlyReports = new Map<number, () => void>()
  readonly #needs: RunnerLinkNeeds
  /** `stamping` waits for its commit, and `greeting` for the runner's list. */
  #state: 'broken' | 'stamping' | 'greeting' | 'open' | 'closed' = 'broken'
  #session = 0
  #newerSession = 0
  #nextReport = 0
  #wanted: string[] = []
  #starts: { start: TaskStart; onDelivered: () => void }[] = []
  #aborts: number[] = []
  #isDue = false
  #sendingSession = 0

  constructor(needs: RunnerLinkNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.nodeId = nodeId
  }

  get isOpen(): boolean {
    return this.#state === 'open'
  }

  /** 0 while it has none. */
  get session(): number {
    return this.#session
  }

  /** Begins a session, unless it has one. */
  connect(): void {
    if (this.#state !== 'broken') return

    this.#state = 'stamping'
    const greet = (stamp: number): void => {
      if (this.#state !== 'stamping') return
      this.#state = 'greeting'
      this.#session = stamp
      this.#wanted = this.#needs.wanted()
      void this.#sendAll(true)
    }
    // If the commit fails, the whole queue closes.
    this.#needs.newStamp(this.#newerSession).then(greet, () => {})
  }

  /** Calls `take` once all earlier reports of the session have arrived. If the session ends before that, the report is refused. */
  inOrder({ session, index }: RunReport, take: () => Promise<ReportAnswer>): Promise<ReportAnswer> {
    const ahead = index - this.#nextReport
    if (session !== this.#session || ahead < 0 || ahead > REPORTS_MAX) return Promise.resolve({})

    return new Promise((resolve) => {
      this.#earlyReports.set(index, () => resolve(session === this.#session ? take() : {}))
      for (let next; (next = this.#earlyReports.get(this.#nextReport)); next())
        this.#earlyReports.delete(this.#nextReport++)
    })
  }

  /** Called once the runner's list has been applied. */
  opened(): void {
    if (this.#state === 'greeting') this.#state = 'open'
  }

  close(): void {
    this.#reset('closed')
  }

  freePlaces(method: string): number {
    return this.isOpen ? (this.offers.get(method)?.places ?? 0) - this.usedPlaces(method) : 0
  }

  usedPlaces(method: string): number {
    return this.#used.get(method) ?? 0
  }

  use(method: string, count: 1 | -1): void {
    this.#used.set(method, this.usedPlaces(method) + count)
  }

  want(method: string): void {
    this.#wanted.push(method)
    this.ping()
  }

  start(start: TaskStart, onDelivered: () => void): void {
    this.#starts.push({ start, onDelivered })
    this.ping()
  }

  abort(token: number): void {
    this.#aborts.push(token)
    this.ping()
  }

  /** Sends a message even if it is empty, which shows whether the runner still has the session. */
  ping(): void {
    if (this.#isDue || this.#session === 0) return

    this.#isDue = true
    void Promise.resolve().then(() => this.#sendAll(false))
  }

  /** Never rejects. */
  async #sendAll(isNew: boolean): Promise<void> {
    const session = this.#session
    if (session === 0 || this.#sendingSession === session) return

    this.#sendingSession = session
    for (let isFirst = isNew; this.#session === session && (isFirst || this.#isDue); isFirst = false)
      await this.#sendNext(session, isFirst)
    if (this.#sendingSession === session) this.#sendingSession = 0
  }

  async #sendNext(session: number, isNew: boolean): Promise<void> {
    let bytes = 0
    const count = this.#starts.findIndex(({ start }, index) => (bytes += bytesOf(start)) > MESSAGE_BYTES && index > 0)
    const sent = this.#starts.splice(0, count === -1 ? Infinity : count)
    this.#isDue = this.#starts.length > 0

    // An abort must not overtake its start.
    const aborts = this.#isDue ? [] : this.#aborts.splice(0)
    const starts = sent.map(({ start }) => start)
    const order = { session, isNew, stamp: this.#needs.stamp(), wanted: this.#wanted.splice(0), starts, aborts }
    const { newerSession } = await this.#needs.send(order).catch((): RunAnswer => ({ newerSession: 0 }))
    if (this.#session !== session) return

    if (newerSession === undefined) {
      for (const { onDelivered } of sent) onDelivered()
      return
    }
    const wasOpen = this.isOpen
    this.#newerSession = newerSession
    this.#reset('broken')
    this.#needs.onBroken(wasOpen)
  }

  #reset(state: 'broken' | 'closed'): void {
    this.#state = state
    this.#session = 0
    this.#isDue = false
    this.#starts = []
    this.#aborts = []
    this.offers.clear()

    for (const refuse of this.#earlyReports.values()) refuse()
    this.#earlyReports.clear()
    this.#nextReport = 0
  }
}

function bytesOf({ params, history }: TaskStart): number {
  return history.reduce((sum, { value = '' }) => sum + value.length * 2 + 500, bytesInMessage(params) + 500)
}

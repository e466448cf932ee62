import type { NodeId } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import {
  type AttemptEvent,
  type HeldAttempt,
  type Offer,
  type ReportAnswer,
  REPORTS_MAX,
  type RunOrder,
  type RunReport,
  type TaskStart,
} from '../run-messages.ts'

const MESSAGE_BYTES = 1024 ** 2
/** If the node is lost, the tasks whose end is not yet confirmed run again. */
const UNCONFIRMED_EVENTS_MAX = 512
const UNWANTED = new RpcError('P2P_RPC_CANCELLED', 'The queue no longer wants this attempt')

/** An attempt on this node. It is kept until its queue has confirmed its end. */
export interface KeptAttempt {
  readonly assignment: Omit<HeldAttempt, 'stamp'>
  isAborted: boolean
}

export interface QueueSessionNeeds {
  send(nodeId: NodeId, report: Omit<RunReport, 'database'>): Promise<ReportAnswer>
  offerOf(method: string): Offer
  /** Called when the queue has confirmed a report. */
  onConfirmed(): void
}

interface Unconfirmed {
  event: AttemptEvent
  confirm?: (isWanted: boolean) => void
}

/** The reports of one session that have no answer yet. Their events are the first of the unconfirmed ones. */
interface SentReports {
  nextIndex: number
  count: number
  events: number
  bytes: number
  /** Resolves when the answers have been handled, in order. */
  answered: Promise<void>
}

/** What a runner keeps for one store: its attempts, and their events until a queue has confirmed them. It outlasts that queue. */
export class QueueSession<Attempt extends KeptAttempt> {
  readonly attempts = new Map<number, Attempt>()
  /** The node of the queue. */
  nodeId: NodeId = ''
  /** When the queue was last heard from, on the monotonic clock. */
  heardMs = 0
  readonly #needs: QueueSessionNeeds
  /** The last offer for each method that the queue wants. */
  readonly #offers = new Map<string, Offer | undefined>()
  readonly #staleOffers = new Set<string>()
  readonly #events: Unconfirmed[] = []
  #session = 0
  #sent = nothingSent()
  #isBroken = false
  #isListed = false
  #isDue = false
  /** The latest stamp of a queue that knew all of these attempts. */
  #stamp = 0

  constructor(needs: QueueSessionNeeds) {
    this.#needs = needs
  }

  /** @returns undefined if the order is accepted, and otherwise the value for `RunAnswer.newerSession` */
  accept(nodeId: NodeId, { session, isNew, stamp, wanted }: RunOrder): number | undefined {
    if (isNew && session <= this.#session) return this.#session
    if (!isNew && (session !== this.#session || this.#isBroken || nodeId !== this.nodeId)) return 0

    if (isNew) {
      this.nodeId = nodeId
      this.#session = session
      this.#isBroken = this.#isListed = false
      this.#sent = nothingSent()
      this.#offers.clear()
      this.#flush()
    }
    if (this.#isListed || this.attempts.size === 0) this.#stamp = stamp
    for (const method of wanted) {
      this.#offers.set(method, undefined)
      this.refresh(method)
    }
    return undefined
  }

  /** Sends the offer for a method, or for all, if it has changed. */
  refresh(method?: string): void {
    for (const each of method === undefined ? this.#offers.keys() : [method])
      if (this.#offers.has(each)) this.#staleOffers.add(each)
    if (this.#staleOffers.size > 0) this.#flush()
  }

  tell(event: AttemptEvent): void {
    this.#events.push({ event })
    this.#flush()
  }

  /** Resolves when the queue has made the event durable, and rejects if it does not want the attempt. */
  save(event: AttemptEvent): Promise<void> {
    if (!this.attempts.has(event.token)) return Promise.reject(UNWANTED)

    return new Promise((resolve, reject) => {
      this.#events.push({ event, confirm: (isWanted) => (isWanted ? resolve() : reject(UNWANTED)) })
      this.#flush()
    })
  }

  /** Gives up on a queue that has not come back. */
  discard(): void {
    this.#isBroken = true
    this.attempts.clear()
    for (const { confirm } of this.#events.splice(0)) confirm?.(false)
  }

  #flush(): void {
    if (this.#isDue) return

    // The events of the same turn share a report.
    this.#isDue = true
    void Promise.resolve().then(() => {
      this.#isDue = false
      while (this.#maySend && this.#sendNext());
    })
  }

  /** Reports do not wait for each other's commits, so that a free place gets its next task meanwhile. The list of attempts goes alone. */
  get #maySend(): boolean {
    const { count, events, bytes } = this.#sent
    if (this.#isBroken || this.#session === 0) return false
    if (!this.#isListed) return count === 0
    return count < REPORTS_MAX && events < UNCONFIRMED_EVENTS_MAX && bytes < MESSAGE_BYTES
  }

  /** @returns false if there is nothing to report */
  #sendNext(): boolean {
    const sent = this.#sent
    const events: AttemptEvent[] = []
    let bytes = 0
    for (let at = sent.events; at < this.#events.length; at++) {
      const { event } = this.#events[at] as Unconfirmed
      if (events.length > 0 && bytes + bytesOf(event) > MESSAGE_BYTES) break
      events.push(event)
      bytes += bytesOf(event)
    }

    const held = this.#isListed ? undefined : [...this.attempts.values()].map((attempt) => this.#heldOf(attempt))
    const offers = this.#changedOffers()
    if (!held && offers.length + events.length === 0) return false

    const report = { session: this.#session, index: sent.nextIndex++, held, offers, events }
    const answer = this.#needs.send(this.nodeId, report).catch((): ReportAnswer => ({}))
    sent.count++
    sent.events += events.length
    sent.bytes += bytes
    sent.answered = sent.answered.then(async () => {
      const { unwanted } = await answer
      if (this.#sent !== sent || this.#isBroken) return

      sent.count--
      sent.events -= events.length
      sent.bytes -= bytes
      if (unwanted) this.#confirm(events.length, unwanted)
      else this.#isBroken = true
    })
    return true
  }

  #confirm(count: number, unwanted: readonly number[]): void {
    this.#isListed = true
    for (const { event, confirm } of this.#events.splice(0, count)) {
      if (event.end) this.attempts.delete(event.token)
      confirm?.(!unwanted.includes(event.token))
    }
    this.#needs.onConfirmed()
    this.#flush()
  }

  /** No queue may count an attempt that an earlier one has aborted. */
  #heldOf({ assignment, isAborted }: Attempt): HeldAttempt {
    return { ...assignment, runs: isAborted ? -1 : assignment.runs, stamp: this.#stamp }
  }

  #changedOffers(): Offer[] {
    const offers = [...this.#staleOffers].flatMap((method) => {
      const offer = this.#needs.offerOf(method)
      const last = this.#offers.get(method)
      this.#offers.set(method, offer)
      const isSame =
        last && last.places === offer.places && last.isPrivate === offer.isPrivate && last.isMissing === offer.isMissing
      return isSame ? [] : offer
    })
    this.#staleOffers.clear()
    return offers
  }
}

function nothingSent(): SentReports {
  return { nextIndex: 0, count: 0, events: 0, bytes: 0, answered: Promise.resolve() }
}

export function assignmentOf({ token, task, method, runs, signals, nowMs }: TaskStart): KeptAttempt['assignment'] {
  return {
    token,
    task,
    method,
    runs,
    startedMs: nowMs,
    signals,
  }
}

function bytesOf({ entry, end, progress }: AttemptEvent): number {
  const value = entry?.value ?? progress ?? (end?.type === 'succeeded' ? end.result : undefined)
  const isLarge = entry?.error !== undefined || (end !== undefined && end.type !== 'succeeded')
  return (value?.length ?? 0) * 3 + (isLarge ? 30_000 : 200)
}

import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { serviceOf } from '../../service/index.ts'
import type { ReportAnswer, RunAnswer, RunOrder, RunReport } from '../run-messages.ts'
import type { Attempts } from './attempts.ts'
import type { Submit } from './command.ts'
import { RunnerLink } from './runner-link.ts'

const HEARTBEAT_MS = 1_000
/** After a node has started, it may take this long to hear of another one. */
const DISCOVERY_MS = 15_000

/** What a queue stores about itself. */
export interface QueueRecord {
  /** Rises with each session, and every second while attempts run. */
  stamp: number
  /** The nodes that may be running its tasks. */
  runners: NodeId[]
}

export interface RunnersNeeds {
  clock: Clock
  membership: Pick<Membership, 'self' | 'members' | 'get' | 'onChange'>
  attempts: Attempts
  submit: Submit
  send(nodeId: NodeId, order: Omit<RunOrder, 'database'>): Promise<RunAnswer>
  hasReadyTasks: () => boolean
  /** Called when tasks may be able to start. */
  onPlaces: () => void
}

/** A queue's sessions with the nodes that run its services. */
export class Runners {
  readonly #needs: RunnersNeeds
  readonly #links = new Map<NodeId, RunnerLink>()
  readonly #wanted = new Set<string>()
  readonly #services = new Set<string>()
  /** The nodes that may be running tasks for the previous queue, and have not said which. */
  readonly #unheard: Set<NodeId>
  #stamp: number
  #discoveredMs = Infinity
  #heartbeat: Timer | undefined
  #unsubscribe: (() => void) | undefined

  constructor(needs: RunnersNeeds, { stamp, runners }: QueueRecord) {
    this.#needs = needs
    this.#stamp = stamp
    this.#unheard = new Set(runners)
  }

  start(): void {
    this.#discoveredMs = this.#needs.clock.nowMs() + DISCOVERY_MS
    this.#unsubscribe ??= this.#needs.membership.onChange(() => this.#review())
    this.#review()
  }

  stop(): void {
    this.#unsubscribe?.()
    this.#unsubscribe = undefined
    this.#heartbeat?.cancel()
    for (const link of this.#links.values()) link.close()
  }

  /** Until it is empty, no task may start, because it could already be running. */
  get unheard(): ReadonlySet<NodeId> {
    return this.#unheard
  }

  links(): Iterable<RunnerLink> {
    return this.#links.values()
  }

  /** Asks the nodes that run a method's service for their offers. */
  want(method: string): void {
    if (this.#wanted.has(method)) return

    this.#wanted.add(method)
    this.#services.add(serviceOf(method))
    for (const link of this.#links.values()) link.want(method)
    this.#review()
  }

  /** Returns why no node takes a method's tasks, or undefined if one does. */
  absenceOf(method: string): string | undefined {
    const [unheard] = this.#unheard
    if (unheard !== undefined) return `Waiting for node ${unheard} to say which tasks it is running`

    const offers = [...this.#links.values()].flatMap((link) => link.offers.get(method) ?? [])
    if (offers.some(({ places }) => places !== undefined)) return undefined

    const service = serviceOf(method)
    if (offers.some(({ isMissing }) => isMissing))
      return `Service ${service} has no method ${method.slice(service.length + 1)} on any node. If it was renamed, add that name to its formerNames`

    const old = this.#needs.membership.members().find((member) => lists(member, service) && !hasRunner(member))
    if (old) return `Service ${service} runs on ${old.record.nodeId}, which takes its tasks once it has been upgraded`
    return `Service ${service} is not running on any node. For details, run: p2p why ${service}`
  }

  /** Resolves once the report's events are durable. */
  async report(nodeId: NodeId, report: RunReport): Promise<ReportAnswer> {
    const link = this.#links.get(nodeId)
    return link?.inOrder(report, () => this.#take(link, report)) ?? {}
  }

  async #take(link: RunnerLink, { session, held, offers, events }: RunReport): Promise<ReportAnswer> {
    const { attempts, submit, onPlaces } = this.#needs
    for (const offer of offers) link.offers.set(offer.method, offer)
    const ids = attempts.freePlaces(events)
    if (held) ids.push(...held.map(({ task }) => task), ...attempts.all().map(({ id }) => id))

    // While a backlog refills the places at once, larger commits save more time than they cost.
    const countBefore = attempts.size
    onPlaces()
    return submit({
      ids,
      canWait: attempts.size > countBefore && !held && events.every((event) => attempts.leadsToNothing(event)),
      bytes: events.reduce((sum, { entry }) => sum + (entry?.value?.length ?? 0) + 200, 0),
      apply: (_records, nowMs): ReportAnswer => {
        if (link.session !== session) return {}

        if (held) {
          attempts.reconcile(link, held, nowMs)
          link.opened()
          this.#unheard.delete(link.nodeId)
        }
        return { unwanted: events.flatMap((event) => (attempts.apply(link, event, nowMs) ? [] : event.token)) }
      },
    })
  }

  /** Keeps the heartbeat going while anything depends on a session. An idle queue has no timer. */
  keepAlive(): void {
    const { clock, attempts, hasReadyTasks } = this.#needs
    const isNeeded = attempts.size > 0 || hasReadyTasks() || this.#unheard.size > 0
    if (this.#heartbeat || !isNeeded || !this.#unsubscribe) return

    this.#heartbeat = clock.after(HEARTBEAT_MS, () => {
      const saved = attempts.size > 0 ? this.#saveRecord(0) : Promise.resolve()
      const beat = (): void => {
        this.#heartbeat = undefined
        for (const link of this.#links.values()) link.ping()
        this.#review()
      }
      saved.then(beat, () => {})
    })
  }

  #review(): void {
    const { clock, membership, attempts, onPlaces } = this.#needs
    if (!this.#unsubscribe) return

    const self = membership.self().record.nodeId
    const busy = new Set(attempts.all().map(({ link }) => link.nodeId))
    const isNeeded = (member: Member): boolean => {
      const { nodeId, services } = member.record
      if (nodeId === self) return this.#wanted.size > 0 || busy.has(self) || this.#unheard.has(self)

      const isInvolved =
        busy.has(nodeId) || this.#unheard.has(nodeId) || services.some(({ name }) => this.#services.has(name))
      return isInvolved && isOnline(member) && hasRunner(member)
    }
    const needed = new Set(membership.members().flatMap((member) => (isNeeded(member) ? member.record.nodeId : [])))

    const countBefore = this.#links.size + this.#unheard.size
    for (const nodeId of this.#unheard)
      if (!needed.has(nodeId) && (membership.get(nodeId) || clock.nowMs() >= this.#discoveredMs))
        this.#unheard.delete(nodeId)
    for (const link of this.#links.values()) if (!needed.has(link.nodeId)) this.#drop(link)
    if (this.#links.size + this.#unheard.size < countBefore) this.#saveRecord(0).then(onPlaces, () => {})

    for (const nodeId of needed) (this.#links.get(nodeId) ?? this.#addLink(nodeId)).connect()
    this.keepAlive()
  }

  #addLink(nodeId: NodeId): RunnerLink {
    const link: RunnerLink = new RunnerLink(
      {
        send: (order) => this.#needs.send(nodeId, order),
        newStamp: (atLeast) => this.#saveRecord(atLeast),
        stamp: () => this.#stamp,
        wanted: () => [...this.#wanted],
        onBroken: (wasOpen) => (wasOpen ? link.connect() : this.keepAlive()),
      },
      nodeId,
    )
    this.#links.set(nodeId, link)
    // After a restore, the stored list may lack a node that is running tasks.
    if (this.#needs.clock.nowMs() < this.#discoveredMs) this.#unheard.add(nodeId)
    return link
  }

  #drop(link: RunnerLink): void {
    const { attempts, submit } = this.#needs
    link.close()
    this.#links.delete(link.nodeId)

    const lost = attempts.all().filter((each) => each.link === link)
    const end = {
      type: 'interrupted',
      reason: `Node ${link.nodeId} went offline while it was running the task`,
    } as const
    if (lost.length === 0) return
    submit({
      ids: lost.map(({ id }) => id),
      apply: (_records, nowMs) => lost.forEach((attempt) => attempts.end(attempt, end, nowMs)),
    }).catch(() => {})
  }

  /** A replaced primary cannot commit this, because that waits for a standby. It therefore cannot begin a session either. */
  async #saveRecord(atLeast: number): Promise<number> {
    const stamp = await this.#needs.submit({
      apply: (records) => {
        const runners = [...new Set([...this.#links.keys(), ...this.#unheard])]
        const record: QueueRecord = { stamp: records.nextSeq(Math.max(atLeast, this.#stamp)), runners }
        records.saveQueueRecord(record)
        this.#needs.attempts.saveProgress()
        return record.stamp
      },
    })
    this.#stamp = Math.max(this.#stamp, stamp)
    return stamp
  }
}

function hasRunner({ record }: Member): boolean {
  return record.features?.includes('taskRuns') ?? false
}

/** Whether an online node has a service. */
export function lists(member: Member | undefined, service: string): boolean {
  return isOnline(member) && (member?.record.services.some(({ name }) => name === service) ?? false)
}

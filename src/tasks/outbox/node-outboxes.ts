import { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ProjectScope } from '../../base/services/scope.ts'
import type { Clock } from '../../base/time.ts'
import type { EventHub, ServiceScopes } from '../../service/index.ts'
import type { NewTasks } from '../new-tasks.ts'
import type { TaskAdmission } from '../task-admission.ts'
import { NAME } from '../task-schemas.ts'
import { type ForwardNeeds, forwardRows } from './forward-rows.ts'
import { OutboxDrain } from './outbox-drain.ts'
import type { OutboxRow, OutboxTable } from './outbox-table.ts'

/** With `identity`, it announces a transaction. Without, it waits for the committed ones. */
export const OUTBOX_REQUEST = z.object({ database: NAME, identity: z.string().max(256).optional() })
export type OutboxRequest = z.infer<typeof OUTBOX_REQUEST>

/** A failure is a result, so that it does not open the circuit breaker for the node's other databases. */
export type OutboxAnswer = { isMatch: boolean } | { failure: string }

/** What a node needs for transactions. */
export interface OutboxAccess {
  /** Connects to the app's database in a server that runs on this node. */
  open(service: string, signal: AbortSignal): Promise<OutboxTable>
  events: Pick<EventHub, 'announce' | 'distribute'>
}

export interface NodeOutboxesNeeds {
  clock: Clock
  log: Logger
  scopes: Pick<ServiceScopes, 'of' | 'projects'>
  admission: TaskAdmission
  newTasks: Pick<NewTasks, 'store'>
  /** Absent where no database can run. */
  outboxes?: OutboxAccess | undefined
}

interface OpenOutbox {
  readonly drain: OutboxDrain
  readonly stopping: AbortController
  scope: ProjectScope
  isNeeded: boolean
}

/** The outboxes of the databases whose primary this node has. */
export class NodeOutboxes {
  readonly #needs: NodeOutboxesNeeds
  readonly #nodeId: NodeId
  readonly #open = new Map<string, OpenOutbox>()

  constructor(needs: NodeOutboxesNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#nodeId = nodeId
  }

  /** Drains the outboxes that the plan gives this node, and no others. */
  followPlan(): void {
    const { scopes, outboxes } = this.#needs
    if (!outboxes) return

    const planned = new Map<string, Pick<OpenOutbox, 'scope' | 'isNeeded'>>()
    for (const scope of scopes.projects().values())
      for (const { service, nodeId, isNeeded = false } of scope.outboxes ?? [])
        if (nodeId === this.#nodeId && scopes.of(service) === scope) planned.set(service, { scope, isNeeded })

    for (const [service, { scope }] of this.#open)
      if (planned.get(service)?.scope.project !== scope.project) this.#close(service)

    for (const [service, plan] of planned) {
      const open = this.#open.get(service)
      const isNews = !open || plan.isNeeded
      const { drain } = open ? Object.assign(open, plan) : this.#start(service, plan, outboxes)
      if (isNews) drain.wake()
    }
  }

  stop(): void {
    for (const service of this.#open.keys()) this.#close(service)
  }

  async serve({ database, identity }: OutboxRequest): Promise<OutboxAnswer> {
    const drain = this.#open.get(database)?.drain
    if (!drain) return { failure: `${this.#nodeId} does not have its primary` }

    try {
      if (identity !== undefined) return { isMatch: await drain.expect(identity) }

      await drain.flush()
      return { isMatch: true }
    } catch (error) {
      return { failure: messageOf(error) }
    }
  }

  #start(service: string, plan: Pick<OpenOutbox, 'scope' | 'isNeeded'>, access: OutboxAccess): OpenOutbox {
    const { clock, admission, newTasks } = this.#needs
    const stopping = new AbortController()
    const log = this.#needs.log.child(`Service.${service}`)
    const forwarding: ForwardNeeds = {
      log,
      async store(tasks) {
        // Once the database has left this node, its name no longer leads to its project's queue.
        stopping.signal.throwIfAborted()
        await newTasks.store(service, tasks, { mayExist: true, signal: stopping.signal })
      },
      deliver: (event, scope, queued) => access.events.distribute(event, scope, queued),
    }

    const forward = (table: OutboxTable, rows: readonly OutboxRow[]): Promise<void> => {
      const source = { scope: open.scope, service, nodeId: this.#nodeId, identity: table.identity }
      return forwardRows(forwarding, table, rows, { ...source, admission, nowMs: clock.wallMs() })
    }
    const connect = (): Promise<OutboxTable> => access.open(service, stopping.signal)
    const drain = new OutboxDrain({ clock, log, open: connect, planned: () => open, forward })
    const open: OpenOutbox = { ...plan, drain, stopping }
    this.#open.set(service, open)
    return open
  }

  #close(service: string): void {
    const open = this.#open.get(service)
    this.#open.delete(service)
    open?.stopping.abort()
    open?.drain.stop()
  }
}

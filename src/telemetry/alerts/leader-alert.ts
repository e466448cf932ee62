import { type ControlStore, getJson, jsonValue } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import type { StoredTarget } from '../contract/alert-targets.ts'
import type { Alert, Condition } from './alert.ts'
import { AlertMachine } from './alert-machine.ts'
import { alertMessage } from './alert-message.ts'
import { Outbox } from './outbox.ts'
import { StoredTargets, type StoredTargetsNeeds } from './stored-targets.ts'

const RULE = 'leader'
const ID = `${RULE}/none`
/** These entries belong to the node, because the cluster's store is unavailable while the alert fires. */
const STATE = 'etcd/leader-alert/state'
const TARGETS = 'etcd/leader-alert/targets'
const OUTBOX = 'etcd/leader-alert/outbox/'

export interface LeaderAlertNeeds extends StoredTargetsNeeds {
  random: Random
  log: Logger
  /** The node's own vault. */
  store: ControlStore
}

/** Why there is no leader, and the fix. */
export type LeaderOutage = Pick<Condition, 'title' | 'detail' | 'remedy'>

/** The alert for a cluster without a leader. The leader sends all other alerts, so a surviving node sends this one and its resolution. */
export class LeaderAlert {
  readonly #needs: LeaderAlertNeeds
  readonly #cluster: string
  readonly #outbox: Outbox
  readonly #targets: StoredTargets
  #machine = new AlertMachine([], 0)

  constructor(needs: LeaderAlertNeeds, { cluster }: { cluster: string }) {
    this.#needs = needs
    this.#cluster = cluster
    this.#outbox = new Outbox({ ...needs, onChange() {} }, OUTBOX)
    this.#targets = new StoredTargets(needs, TARGETS)
  }

  /** `firing` from the notification until its resolution. Undefined if this node has no notification targets. */
  get state(): 'ready' | 'firing' | undefined {
    if (this.#targets.senders.length === 0) return undefined
    return this.#machine.alerts.some(({ state }) => state === 'firing') ? 'firing' : 'ready'
  }

  /** Resumes the alert and the deliveries that a restart interrupted. */
  async start(): Promise<void> {
    const { store, clock } = this.#needs
    this.#machine = new AlertMachine((await getJson<Alert[]>(store, STATE)) ?? [], clock.wallMs())
    await this.#targets.load()
    await this.#outbox.start(this.#targets.senders)
  }

  /** Keeps a cache of the cluster's stored targets. Never rejects, because a full disk must not hold up the caller. */
  async noteTargets(targets: readonly StoredTarget[]): Promise<void> {
    try {
      if (await this.#targets.replace(targets)) await this.#outbox.setSenders(this.#targets.senders)
    } catch (error) {
      this.#needs.log.warning('Failed to store the alert targets', { reason: messageOf(error) })
    }
  }

  stop(): Promise<void> {
    return this.#outbox.stop()
  }

  /** Call this every few seconds. Never rejects. @param outage undefined if there is a leader, or if another node reports the outage */
  async evaluate(outage: LeaderOutage | undefined): Promise<void> {
    const { clock, random, log, store } = this.#needs
    const nowMs = clock.wallMs()
    const conditions: Condition[] = outage ? [{ ...outage, id: ID, cause: 'coordinator', severity: 'error' }] : []
    const { isChanged, notices } = this.#machine.step(nowMs, conditions, [], new Set([ID]))
    if (!isChanged) return
    const messages = notices.map(({ type, alert }) => {
      const delivery = Buffer.from(random.bytes(12)).toString('hex')
      return alertMessage(type, alert, { cluster: this.#cluster, delivery, nowMs })
    })
    const { steps, send } = this.#outbox.prepare(messages)
    const value = jsonValue(this.#machine.fired)
    // A full disk may be the cause of the outage, so the notifications are sent even if they cannot be stored.
    await transactSteps(store, [...steps, { operations: [{ type: 'put', key: STATE, value }] }])
      .catch((error: unknown) => log.error('Failed to store alerts', { reason: messageOf(error) }))
      .finally(send)
  }
}

import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type ControlStore, getJson, jsonValue, parseJsonValue, put } from '../../base/store/control-store.ts'
import type { Clock } from '../../base/time.ts'
import type { ReleaseReport, Upgrade } from '../contract/upgrade.ts'
import { stepUpgrade, withReport } from '../plan/step-upgrade.ts'

export const UPGRADE_KEY = 'upgrade/latest'

/** The latest upgrade, with the state of each node. */
export class UpgradeRecord {
  readonly #needs: { clock: Clock; log: Logger; store: ControlStore }
  readonly #queue = new SerialQueue()
  readonly #progressMs = new Map<NodeId, number>()
  #latest: Upgrade | undefined
  #previous: Upgrade | undefined
  #change = Promise.withResolvers<void>()

  constructor(needs: { clock: Clock; log: Logger; store: ControlStore }) {
    this.#needs = needs
  }

  async load(): Promise<void> {
    this.#latest = await getJson<Upgrade>(this.#needs.store, UPGRADE_KEY)
  }

  get latest(): Upgrade | undefined {
    return this.#latest
  }

  /** Resolves at the next change. */
  get changed(): Promise<void> {
    return this.#change.promise
  }

  /** Resolves once no change is being stored. */
  get settled(): Promise<unknown> {
    return this.#queue.settled
  }

  /** Also finds the previous upgrade, whose operation may still be ending when the next one begins. */
  find(key: string): Upgrade | undefined {
    return [this.#latest, this.#previous].find((upgrade) => upgrade?.key === key)
  }

  /** Returns when a node last reported that its download makes progress or its services recover. */
  progressMs(nodeId: NodeId): number {
    return this.#progressMs.get(nodeId) ?? -Infinity
  }

  /** Changes the record in memory only. */
  remember(upgrade: Upgrade): void {
    if (upgrade.key !== this.#latest?.key) this.#previous = this.#latest
    this.#latest = upgrade
    this.#change.resolve()
    this.#change = Promise.withResolvers()
  }

  async take(report: ReleaseReport): Promise<void> {
    const key = this.#latest?.key
    if (key === undefined) return
    if (report.upgrade?.key === key && ['fetching', 'watching'].includes(report.upgrade.state))
      this.#progressMs.set(report.nodeId, this.#needs.clock.nowMs())
    await this.change(key, (upgrade) => withReport(upgrade, report))
  }

  /** Changes an upgrade if it still runs, and ends it once no node is left to wait for. */
  change(key: string, next: (upgrade: Upgrade) => Upgrade): Promise<void> {
    const { clock, log, store } = this.#needs
    return this.#queue.run(async () => {
      const current = this.#latest
      if (current?.key !== key || current.state !== 'running') return
      const { upgrade } = stepUpgrade(next(current), clock.wallMs())
      if (JSON.stringify(upgrade) === JSON.stringify(current)) return
      await put(store, UPGRADE_KEY, jsonValue(upgrade))
      this.remember(upgrade)
      const { version, state, reason } = upgrade
      if (state === 'succeeded') log.info('Upgrade succeeded', { version })
      if (state === 'failed') log.error('Upgrade failed', { version, reason })
    })
  }
}

/** Yields the upgrade's state on every future change. */
export async function* watchUpgrades(
  store: Pick<ControlStore, 'watch'>,
  signal: AbortSignal,
): AsyncGenerator<Upgrade, void, undefined> {
  for await (const change of store.watch(UPGRADE_KEY, { signal })) {
    if (change.type === 'put') yield parseJsonValue(change.entry.value) as Upgrade
  }
}

import { stopOrder } from '../../base/async/stop-order.ts'
import type { Clock } from '../../base/time.ts'
import { parseUse } from '../../base/services/uses.ts'
import type { InstancePool } from './instance-pool.ts'

export type OrderedPool = Pick<InstancePool, 'name' | 'spec' | 'stopMsMax' | 'end'>

const CHECK_MS = 100

/** Ends the pools of one node so that clients exit before what they need. */
export class PoolOrder {
  readonly #clock: Clock
  readonly #pools: () => readonly OrderedPool[]
  readonly #ending = new Map<OrderedPool, Promise<void>>()

  constructor(clock: Clock, pools: () => readonly OrderedPool[]) {
    this.#clock = clock
    this.#pools = pools
  }

  /** Ends the pools once those of their clients that are also ending have exited. A client that stays is not waited for. */
  async end(pools: readonly OrderedPool[]): Promise<void> {
    const clientsOf = this.#order()
    await Promise.all(
      pools.map((pool) => {
        const ended =
          this.#ending.get(pool) ??
          this.#endAfter(pool, clientsOf.get(pool) ?? []).finally(() => this.#ending.delete(pool))
        this.#ending.set(pool, ended)
        return ended
      }),
    )
  }

  /** Returns the maximum time that ending all pools would take now, which is that of the slowest chain of clients. */
  stopMsMax(): number {
    const endMs = new Map<OrderedPool, number>()
    for (const [pool, clients] of this.#order()) {
      const waitMs = Math.max(0, ...clients.map((client) => (endMs.get(client) ?? 0) + CHECK_MS))
      endMs.set(pool, waitMs + pool.stopMsMax)
    }
    return Math.max(0, ...endMs.values())
  }

  async #endAfter(pool: OrderedPool, clients: readonly OrderedPool[]): Promise<void> {
    // A singleton is killed soon after it loses its lease, so it must use that time to stop cleanly.
    const mayWait = (): boolean => pool.spec.lease?.isHeld() ?? true
    // The first check is delayed too, because the removals of one plan arrive one by one.
    let isWaiting = clients.length > 0
    while (isWaiting && mayWait()) {
      await new Promise<void>((resolve) => this.#clock.after(CHECK_MS, resolve))
      isWaiting = clients.some((client) => this.#ending.has(client))
    }
    await pool.end()
  }

  /** Returns every pool, in stop order, with its clients. */
  #order(): Map<OrderedPool, OrderedPool[]> {
    const pools = this.#pools()
    const byName = new Map(pools.map((pool) => [pool.name, pool]))
    const poolOf = (name: string): OrderedPool => byName.get(name) as OrderedPool
    const order = stopOrder(new Map(pools.map((pool) => [pool.name, neededBy(pool)])))
    return new Map([...order].map(([name, clients]) => [poolOf(name), clients.map(poolOf)]))
  }
}

/** Starts pools concurrently. If a pool depends on other pools in the list, it waits until those pools are running or have failed. */
export async function startInOrder(
  pools: readonly InstancePool[],
  startPool: (pool: InstancePool) => Promise<void>,
): Promise<void> {
  const starts = new Map<InstancePool, Promise<void>>()
  // Skip dependencies that are already waiting, because a cycle would deadlock.
  const start = (pool: InstancePool, waiting: readonly InstancePool[]): Promise<void> => {
    const needed = new Set(pool.spec.manifest.dependsOn?.map(({ service }) => service))
    const others = pools.filter(
      ({ spec, name }) =>
        needed.has(spec.manifest.name ?? name) && ![pool, ...waiting].some((one) => one.name === name),
    )
    const started =
      starts.get(pool) ??
      Promise.all(others.map((other) => start(other, [pool, ...waiting]))).then(() => startPool(pool))
    starts.set(pool, started)
    return started
  }
  await Promise.all(pools.map((pool) => start(pool, [])))
}

/** Lists the services that a pool uses or depends on. */
export function neededBy({ spec }: Pick<InstancePool, 'spec'>): string[] {
  const { manifest, dependsOn = manifest.dependsOn ?? [], uses = manifest.uses ?? {} } = spec
  return [...dependsOn, ...Object.values(uses).map(parseUse)].map(({ service }) => service)
}

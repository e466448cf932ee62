/*
 * Records concurrent reads and compare-and-set writes through three coordinator processes, each with its own etcd member, while they are
 * killed, frozen and cut off. Then checks the history for linearizability, and that the check fails without fencing. Linux only.
 */
import { randomInt, shuffle } from '../../../src/base/random.ts'
import { keysOf } from '../../../src/storage/etcd/key-names.ts'
import { encode, type RangeResponse } from '../../../src/storage/etcd/wire.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { eventually } from '../../e2e/support/etcd.ts'
import { type Coordinator, type Coordinators } from './linearizability/coordinators.ts'
import { findViolation, type Recorded } from './linearizability/history.ts'

/** `revoke-lease` imitates a stalled etcd leader, which can revoke a lease that is being renewed. */
export const FAULTS = ['kill-node', 'kill-etcd', 'freeze-node', 'freeze-machine', 'partition', 'revoke-lease'] as const
export type Fault = (typeof FAULTS)[number]

const TICK_MS = 10
const IN_FLIGHT_MAX = 8
/** Writes that must be acknowledged between two faults. */
const WRITES_BETWEEN = 20

export interface RunOptions {
  seed: number
  faults: readonly Fault[]
  isFenced: boolean
  /** Share of the faults that hit a random coordinator instead of the leader. */
  randomTargetRatio?: number
}

export interface RunResult {
  violation: string | undefined
  operations: number
  writes: number
  unknownWrites: number
  /** For each fault that hit the leader, the time until another coordinator acknowledged a write. */
  failovers: { fault: Fault; ms: number }[]
}

/** Sends operations to all coordinators, whether or not they lead, and records the outcomes. */
class Clients {
  readonly histories: Map<string, Recorded[]>
  writes = 0
  /** The last acknowledged write. */
  last: { by: Coordinator; startMs: number; endMs: number } | undefined
  readonly #random: SimulatedRandom
  readonly #lastSeen = new Map<string, string>()
  readonly #pending = new Set<Promise<void>>()
  #values = 0

  constructor(seed: number, keys: readonly string[]) {
    this.#random = new SimulatedRandom(seed)
    this.histories = new Map(keys.map((key) => [key, []]))
  }

  send(to: Coordinator): void {
    if (to.inFlight >= IN_FLIGHT_MAX) return
    const done = this.#operate(to).finally(() => this.#pending.delete(done))
    this.#pending.add(done)
  }

  async settled(): Promise<void> {
    await Promise.all(this.#pending)
  }

  async #operate(to: Coordinator): Promise<void> {
    const [key, history] = [...this.histories][randomInt(this.#random, this.histories.size)] as [string, Recorded[]]
    const isWrite = this.#random.float() < 0.6
    const write = { from: this.#lastSeen.get(key) ?? '', value: `v${this.#values++}` }
    const startMs = performance.now()
    const outcome = await to.request({ key, ...(isWrite && { write }) })
    const endMs = performance.now()
    if (outcome.type === 'read') {
      history.push({ ...outcome, startMs, endMs })
      this.#lastSeen.set(key, outcome.value)
    } else if (outcome.type === 'written') {
      history.push({ type: 'write', ...write, startMs, endMs })
      this.#lastSeen.set(key, write.value)
      this.last = { by: to, startMs, endMs }
      this.writes++
    } else if (outcome.type === 'unknown' && isWrite)
      history.push({ type: 'write', ...write, startMs, endMs: Infinity })
  }
}

let runs = 0

/** Starts the coordinators, injects the faults one after the other, and stops at the first violation. */
export async function run(coordinators: Coordinators, options: RunOptions): Promise<RunResult> {
  const { all, keyspace } = coordinators
  const { seed, faults, isFenced, randomTargetRatio = 0 } = options
  const random = new SimulatedRandom(seed)
  const clients = new Clients(seed + 1, [`cached/${++runs}`, `stored/${runs}`])
  const check = (): string | undefined => [...clients.histories.values()].map(findViolation).find(Boolean)
  const progress = async (): Promise<void> => {
    const target = clients.writes + WRITES_BETWEEN
    await eventually(() => clients.writes >= target)
  }
  const failovers: RunResult['failovers'] = []
  for (const one of all) one.start(keyspace, isFenced)
  let isPaused = false
  const load = setInterval(() => isPaused || all.map((one) => clients.send(one)), TICK_MS)
  try {
    for (const fault of faults) {
      await eventually(() => isWhole(all))
      await progress()
      const leader = clients.last?.by as Coordinator
      const target = random.float() < randomTargetRatio ? (all[randomInt(random, all.length)] as Coordinator) : leader
      const beganMs = performance.now()
      const heal = await inject(coordinators, fault, target, isFenced)
      // The leader may keep or regain its role after these two faults.
      if (fault !== 'kill-etcd' && fault !== 'revoke-lease') {
        const { endMs } = await eventually(() =>
          clients.last?.by !== target && (clients.last?.endMs ?? 0) > beganMs ? clients.last : undefined,
        )
        if (target === leader) failovers.push({ fault, ms: endMs - beganMs })
      }
      await progress()
      heal()
      await progress()
      // A history is complete only while no operation is in flight.
      isPaused = true
      await clients.settled()
      if (check() !== undefined) break
      isPaused = false
    }
  } finally {
    clearInterval(load)
    for (const one of all) await one.kill()
  }
  await clients.settled()
  const history = [...clients.histories.values()].flat()
  const unknownWrites = history.filter(({ endMs }) => endMs === Infinity).length
  return { violation: check(), operations: history.length, writes: clients.writes, unknownWrites, failovers }
}

/** Returns `count` faults in random order, with each kind about equally often. */
export function faultsFrom(seed: number, count: number, kinds: readonly Fault[] = FAULTS): Fault[] {
  return shuffle(
    new SimulatedRandom(seed),
    Array.from({ length: count }, (_, i) => kinds[i % kinds.length] as Fault),
  )
}

async function isWhole(all: readonly Coordinator[]): Promise<boolean> {
  const reads = await Promise.allSettled(all.map(({ client }) => client.call('kv/range', { key: encode('any') })))
  return reads.every(({ status }) => status === 'fulfilled')
}

/** @returns a function that undoes the fault */
async function inject(
  { network, keyspace }: Coordinators,
  fault: Fault,
  target: Coordinator,
  isFenced: boolean,
): Promise<() => void> {
  const etcd = await eventually(() => target.etcdPid())
  switch (fault) {
    case 'kill-node':
      await target.kill()
      return () => target.start(keyspace, isFenced)
    case 'kill-etcd':
      process.kill(etcd, 'SIGKILL')
      return () => {}
    case 'freeze-node':
      target.signalNode('SIGSTOP')
      return () => target.signalNode('SIGCONT')
    case 'freeze-machine':
      target.signalNode('SIGSTOP')
      process.kill(etcd, 'SIGSTOP')
      return () => {
        process.kill(etcd, 'SIGCONT')
        target.signalNode('SIGCONT')
      }
    case 'partition':
      network.isolate(target.memberId)
      return () => network.isolate(undefined)
    case 'revoke-lease': {
      const { kvs } = await target.client.call<RangeResponse>('kv/range', { key: encode(keysOf(keyspace).leader) })
      // The leader may have revoked the lease itself in the meantime.
      await target.client.call('lease/revoke', { ID: kvs?.[0]?.lease }).catch(() => {})
      return () => {}
    }
  }
}

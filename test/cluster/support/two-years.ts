import assert from 'node:assert/strict'
import { randomInt } from '../../../src/base/random.ts'
import type { Machine } from './machine.ts'
import { TrustedCluster } from './trusted-cluster.ts'

const DAY_MS = 86_400_000
/** Idle time between two periods. Must be less than a month, because certificates are renewed a month before they expire. */
const PERIOD_DAYS = 28
/** Time simulated in each period, so that changes reach every node. */
const ACTIVE_MS = 6_000
/** How often the operator checks for pending approvals. */
const DECIDE_EVERY_MS = 10_000
/** Number of service instances that must keep running, whatever happens to the machines. */
const INSTANCES = 12
const SETTLED_MS_MAX = 180_000

export interface TwoYearsOptions {
  seed: number
  machines: number
  days?: number
  /** Number of machines per period that join, work for a few seconds and are removed. */
  shortLived?: number
}

/**
 * Simulates two years in the life of a cluster. Machines are stolen, sold, cloned, renamed, moved, offline for months, revoked by mistake,
 * banned and unbanned. Names and addresses are reused, and clocks are wrong by days. The coordinator moves, and is restored from a backup
 * elsewhere. At the end, exactly the legitimate machines must be members.
 * @returns the history, one line per event
 * @throws {AssertionError} with the seed and the history
 */
export async function simulateTwoYears({
  seed,
  machines,
  days = 730,
  shortLived = 0,
}: TwoYearsOptions): Promise<string[]> {
  using cluster = new TrustedCluster(seed)
  const story = new Story(cluster)
  try {
    await story.begin(machines)
    for (let day = 0; day < days; day += PERIOD_DAYS) {
      await story.livePeriod(day)
      await story.borrow(shortLived)
    }
    await story.end()
  } catch (error) {
    throw new Error(`seed ${seed}:\n${story.history.join('\n')}\n${String(error)}`, { cause: error })
  }
  return story.history
}

class Story {
  readonly history: string[] = []
  readonly #cluster: TrustedCluster
  readonly #wrongClocks = new Map<Machine, number>()
  /** Workers that were offline while the coordinator moved. They have no way to learn its new address. */
  readonly #lost = new Set<Machine>()
  #day = 0
  #backup: Uint8Array | undefined
  #joined = 0
  #clones = 0

  constructor(cluster: TrustedCluster) {
    this.#cluster = cluster
  }

  async begin(machines: number): Promise<void> {
    await this.#cluster.boot(this.#cluster.coordinator)
    await this.#join(machines - 1)
    await this.#live(ACTIVE_MS)
    await this.#cluster.deployments.deploy(INSTANCES)
    // Let the first rollout finish, or it would take the skipped weeks for unresponsive nodes.
    await this.#settle()
  }

  async livePeriod(day: number): Promise<void> {
    this.#day = day
    const { random } = this.#cluster
    for (let i = randomInt(random, 3); i >= 0; i--) {
      const events = Object.values(this.#events)
      await events[randomInt(random, events.length)]?.()
      await this.#live(randomInt(random, 8_000))
    }
    this.#cluster.clock.leap(PERIOD_DAYS * DAY_MS)
    // Nodes check the time once a minute; trigger that check now.
    for (const { identity } of this.#cluster.machines.values()) identity?.credentials.addressesChanged()
    await this.#live(ACTIVE_MS)
  }

  /** Simulates short-term rented machines, which join, work and are removed. */
  async borrow(count: number): Promise<void> {
    if (count === 0 || !this.#cluster.isOn(this.#cluster.coordinator)) return
    const before = this.#joined
    await this.#join(count)
    await this.#live(ACTIVE_MS)
    for (let number = before + 1; number <= this.#joined; number++) {
      const machine = this.#cluster.machine(`w${number}`)
      machine.belongs = false
      this.#cluster.cutPower(machine)
      await this.#cluster.revoke(machine, true)
    }
    this.#tell(`${count} machines are given back`)
  }

  /** Boots all legitimate machines with correct clocks, then checks that they converge on a view that contains no other machine. */
  async end(): Promise<void> {
    const { coordinator } = this.#cluster
    for (const machine of this.#wrongClocks.keys()) this.#setRight(machine)
    if (!this.#cluster.isOn(coordinator)) await this.#cluster.boot(coordinator)
    // An operator who boots a machine gives it the coordinator's address.
    for (const machine of this.#workers((one) => !this.#cluster.isOn(one) || this.#lost.has(one))) {
      await this.#cluster.boot(machine)
    }
    await this.#settle()
  }

  async #settle(): Promise<void> {
    const { clock } = this.#cluster
    const deadlineMs = clock.nowMs() + SETTLED_MS_MAX
    while (this.#difference() !== undefined && clock.nowMs() < deadlineMs) await this.#live(5_000)
    assert.equal(this.#difference(), undefined)
  }

  readonly #events = {
    join: () => this.#join(1 + randomInt(this.#cluster.random, 3)),
    steal: async () => {
      const machine = this.#pick()
      if (!machine) return
      this.#tell(`${machine.nodeId} is stolen, and goes on running`)
      machine.belongs = false
      await this.#cluster.revoke(machine)
    },
    sell: async () => {
      const machine = this.#pick()
      if (!machine) return
      this.#tell(`${machine.nodeId} is sold`)
      machine.belongs = false
      this.#cluster.cutPower(machine)
      await this.#cluster.revoke(machine, true)
    },
    clone: async () => {
      const machine = this.#pick()
      if (!machine) return
      const copy = await this.#cluster.clone(machine, `${machine.nodeId}-copy-${++this.#clones}`)
      this.#tell(`${machine.nodeId} is cloned with its disk, and the copy started as ${copy.name}`)
      await this.#cluster.boot(copy)
    },
    comeBack: async () => {
      const strangers = [...this.#cluster.machines.values()].filter(({ belongs }) => !belongs)
      const machine = strangers[randomInt(this.#cluster.random, strangers.length)]
      if (!machine) return
      this.#tell(`somebody starts ${machine.name}, which does not belong any more`)
      await this.#cluster.boot(machine)
    },
    sleep: async () => {
      const machine = this.#pick()
      if (!machine) return
      this.#tell(`${machine.nodeId} is switched off`)
      this.#cluster.cutPower(machine)
    },
    wake: async () => {
      for (const machine of this.#workers((one) => !this.#cluster.isOn(one)).slice(0, 2)) {
        this.#tell(`${machine.nodeId} is switched on`)
        await this.#cluster.boot(machine)
      }
    },
    move: async () => {
      const machine = this.#pick()
      if (!machine) return
      this.#tell(`${machine.nodeId} gets another address`)
      this.#cluster.move(machine)
    },
    takeAddress: async () => {
      const machine = this.#pick()
      const other = this.#pick()
      if (!machine || !other || machine === other) return
      this.#tell(`${machine.nodeId} gets another address, and ${other.nodeId} the one it had`)
      const { address } = machine
      this.#cluster.move(machine)
      this.#cluster.move(other, address)
    },
    rename: async () => {
      const machine = this.#pick()
      if (!machine || !this.#cluster.authority) return
      const name = `w${++this.#joined}`
      this.#tell(`${machine.nodeId} is called ${name} from now on`)
      await this.#cluster.rename(machine, name)
    },
    sameName: async () => {
      const machine = this.#pick()
      const { authority } = this.#cluster
      // Anyone with a new token can take the name of a revoked node.
      if (!machine || !authority || authority.ca.holder(machine.nodeId)?.revoked_at_ms !== undefined) return
      const twin = this.#cluster.add(machine.nodeId, `${machine.nodeId}-twin-${++this.#clones}`)
      this.#tell(`another machine is set up as ${machine.nodeId}, with a token: ${twin.name}`)
      twin.belongs = false
      twin.token = await this.#cluster.createToken()
      await this.#cluster.boot(twin)
    },
    moveCoordinator: async () => {
      this.#tell('the coordinator gets another address')
      const { address } = this.#cluster.coordinator
      this.#moveCoordinator()
      const machine = this.#pick()
      if (!machine || randomInt(this.#cluster.random, 2) === 0) return
      this.#tell(`${machine.nodeId} gets the address that the coordinator had`)
      this.#cluster.move(machine, address)
    },
    mistake: async () => {
      const machine = this.#pick()
      if (!machine) return
      this.#tell(`${machine.nodeId} is revoked by mistake`)
      await this.#cluster.revoke(machine)
    },
    ban: async () => {
      const machine = this.#pick()
      if (!machine) return
      this.#tell(`${machine.nodeId} is banned, and unbanned soon after`)
      await this.#cluster.authority?.enrolment.banNode(machine.nodeId)
      await this.#live(20_000)
      await this.#cluster.authority?.enrolment.unbanNode(machine.nodeId)
    },
    clock: async () => {
      const machine = this.#pick()
      if (!machine || this.#wrongClocks.has(machine)) return
      const days = randomInt(this.#cluster.random, 11) - 5
      this.#tell(`the clock of ${machine.nodeId} is ${days} days off`)
      this.#wrongClocks.set(machine, days * DAY_MS)
      this.#cluster.network.nodeOf(machine.nodeId).host.jumpWall(days * DAY_MS)
    },
    setClocks: async () => {
      for (const machine of this.#wrongClocks.keys()) this.#setRight(machine)
    },
    backUp: async () => {
      this.#tell('the coordinator is backed up')
      this.#backup = await this.#cluster.coordinator.backUp()
    },
    restore: async () => {
      if (!this.#backup) return
      const { coordinator, random } = this.#cluster
      // Revocations and re-approvals just before the restore are not in any backup.
      for (const event of [this.#events.steal, this.#events.mistake]) {
        if (randomInt(random, 2) === 0) await event()
        await this.#live(5_000)
      }
      this.#tell('the coordinator is lost, and restored from its backup on another machine')
      this.#moveCoordinator()
      this.#cluster.cutPower(coordinator)
      coordinator.restore(this.#backup)
      await this.#cluster.boot(coordinator)
      // The backup lacks the later revocations, but the workers have them.
      await this.#live(20_000)
    },
  }

  async #join(count: number): Promise<void> {
    const token = await this.#cluster.createToken(count)
    for (let i = 0; i < count; i++) {
      const machine = this.#cluster.add(`w${++this.#joined}`)
      machine.token = token
      await this.#cluster.boot(machine)
    }
    this.#tell(`${count} machines join`)
  }

  async #live(ms: number): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= DECIDE_EVERY_MS) {
      await this.#cluster.clock.run(Math.min(leftMs, DECIDE_EVERY_MS))
      await this.#cluster.decide()
    }
  }

  #moveCoordinator(): void {
    const { coordinator } = this.#cluster
    const isOut = ({ nodeId }: Machine): boolean => coordinator.gossip?.get(nodeId)?.status !== 'alive'
    for (const machine of this.#workers(isOut)) this.#lost.add(machine)
    this.#cluster.move(coordinator)
  }

  #setRight(machine: Machine): void {
    this.#cluster.network.nodeOf(machine.nodeId).host.jumpWall(-(this.#wrongClocks.get(machine) ?? 0))
    this.#wrongClocks.delete(machine)
    this.#tell(`the clock of ${machine.nodeId} is right again`)
  }

  #workers(fits: (machine: Machine) => boolean): Machine[] {
    return [...this.#cluster.machines.values()].filter(
      (machine) => machine.belongs && machine !== this.#cluster.coordinator && fits(machine),
    )
  }

  /** Returns a random legitimate worker that is running. */
  #pick(): Machine | undefined {
    const workers = this.#workers((machine) => this.#cluster.isOn(machine))
    // Keep the cluster large enough for the simulation to be meaningful.
    return workers.length < 5 ? undefined : workers[randomInt(this.#cluster.random, workers.length)]
  }

  /** Describes how the cluster differs from the expected state, if it does. */
  #difference(): string | undefined {
    const machines = [...this.#cluster.machines.values()]
    // Include the address, because a clone has the same node ID.
    const wanted = machines
      .flatMap(({ nodeId, belongs, address }) => (belongs ? [`${nodeId} at ${address}`] : []))
      .sort()
    for (const { nodeId, belongs, gossip } of machines) {
      if (!belongs) continue
      const alive = gossip
        ?.members()
        .flatMap(({ record, status }) => (status === 'alive' ? [`${record.nodeId} at ${record.addresses[0]}`] : []))
      if (String(alive?.sort()) === String(wanted)) continue
      const missing = wanted.filter((one) => !alive?.includes(one))
      const strangers = alive?.filter((one) => !wanted.includes(one)) ?? []
      return `${nodeId} ${gossip ? 'sees' : 'is out; it would see'} not ${missing.join()}, but ${strangers.join() || 'no stranger'}`
    }
    if (this.#cluster.deployments.isChanging) return 'a rollout has not ended'
    const running = this.#cluster.deployments.running()
    const instances = [...running].filter(([name]) => this.#cluster.machine(name).belongs)
    const count = instances.reduce((sum, [, instancesHere]) => sum + instancesHere, 0)
    return count === INSTANCES ? undefined : `${count} instances run instead of ${INSTANCES}: ${instances.join(' ')}`
  }

  #tell(what: string): void {
    this.history.push(`day ${this.#day}: ${what}`)
  }
}

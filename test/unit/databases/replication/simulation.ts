/* Two leaders with their own, often wrong, views drive four nodes through messages that are late, repeated or lost. */
import assert from 'node:assert/strict'
import type { ReplicaReport, Replication } from '../../../../src/databases/contract/replication.ts'
import { type CopyFacts, followers, streamingStandbys } from '../../../../src/databases/plan/copy-facts.ts'
import { copyNodes } from '../../../../src/databases/plan/replicated-plan.ts'
import { beginReplication, stepReplication } from '../../../../src/databases/plan/step-replication.ts'
import { SimulatedRandom } from '../../../../src/testing/simulated-random.ts'
import { pick } from '../../../support/generated-projects.ts'
import { type LogByte, SimulatedCopy, type Trap, type World } from './simulated-copy.ts'
import { SimulatedRedis } from './simulated-redis.ts'

const NODES = ['a', 'b', 'c', 'd']
const CLIENTS = 4
const FAULTY_STEPS = 6_000
const CALM_STEPS_MAX = 12_000

interface Leader {
  replication: Replication
  reports: Map<string, ReplicaReport | undefined>
}

export class Simulation implements World {
  readonly trap: Trap | undefined
  /** What has happened, so that a test can check that the seeds reach it. */
  readonly events = new Set<string>()
  nowMs = 0
  readonly #random: SimulatedRandom
  readonly #nodes: SimulatedCopy[]
  /** For each former primary, the log that its successor had when it won. */
  readonly #successors = new Map<string, readonly LogByte[]>()
  /** A node would catch an error that is thrown while it acts. */
  #violation: string | undefined
  #shuttingDown: string | undefined
  #stored = beginReplication('a', true, 0)
  #planNumber = 1
  readonly #leaders = [0, 1].map((): Leader => ({ replication: this.#stored, reports: new Map() }))
  readonly #late: (() => void)[] = []
  /** `FROM TO`, where either may be `leader`. */
  readonly #cuts = new Set<string>()
  readonly #emptied = new Set<string>()
  /** The last confirmed commit, and the length of the log that ends with it. A log that has it also has all earlier ones. */
  #confirmed = { commit: 0, length: 1 }
  /** A standby may then hold more of an unfinished record than the next timeline has in all. */
  readonly #hasLongRecords: boolean
  #wasProtected = false
  #suspected: string | undefined
  /** Keeps a standby on the former timeline. */
  #lastingCut: string | undefined
  #drained: string | undefined
  #ids = 0

  constructor(seed: number, engine: 'PostgreSQL' | 'Redis', trap?: Trap) {
    this.#nodes = NODES.map((nodeId) => new (engine === 'Redis' ? SimulatedRedis : SimulatedCopy)(nodeId, this))
    this.trap = trap
    this.#random = new SimulatedRandom(seed)
    this.#hasLongRecords = this.#chance(0.3)
  }

  nextId(): number {
    return ++this.#ids
  }

  nodeOf(nodeId: string): SimulatedCopy {
    return this.#nodes[NODES.indexOf(nodeId)] as SimulatedCopy
  }

  reaches(from: string, to: string): boolean {
    return !this.#cuts.has(`${from} ${to}`) && this.#lastingCut !== `${from} ${to}`
  }

  givesUpData(copy: SimulatedCopy, how: 'reused' | 'redundant'): void {
    this.events.add(`a former primary's data was ${how}`)
    if (how === 'reused') this.#checkKept(copy, 'is overwritten')
  }

  /** @throws if a confirmed commit is lost, or the database does not become whole after the faults */
  async run(): Promise<void> {
    const faultRate = pick(this.#random, [0.005, 0.02, 0.05])
    const emptiesDisks = this.#chance(0.4)
    for (let step = 0; step < FAULTY_STEPS; step++) {
      if (this.#chance(faultRate)) this.#fault(emptiesDisks)
      if (this.#step(true)) await Promise.resolve()
    }
    this.#heal()
    this.#lastingCut = undefined
    for (let step = 0; step < CALM_STEPS_MAX; step++) {
      if (this.#step(false)) await Promise.resolve()
      if (step % 100 === 99 && this.#isWhole()) return void this.events.add('whole again')
    }
    // Only a user may decide to go on without the primary's disk, if no standby can be proven complete.
    const { nodeId } = this.#stored.primary
    const primary = this.nodeOf(nodeId)
    assert.ok(!primary.replica.admitsApps() || this.#hasConfirmed(primary), `${nodeId} lacks a confirmed commit`)
    const isUnproven =
      !this.#stored.isProtected || followers(this.#stored).some((standby) => this.#isEmpty(standby.nodeId))
    assert.ok(
      this.#isEmpty(nodeId) && isUnproven,
      `stuck: ${JSON.stringify([this.#stored, this.#nodes.map(({ replica }) => replica.report())])}`,
    )
    this.events.add('waits for a user')
  }

  #isEmpty(nodeId: string): boolean {
    return this.#emptied.has(nodeId) && this.nodeOf(nodeId).replica.report()?.state === 'missing'
  }

  #isWhole(): boolean {
    const replication = this.#stored
    const streaming = streamingStandbys(replication, { report: (nodeId) => this.nodeOf(nodeId).replica.report() })
    const isComplete = copyNodes(replication).every((nodeId) => this.#hasConfirmed(this.nodeOf(nodeId)))
    return (
      replication.isProtected &&
      streaming.length === 2 &&
      isComplete &&
      this.nodeOf(replication.primary.nodeId).replica.admitsApps()
    )
  }

  #hasConfirmed({ disk }: SimulatedCopy): boolean {
    return disk?.log[this.#confirmed.length - 1]?.commit === this.#confirmed.commit
  }

  #chance(share: number): boolean {
    return this.#random.float() < share
  }

  /** @returns whether a node has acted, whose promises then need a turn */
  #step(isFaulty: boolean): boolean {
    if (this.#violation !== undefined) assert.fail(this.#violation)
    this.nowMs += 20
    const node = pick(this.#random, this.#nodes)
    const leader = this.#leaders[Number(isFaulty && this.#chance(0.2))] as Leader
    const roll = this.#random.float()
    if (roll < 0.1) this.#lead(leader, isFaulty)
    else if (roll < 0.12) this.#late.splice(Math.floor(this.#random.float() * this.#late.length), 1)[0]?.()
    else if (!node.isOn) return false
    else if (roll < 0.3) this.#exchange(leader, node, isFaulty)
    else if (roll < 0.7) node.act(this.#nodes)
    else if (roll < 0.95) node.replicate(pick(this.#random, [1, 4, isFaulty ? 30 : 300]))
    else if (isFaulty && (node.server?.waiting.size ?? 0) < CLIENTS) this.#write(node)
    for (const each of this.#nodes) each.enforceRoutes()
    for (const each of this.#nodes) this.#confirm(each)
    return roll >= 0.3 && roll < 0.7
  }

  #exchange(leader: Leader, node: SimulatedCopy, isFaulty: boolean): void {
    const { nodeId } = node
    const replication = this.#stored
    const isMember =
      replication.phase === 'adopting' ? replication.primary.nodeId === nodeId : copyNodes(replication).includes(nodeId)
    const plan = { number: this.#planNumber, replication: isMember ? replication : undefined }
    const found = this.#misreported(node.replica.report())
    const report = found && { ...found, isShuttingDown: nodeId === this.#shuttingDown }
    const messages = [
      () => node.isOn && this.reaches('leader', nodeId) && plan.number > node.plan.number && (node.plan = plan),
      () => this.reaches(nodeId, 'leader') && leader.reports.set(nodeId, report),
    ]
    for (const deliver of messages) {
      if (!isFaulty || this.#chance(0.8)) deliver()
      if (isFaulty && this.#chance(0.06)) this.#late.push(deliver)
    }
  }

  #misreported(report: ReplicaReport | undefined): ReplicaReport | undefined {
    if (
      this.trap === 'an emptied standby takes part' &&
      report?.state === 'missing' &&
      this.#stored.phase === 'electing'
    )
      return this.#emptyVote()
    if (this.trap === 'a switchover does not wait for the winner' && report?.state === 'stopped')
      return { ...report, position: undefined }
    if (this.trap === 'the former primary is overwritten without a comparison' && report?.state === 'primary')
      return { ...report, isLossless: true }
    return report
  }

  #emptyVote(): ReplicaReport {
    return { revision: this.#stored.revision, state: 'waiting', position: { timeline: 0, offset: 0 } }
  }

  #lead(leader: Leader, isFaulty: boolean): void {
    const { replication, reports } = leader
    const isLost = (nodeId: string): boolean =>
      nodeId === this.#suspected || !this.nodeOf(nodeId).isOn || !this.reaches(nodeId, 'leader')
    const silent = this.trap === 'a silent standby is left out' ? this.#emptyVote() : undefined
    // Safety must not depend on any time limit, so each may be reached at any moment.
    const elapsedMs = isFaulty ? pick(this.#random, [0, 0, 0, 20_000, 40_000, 3_600_000]) : 0
    const facts: CopyFacts = {
      wallMs: isFaulty && this.#chance(0.1) ? 0 : this.nowMs,
      generation: 1,
      revisionMs: elapsedMs * Number(this.#chance(0.1)),
      report: (nodeId) => (isLost(nodeId) ? silent : reports.get(nodeId)),
      isLost,
      downForMs: (nodeId) => (isLost(nodeId) || reports.get(nodeId)?.state === 'down' ? elapsedMs : 0),
      positionOnNode: () => 0,
      shouldYield: (nodeId) => nodeId === this.#drained,
      shouldLeave: (nodeId) => nodeId === this.#drained,
      backedUpMs: () => this.nowMs - 2_000,
      spareNode: () =>
        NODES.find((nodeId) => !copyNodes(replication).includes(nodeId) && !isLost(nodeId) && nodeId !== this.#drained),
    }
    let next = stepReplication(replication, facts)
    if (
      next !== replication &&
      (replication === this.#stored || this.trap === 'a former leader can store its decisions')
    ) {
      if (this.trap === 'no standby has to catch up first' && this.#wasProtected) next = { ...next, isProtected: true }
      this.#note(replication, next)
      if (next.lastChange !== replication.lastChange)
        this.#lastingCut =
          isFaulty && this.#chance(0.4) ? `${next.primary.nodeId} ${next.standbys[0]?.nodeId}` : undefined
      this.#stored = next
      this.#planNumber++
      this.#wasProtected ||= next.isProtected
    } else if (next !== replication) this.events.add('a former leader was refused')
    if (leader === this.#leaders[0] || this.#chance(0.3)) leader.replication = this.#stored
  }

  #note(before: Replication, next: Replication): void {
    if (next.lastChange !== before.lastChange) this.#notePromotion(before, next)
    else if (before.phase === 'electing' && next.phase === 'serving') this.events.add('an election was given up')
    if (next.standbys.length < before.standbys.length) this.events.add('a standby was replaced')
    if (next.standbys.some(({ state }) => state === 'detached')) this.events.add('a standby was detached')
    if (next.standbys.some(({ discardsData }) => discardsData)) this.events.add('a standby fell behind')
  }

  #notePromotion({ primary }: Replication, next: Replication): void {
    const former = this.nodeOf(primary.nodeId)
    const kind = next.lastChange?.kind ?? ''
    this.events.add(kind)
    // A winner whose disk has just been emptied has no data to compare.
    const log = this.nodeOf(next.primary.nodeId).disk?.log
    if (log && !this.#emptied.has(next.primary.nodeId)) this.#successors.set(former.nodeId, [...log])
    else this.#successors.delete(former.nodeId)
    if (kind === 'switchover' && former instanceof SimulatedRedis && !this.#emptied.has(former.nodeId))
      this.#checkKept(former, 'has switched over')
  }

  /** Checks that the next primary had every write of the former one, confirmed or not. */
  #checkKept({ nodeId, disk }: SimulatedCopy, event: string): void {
    const last = disk?.log.findLast(({ commit, record }) => commit && !record)
    if (last && this.#successors.get(nodeId)?.includes(last) === false)
      this.#violation = `${nodeId} ${event}, but the winner lacks its last write`
  }

  /** A client may still have a connection to any server that has been the primary. */
  #write(node: SimulatedCopy): void {
    const { disk, server, mark } = node
    if (!this.#wasProtected || !server || disk?.isStandby !== false || mark?.identity !== String(disk.identity)) return
    if (node instanceof SimulatedRedis) return node.write(this.nextId())
    const { timeline = 0 } = disk.log.at(-1) ?? {}
    const commit = this.nextId()
    disk.log.push(
      ...Array.from(
        { length: pick(this.#random, [0, 0, 1, 2, 5]) + (this.#hasLongRecords && timeline === 1 ? 300 : 0) },
        () => ({ timeline }),
      ),
      {
        timeline,
        commit,
      },
    )
    server.waiting.set(disk.log.length, commit)
  }

  #confirm(node: SimulatedCopy): void {
    const { server } = node
    for (const [length, commit] of server?.waiting ?? []) {
      if (
        server?.isSynchronous &&
        !this.#nodes.some(({ stream }) => stream?.server === server && stream.acknowledged >= length)
      )
        return
      assert.ok(this.#hasConfirmed(node), `${node.nodeId} confirms a commit, but lacks an earlier one`)
      server?.waiting.delete(length)
      // Redis confirms a write with the record that follows it.
      this.#confirmed = { commit, length: length - Number(node instanceof SimulatedRedis) }
    }
  }

  #fault(emptiesDisks: boolean): void {
    const anyNode = (): string => pick(this.#random, [...NODES, this.#stored.primary.nodeId])
    const node = this.nodeOf(anyNode())
    const { nodeId } = node
    const powerOff = (): void => {
      node.stopServer()
      node.crashProcess()
    }
    const empty = (): void => {
      if (!emptiesDisks || this.#chance(0.7)) return
      node.stopServer()
      node.disk = undefined
      this.#emptied.add(nodeId)
      if (this.#chance(0.5)) return
      powerOff()
      Object.assign(node, { mark: undefined, plan: { number: 0, replication: undefined } })
      // A reinstalled node has new connections.
      this.#late.length = 0
    }
    const faults = [
      () => (powerOff(), (node.isOn = false)),
      () => node.crashProcess(),
      () => node.stopServer(),
      () => this.#cuts.add(`${nodeId} ${anyNode()}`),
      () => this.#cuts.add(`${this.#stored.primary.nodeId} ${nodeId}`),
      () => this.#cuts.add(`${nodeId} leader`).add(`leader ${nodeId}`),
      () => this.#cuts.add(pick(this.#random, [`${nodeId} leader`, `leader ${nodeId}`])),
      () => (this.#suspected = this.#stored.primary.nodeId),
      () => (this.#drained = nodeId),
      () => (this.#shuttingDown = nodeId),
      () => (this.#shuttingDown = this.#stored.primary.nodeId),
      () =>
        !this.trap &&
        node.disk &&
        (node.disk.oldest = node.disk.log.findLastIndex(({ commit }) => commit !== undefined)),
      empty,
      () => (node.isOn = true),
      () => this.#heal(),
      () => this.#heal(),
    ]
    pick<() => unknown>(this.#random, faults)()
  }

  #heal(): void {
    this.#cuts.clear()
    this.#suspected = this.#drained = this.#shuttingDown = undefined
    for (const node of this.#nodes) node.isOn = true
  }
}

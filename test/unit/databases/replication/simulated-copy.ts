/* A node with the real Replica, and a model of PostgreSQL. Each effect waits for its turn, so a crash can come between any two. */
import { type ReplicaServer, standbyName } from '../../../../src/databases/engines/replication.ts'
import { Replica, type ReplicaFiles } from '../../../../src/databases/agent/replica.ts'
import type { ReplicaMark } from '../../../../src/databases/contract/replica-mark.ts'
import { replicaDuty } from '../../../../src/databases/agent/node-replicas.ts'
import type { Replication } from '../../../../src/databases/contract/replication.ts'

/** The mistakes that other implementations have made. */
export const TRAPS = [
  'a standby is not detached',
  'a position is read before the replay has ended',
  'timelines are not compared',
  'an emptied standby takes part',
  'a silent standby is left out',
  'the winner is promoted without synchronous commits',
  'the winner keeps no log for the other standby',
  'the old primary keeps its data',
  'a removed standby may still confirm',
  'no standby has to catch up first',
  'a former leader can store its decisions',
] as const

export const REDIS_TRAPS = [
  'only offsets are compared',
  'a restarted standby forgets its offset',
  'the former primary is overwritten without a comparison',
  'a switchover does not wait for the winner',
  'writes continue after the end of the log has been read',
] as const

export type Trap = (typeof TRAPS | typeof REDIS_TRAPS)[number]

/** One byte of a log. A record ends with the byte that has `commit`. */
export interface LogByte {
  timeline: number
  commit?: number
  /** What the node has stored in the data of Redis. */
  record?: { history: number; offset: number }
}

export interface World {
  trap: Trap | undefined
  nowMs: number
  nextId(): number
  nodeOf(nodeId: string): SimulatedCopy
  reaches(from: string, to: string): boolean
  /** Called when a former primary's data is about to be overwritten, or may be deleted. */
  givesUpData(copy: SimulatedCopy, how: 'reused' | 'redundant'): void
}

export interface Server {
  id: number
  isSynchronous: boolean
  replayed: number
  /** Commits whose clients are waiting, by the length of the log that has them. */
  waiting: Map<number, number>
}

export class SimulatedCopy {
  readonly nodeId: string
  isOn = true
  plan: { number: number; replication: Replication | undefined } = { number: 0, replication: undefined }
  mark: ReplicaMark | undefined
  disk: { identity: number; log: LogByte[]; isStandby: boolean; oldest: number } | undefined
  server: Server | undefined
  stream: { from: SimulatedCopy; server: Server; ticket: number; acknowledged: number } | undefined
  replica: Replica
  protected readonly world: World
  #next: (() => void) | undefined
  #work: object | undefined
  #duty: string | undefined
  #mayRun = false
  #crashes = 0

  constructor(nodeId: string, world: World) {
    this.nodeId = nodeId
    this.world = world
    this.replica = this.#newReplica()
  }

  /** The server outlives the node's process. */
  crashProcess(): void {
    this.#crashes++
    this.#next = this.#work = this.#duty = this.stream = undefined
    this.replica = this.#newReplica()
  }

  stopServer(): void {
    this.server = this.stream = undefined
  }

  /** Lets the node do one thing. */
  act(all: readonly SimulatedCopy[]): void {
    if (!this.plan.replication) return this.stopServer()
    const next = this.#next
    this.#next = undefined
    if (this.#work) return next?.()
    const work = (this.#work = {})
    void this.#pass(all)
      .catch(() => (this.#duty = undefined))
      .then(() => this.#work === work && (this.#work = undefined))
  }

  /** Does what the tunnels do when a route changes. */
  enforceRoutes(): void {
    if (!this.stream) return
    const { from, server, ticket } = this.stream
    const { trap } = this.world
    const isDetached =
      this.replica.upstream()?.ticket !== ticket &&
      (trap !== 'a standby is not detached' || this.replica.upstream() !== undefined)
    const isLockedOut = !from.replica.hasTicket(this.nodeId, ticket) && trap !== 'a removed standby may still confirm'
    if (isDetached || isLockedOut || from.server !== server) this.stream = undefined
  }

  /** Lets a standby replay, connect, or receive some bytes. */
  replicate(bytes: number): void {
    const { disk, server, stream } = this
    if (!disk?.isStandby || !server) return
    if (server.replayed < completeLength(disk.log))
      server.replayed = Math.min(server.replayed + 4 * bytes, completeLength(disk.log))
    if (stream) {
      if (this.world.reaches(stream.from.nodeId, this.nodeId))
        disk.log.push(...(stream.from.disk?.log.slice(disk.log.length, disk.log.length + bytes) ?? []))
      if (this.world.reaches(this.nodeId, stream.from.nodeId)) stream.acknowledged = disk.log.length
      return
    }
    const source = this.source()
    const length = completeLength(disk.log)
    const other = source?.from.disk
    if (
      !source ||
      other?.identity !== disk.identity ||
      other.log[length - 1] !== disk.log[length - 1] ||
      length < other.oldest
    )
      return
    disk.log.length = length
    this.stream = { ...source, acknowledged: 0 }
  }

  protected source(): { from: SimulatedCopy; server: Server; ticket: number } | undefined {
    const route = this.replica.upstream()
    if (!route || !this.world.reaches(this.nodeId, route.nodeId) || !this.world.reaches(route.nodeId, this.nodeId))
      return undefined
    const from = this.world.nodeOf(route.nodeId)
    return from.server && from.replica.admitsStandby(this.nodeId, route.ticket)
      ? { from, server: from.server, ticket: route.ticket }
      : undefined
  }

  async #pass(all: readonly SimulatedCopy[]): Promise<void> {
    const duty = `${replicaDuty(this.plan, this.nodeId)} ${this.replica.report()?.state === 'missing'}`
    if (duty !== this.#duty) {
      this.#duty = duty
      this.#mayRun = await this.replica.prepare(this.files())
    } else if (this.server) await this.replica.observe(this.connection(this.server, all))
    else if (this.#mayRun) {
      const id = this.world.nextId()
      this.disk ??= { identity: id, log: [{ timeline: 1, commit: 0 }], isStandby: false, oldest: 0 }
      this.start({ id, isSynchronous: true, replayed: 1, waiting: new Map() })
    }
  }

  protected start(server: Server): void {
    this.server = server
  }

  /** The promises of a crashed process may still settle, but they get no further turn. */
  protected turns(): <T>(effect: () => T) => Promise<T> {
    const crashes = this.#crashes
    return async (effect) => {
      await new Promise<void>((resolve) => crashes === this.#crashes && (this.#next = resolve))
      return effect()
    }
  }

  #newReplica(): Replica {
    const inTurn = this.turns()
    return new Replica({
      nodeId: this.nodeId,
      nowMs: () => this.world.nowMs,
      replication: () => this.plan.replication,
      mark: () => this.mark,
      saveMark: (mark) =>
        inTurn(() => {
          const isReused =
            this.mark?.state === 'complete' && mark.state === 'complete' && this.mark.dataId !== mark.dataId
          if (isReused && this.plan.replication?.phase !== 'adopting') this.world.givesUpData(this, 'reused')
          if (mark.redundant?.at(-1) !== this.mark?.redundant?.at(-1)) this.world.givesUpData(this, 'redundant')
          this.mark = mark
        }),
      runId: () => this.server?.id.toString(),
    })
  }

  protected files(): ReplicaFiles {
    const inTurn = this.turns()
    const keepsData = this.world.trap === 'the old primary keeps its data'
    return {
      drain: () => inTurn(() => {}),
      endLog: async () => undefined,
      stop: () => inTurn(() => this.stopServer()),
      exist: async () => this.disk !== undefined,
      setAside: () =>
        inTurn(() => {
          if (!keepsData) this.disk = undefined
          return { key: String(this.world.nextId()), setAsideMs: this.world.nowMs }
        }),
      clone: async () => {
        if (keepsData && this.disk?.isStandby === false) return void (this.disk.isStandby = true)
        for (const share of [0.5, 1])
          await inTurn(() => {
            const { identity = 0, log } = this.source()?.from.disk ?? {}
            if (!log) throw new Error('no primary')
            this.disk = { identity, log: log.slice(0, Math.ceil(share * log.length)), isStandby: true, oldest: 0 }
          })
      },
      demote: ({ timeline, offset }) =>
        inTurn(
          () =>
            this.disk?.log.at(-1)?.timeline === timeline &&
            this.disk.log.length <= offset &&
            (this.disk.isStandby = true),
        ),
    }
  }

  protected connection(server: Server, all: readonly SimulatedCopy[]): ReplicaServer {
    const inTurn = this.turns()
    const { trap } = this.world
    const ask = <T>(question: (disk: NonNullable<SimulatedCopy['disk']>) => T): Promise<T> =>
      inTurn(() => {
        if (this.server !== server || !this.disk) throw new Error('connection lost')
        return question(this.disk)
      })
    const isStreaming = (): boolean =>
      this.stream !== undefined && (trap !== 'a standby is not detached' || this.replica.upstream() !== undefined)
    return {
      inspect: () =>
        ask(({ identity, isStandby, log }) => ({
          identity: String(identity),
          isPrimary: !isStandby,
          isStreaming: isStreaming(),
          isSynchronous:
            server.isSynchronous ||
            (trap === 'the winner is promoted without synchronous commits' && log.at(-1)?.timeline !== 1),
          offset: log.length,
          standbys: all.flatMap(({ nodeId, stream }) =>
            stream?.server === server
              ? { name: standbyName(nodeId), offset: stream.acknowledged, lagBytes: 0, lagMs: 0 }
              : [],
          ),
        })),
      finalPosition: () =>
        ask(({ log }) => {
          const timeline = trap === 'timelines are not compared' ? 1 : (log[server.replayed - 1]?.timeline ?? 0)
          if (server.replayed === completeLength(log))
            return isStreaming() ? undefined : { timeline, offset: log.length, replayed: server.replayed }
          return trap === 'a position is read before the replay has ended'
            ? { timeline, offset: server.replayed }
            : undefined
        }),
      promote: () =>
        ask((disk) => {
          disk.log.length = completeLength(disk.log)
          if (trap === 'the winner keeps no log for the other standby') disk.oldest = disk.log.length
          if (trap === 'the winner is promoted without synchronous commits') server.isSynchronous = false
          disk.log.push({ timeline: (disk.log.at(-1)?.timeline ?? 0) + 1, commit: 0 })
          disk.isStandby = false
          this.stream = undefined
        }),
      setSynchronous: (isOn) => ask(() => void (server.isSynchronous = isOn)),
      oldestOffset: async () => (trap ? 0 : (this.disk?.oldest ?? 0)),
      keepLogFor: async () => {},
      restart: async () => this.stopServer(),
    }
  }
}

function completeLength(log: readonly LogByte[]): number {
  return log.findLastIndex(({ commit }) => commit !== undefined) + 1
}

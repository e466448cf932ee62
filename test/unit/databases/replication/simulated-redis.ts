/*
 * A model of Redis. Its offsets start again with each run, it waits for no standby, and a standby with other data is overwritten. The
 * simulation counts a write as confirmed once a standby has it together with the node's next record of the history.
 */
import { type ReplicaServer, standbyName } from '../../../../src/databases/engines/replication.ts'
import type { ReplicaFiles } from '../../../../src/databases/agent/replica.ts'
import { type LogByte, type Server, SimulatedCopy } from './simulated-copy.ts'

export class SimulatedRedis extends SimulatedCopy {
  /** The length of the log minus the replication offset. */
  #base = 0
  #hasSynchronised = false
  /** The data that a full resynchronisation is transferring. */
  #transfer: { log: LogByte[]; base: number; leftBytes: number } | undefined
  #isPaused = false
  #hasClients = false

  write(commit: number): void {
    this.#hasClients ||= this.replica.admitsApps()
    if (this.#hasClients && !this.#isPaused) this.disk?.log.push({ timeline: 1, commit })
  }

  override replicate(bytes: number): void {
    const { disk, server, stream } = this
    if (!disk?.isStandby || !server) return
    if (!stream) return this.#connect(disk.log)
    if (!this.world.reaches(stream.from.nodeId, this.nodeId)) return
    const transfer = this.#transfer
    if (transfer) {
      if ((transfer.leftBytes -= bytes) > 0) return
      disk.log = transfer.log
      this.#base = transfer.base
      this.#hasSynchronised = true
      this.#transfer = undefined
    }
    disk.log.push(...(stream.from.disk?.log.slice(disk.log.length, disk.log.length + bytes) ?? []))
    if (this.world.reaches(this.nodeId, stream.from.nodeId)) stream.acknowledged = disk.log.length
  }

  #connect(own: readonly LogByte[]): void {
    const source = this.source()
    if (!source?.from.disk) return
    const { log } = source.from.disk
    const base = (source.from as SimulatedRedis).#base
    const canContinue = this.#hasSynchronised && base === this.#base && log[own.length - 1] === own.at(-1)
    this.#transfer = canContinue ? undefined : { log: [...log], base, leftBytes: 20 }
    this.stream = { ...source, acknowledged: 0 }
  }

  /** Every copy starts as a standby. */
  protected override start(server: Server): void {
    super.start(server)
    if (this.disk) this.disk.isStandby = true
    this.#base = this.disk?.log.length ?? 0
    this.#hasSynchronised = this.#isPaused = this.#hasClients = false
  }

  protected override files(): ReplicaFiles {
    const inTurn = this.turns()
    const { trap } = this.world
    return {
      ...super.files(),
      endLog: () =>
        inTurn(() => {
          this.#isPaused = trap !== 'writes continue after the end of the log has been read'
          return this.server && this.disk ? this.disk.log.length - this.#base : undefined
        }),
      demote: async () => trap === 'the former primary is overwritten without a comparison',
    }
  }

  protected override connection(server: Server, all: readonly SimulatedCopy[]): ReplicaServer {
    const inTurn = this.turns()
    const { trap } = this.world
    const ask = <T>(question: (disk: NonNullable<SimulatedCopy['disk']>) => T): Promise<T> =>
      inTurn(() => {
        if (this.server !== server || !this.disk) throw new Error('connection lost')
        return question(this.disk)
      })
    return {
      ...super.connection(server, all),
      inspect: () =>
        ask(({ identity, isStandby, log }) => ({
          identity: String(identity),
          isPrimary: !isStandby,
          isStreaming: this.stream !== undefined,
          isSynchronous: server.isSynchronous,
          isAsynchronous: true,
          offset: log.length - this.#base,
          standbys: all.flatMap(({ nodeId, stream }) =>
            stream?.server === server && stream.acknowledged > 0
              ? { name: standbyName(nodeId), offset: stream.acknowledged - this.#base, lagBytes: 0, lagMs: 0 }
              : [],
          ),
        })),
      finalPosition: () =>
        ask(({ log }) => {
          if (this.stream) return undefined
          const live = log.length - this.#base
          if (trap === 'only offsets are compared') return { timeline: 1, offset: live }
          const { history = 0, offset = 0 } = log.findLast(({ record }) => record)?.record ?? {}
          const isLive = this.#hasSynchronised || trap === 'a restarted standby forgets its offset'
          return { history, timeline: 1, offset: isLive ? live : offset }
        }),
      promote: () =>
        ask((disk) => {
          disk.isStandby = false
          this.stream = undefined
        }),
      recordHistory: (history, isNew) =>
        ask(({ log }) => {
          if (isNew) this.#isPaused = false
          const hasWrites = log.at(-1)?.record === undefined && log.length > 1
          if (!isNew && (!hasWrites || this.#isPaused)) return
          const commit = this.world.nextId()
          log.push({ timeline: 1, commit, record: { history, offset: log.length - this.#base } })
          const last = log.at(-2)
          if (!isNew && last?.commit) server.waiting.set(log.length, last.commit)
        }),
      oldestOffset: async () => 0,
    }
  }
}

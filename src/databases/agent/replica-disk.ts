import { formatBytes } from '../../base/binary/bytes.ts'
import { cloneBytes } from '../../base/services/databases.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import type { ServiceData, StoredDirectory } from '../../data/index.ts'
import type { ReplicaReport } from '../contract/replication.ts'
import type { RedundantData } from '../contract/replica-mark.ts'
import type { ReplicaNeeds } from './replica.ts'

const REDUNDANT_KEPT_MS = 7 * DAY_MS
const MEASURE_MS_MAX = 3_000

export interface ReplicaDiskNeeds extends Pick<ReplicaNeeds, 'replication' | 'mark'> {
  clock: Clock
  log: Logger
  data: ServiceData
}

/**
 * Looks after the disk of a database's copy. It deletes a former primary's set-aside data only if that is *expendable*: all its confirmed
 * commits are on two other copies and in a backup.
 */
export class ReplicaDisk {
  readonly #service: string
  readonly #needs: ReplicaDiskNeeds
  /** The sizes of set-aside data, which does not change, by key. */
  #sizes = new Map<string, number>()
  #freeBytes: number | undefined

  constructor(service: string, needs: ReplicaDiskNeeds) {
    this.#service = service
    this.#needs = needs
  }

  /** The figures are rounded, because each change of a report costs the leader a pass. */
  report(dataBytes = 0): ReplicaReport['disk'] {
    if (this.#freeBytes === undefined) return undefined
    const expendableBytes = [...this.#sizes.values()].reduce((sum, bytes) => sum + bytes, 0)
    return { freeBytes: rounded(this.#freeBytes), dataBytes: rounded(dataBytes), expendableBytes }
  }

  /** Measures the disk, and deletes expired data if this copy works. Never rejects. */
  async refresh(isWorking: boolean): Promise<void> {
    const { data, clock, log } = this.#needs
    try {
      const sizes = new Map<string, number>()
      for (const unused of await this.#expendable()) {
        if (isWorking && (this.expiresMs(unused) ?? Infinity) <= clock.wallMs())
          await this.#delete(unused, 'it has expired')
        else sizes.set(unused.key, this.#sizes.get(unused.key) ?? (await this.#sizeOf(unused)))
      }
      this.#sizes = sizes
    } catch (error) {
      log.debug('Failed to check the set-aside data', { service: this.#service, reason: messageOf(error) })
    }
    this.#freeBytes = await data.freeBytes(this.#service).catch(() => undefined)
  }

  /** Data inside the data directory never expires, because a running server could redirect its deletion with a symbolic link. */
  expiresMs(unused: StoredDirectory): number | undefined {
    const record = unused.isInside ? undefined : this.#recordOf(unused)
    return record && record.setAsideMs + REDUNDANT_KEPT_MS
  }

  /** Empties the data directory, and keeps its contents. */
  async setAside(): Promise<Omit<RedundantData, 'dataId'> | undefined> {
    const { data, clock, log } = this.#needs
    const service = this.#service
    const earlier = await this.#setAside()
    await (await data.beginImport(service)).clear()
    log.warning(`Set the data aside to clone the primary. See: p2p data ${service}`, { service })
    const added = (await this.#setAside()).find(({ key }) => earlier.every((each) => each.key !== key))
    return added && { key: added.key, setAsideMs: clock.wallMs() }
  }

  /**
   * Deletes expendable data, oldest first, until a clone fits. The server must be stopped.
   * @throws if it still does not fit. It would then fill the disk at every attempt, and stop the node's other services
   */
  async makeRoom(dataBytes: number): Promise<void> {
    const service = this.#service
    const neededBytes = cloneBytes(dataBytes)
    const freeBytes = (): Promise<number> => this.#needs.data.freeBytes(service)
    for (const unused of await this.#expendable())
      if ((await freeBytes()) < neededBytes) await this.#delete(unused, 'a clone needs its room')
    const leftBytes = await freeBytes()
    if (leftBytes < neededBytes)
      throw new Error(
        `the clone needs ${formatBytes(neededBytes)}, but ${formatBytes(leftBytes)} are free. Free up disk space, such as the earlier data that p2p data ${service} lists`,
      )
  }

  async #setAside(): Promise<StoredDirectory[]> {
    return (await this.#needs.data.listUnused(this.#service)).filter(({ kind }) => kind === 'replaced')
  }

  async #expendable(): Promise<StoredDirectory[]> {
    if (!this.#needs.mark()?.redundant?.length) return []
    const directories = (await this.#setAside()).filter((unused) => this.#recordOf(unused))
    return directories.sort((a, b) => (this.#recordOf(a)?.dataId ?? 0) - (this.#recordOf(b)?.dataId ?? 0))
  }

  /** Returns the record of set-aside data only if it is expendable. */
  #recordOf({ key, kind }: StoredDirectory): RedundantData | undefined {
    const { from = Infinity, to = 0 } = this.#needs.replication()?.losslessPeriod ?? {}
    const record = kind === 'replaced' ? this.#needs.mark()?.redundant?.find((each) => each.key === key) : undefined
    return record && from <= record.dataId && record.dataId <= to ? record : undefined
  }

  async #sizeOf(unused: StoredDirectory): Promise<number> {
    return (await this.#needs.data.measureUnused(unused, AbortSignal.timeout(MEASURE_MS_MAX))).sizeBytes ?? 0
  }

  async #delete(unused: StoredDirectory, reason: string): Promise<void> {
    await this.#needs.data.deleteUnused(unused)
    this.#needs.log.info(`Deleted a former primary's data, because ${reason}`, {
      service: this.#service,
      path: unused.path,
    })
  }
}

/** Keeps three significant digits. */
function rounded(bytes: number): number {
  return Number(bytes.toPrecision(3))
}

import { backoffMs } from '../../base/async/backoff.ts'
import type { Component } from '../../base/component.ts'
import { messageOf } from '../../base/errors.ts'
import { delay } from '../../base/time.ts'
import { createEtcdClient, type EtcdClient } from './client.ts'
import { startEtcd, untilReady } from './etcd-process.ts'
import { isFull, reclaimSpace } from './health.ts'
import { memberFlags, noteStarted } from './member-directory.ts'
import type { EtcdNeeds } from './needs.ts'
import { findEtcd } from './program.ts'
import { untilFrozen } from './watchdog.ts'
import type { StatusResponse } from './wire.ts'

const RESTART = { minMs: 250, maxMs: 10_000 }
/** A process that has run for this long no longer counts as crashing. */
const STABLE_MS = 10_000
const CHECK_MS = 2_000
/** Defragmenting blocks the member, so a database that stays full is not defragmented at every check. */
const RECLAIM_MS = 60_000

export interface EtcdMemberOptions {
  /** A directory that `prepareMember` has filled. */
  directory: string
  /** The `etcd_path` key. The program is looked up at each start, so installing it needs no restart of the node. */
  etcdPath?: string | undefined
  /** Maximum size of the database. Defaults to etcd's 2 GiB. */
  quotaBytes?: number
  /** Whether the member is being removed from the etcd cluster, which makes the process exit. */
  isLeaving?: () => boolean
}

/** Runs a coordinator's etcd process, and restarts it when it exits or freezes. `start` does not wait for etcd and never fails. */
export class EtcdMember implements Component {
  readonly name = 'etcd'
  readonly client: EtcdClient
  /** Version of the program that was last started. */
  version: string | undefined
  /** Why the member is not running, with the fix. */
  problem: string | undefined
  readonly #needs: EtcdNeeds
  readonly #options: EtcdMemberOptions
  readonly #stopped = new AbortController()
  #running: Promise<void> | undefined
  #reclaimedMs = -Infinity

  constructor(needs: EtcdNeeds, options: EtcdMemberOptions) {
    this.#needs = needs
    this.#options = options
    this.client = createEtcdClient(needs, { directory: options.directory })
  }

  async start(_signal?: AbortSignal): Promise<void> {
    this.#running = this.#supervise(this.#stopped.signal)
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    // etcd waits for open client connections before it exits.
    this.client.close()
    await this.#running
  }

  /** Waits until the member has a quorum. @throws {StorageError} P2P_CLUSTER_ETCD_UNAVAILABLE after 30 s */
  async ready(signal: AbortSignal): Promise<void> {
    await untilReady(this.#needs, this.client, AbortSignal.any([signal, this.#stopped.signal]), () => this.problem)
    this.problem = undefined
    await noteStarted(this.#needs.files, this.#options.directory)
  }

  async #supervise(signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#needs
    let failures = 0
    while (!signal.aborted) {
      const startedMs = clock.nowMs()
      const problem = await this.#runOnce(signal).catch(messageOf)
      if (signal.aborted) return
      failures = clock.nowMs() - startedMs > STABLE_MS ? 1 : failures + 1
      if (problem !== this.problem && !this.#options.isLeaving?.())
        log.error('etcd is not running; will restart it', { reason: problem })
      this.problem = problem
      await delay(clock, backoffMs(RESTART, failures), signal).catch(() => {})
    }
  }

  /** Runs etcd until it exits, it freezes or the signal aborts. @returns why it no longer runs */
  async #runOnce(signal: AbortSignal): Promise<string> {
    const { directory, etcdPath, quotaBytes } = this.#options
    const program = await findEtcd(etcdPath)
    const flags = await memberFlags(this.#needs.files, directory, program.version)
    if (quotaBytes !== undefined) flags.push(`--quota-backend-bytes=${quotaBytes}`)
    signal.throwIfAborted()
    const etcd = await startEtcd(this.#needs, program, directory, flags)
    this.version = program.version
    this.#needs.log.debug('etcd started', { version: program.version })
    const gone = new AbortController()
    void etcd.exited.then(() => gone.abort())
    const running = AbortSignal.any([signal, gone.signal])
    const supervision = this.#superviseLoop(running)
    // Requests that wait for a busy member can occupy all connections of the shared client.
    const watchdog = createEtcdClient(this.#needs, { directory })
    const frozen = await untilFrozen(this.#needs.clock, watchdog, running)
    watchdog.close()
    await Promise.all([etcd.stop(), supervision])
    return frozen ?? etcd.exited
  }

  /** Checks the member regularly until the signal aborts. Never rejects. */
  async #superviseLoop(signal: AbortSignal): Promise<void> {
    const { clock, files, log } = this.#needs
    const startedMs = clock.nowMs()
    while (!signal.aborted) {
      try {
        await delay(clock, CHECK_MS, signal)
        // A member without a quorum does not respond after a start, but the reason for its last exit no longer applies.
        if (clock.nowMs() - startedMs > STABLE_MS) this.problem = undefined
        await noteStarted(files, this.#options.directory)
        const status = await this.client.call<StatusResponse>('maintenance/status', {}, { isLocal: true, signal })
        this.problem = undefined
        if (isFull(status)) await this.#reclaim(status, signal)
      } catch (error) {
        if (!signal.aborted) log.debug('Failed to check etcd', { reason: messageOf(error) })
      }
    }
  }

  async #reclaim(status: StatusResponse, signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#needs
    if (clock.nowMs() - this.#reclaimedMs < RECLAIM_MS) return
    this.#reclaimedMs = clock.nowMs()
    log.warning('etcd database is full; compacting and defragmenting it', { bytes: Number(status.dbSize) })
    await reclaimSpace(this.client, status, signal).catch((error: unknown) => {
      if (!signal.aborted) log.error('Failed to free space in etcd', { reason: messageOf(error) })
    })
  }
}

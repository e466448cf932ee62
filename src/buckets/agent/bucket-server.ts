import type { NodeId } from '../../base/cluster/identity.ts'
import { messageOf } from '../../base/errors.ts'
import { BUCKET_NAME } from '../../base/services/buckets.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { type Clock, DAY_MS, delay, HOUR_MS, MINUTE_MS } from '../../base/time.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import { type BucketCopy, type BucketLayout, type BucketReport, copyOn } from '../contract/layout.ts'
import { adminTokenOf } from './bucket-spec.ts'
import { BlockFetcher, IndexSender } from './catch-up.ts'
import type { StoreDisk } from './durability/store-disk.ts'
import { GarageAdmin, type GarageCluster } from './garage-admin.ts'
import { hasLayout, identityOf, startAlone, updateLayout } from './garage-layout.ts'
import { MissingObjects } from './missing-objects.ts'
import { setUpBucket } from './set-up-bucket.ts'

const POLL_MS = { busy: 500, failed: 2_000, settled: 5_000 }
/** A layout reaches the connected servers at once, and the others only after up to ten seconds. */
const CONNECT_WAIT_MS = 2_000
/** A single failure is usual while another server starts or dies. */
const FAILURES_REPORTED = 3
const UNFINISHED_UPLOAD_MS_MAX = DAY_MS
const FREE_BYTES_MIN = 8 * 2 ** 20

export interface BucketServerNeeds {
  nodeId: NodeId
  clock: Clock
  disk: Pick<StoreDisk, 'syncAll' | 'follow' | 'stop'>
  /** Returns undefined if the server runs alone. */
  layout(): BucketLayout | undefined
  isOnline(nodeId: NodeId): boolean
  /** Returns the address at which the server reaches the copy at a position of the layout. */
  peerAddress(position: number): Promise<string | undefined>
  freeBytes(): Promise<number>
  onChange(): void
}

/** Looks after one run of Garage: sets it up, keeps it connected to the other copies, and finds out whether it may answer requests. */
export class BucketServer {
  readonly #needs: BucketServerNeeds
  readonly #spec: ServiceSpec
  readonly #stopping = new AbortController()
  readonly #admin: GarageAdmin
  readonly #index: IndexSender
  readonly #blocks: BlockFetcher
  readonly #missing: MissingObjects
  readonly #connecting = new Set<string>()
  #facts: Omit<BucketReport, 'duty' | 'isStarting' | 'sentTo'> = { isServing: false, hasBlocks: false }
  #waking = new AbortController()
  /** The circumstances in which nothing was left to do. While they last, only the health is polled, which is cheap. */
  #settledIn: string | undefined
  #connectionAttempts = 0
  #usageDueMs = 0
  #cleanupDueMs = 0

  /** It runs until {@link stop} is called. */
  constructor(needs: BucketServerNeeds, spec: ServiceSpec, adminPort: number) {
    this.#needs = needs
    this.#spec = spec
    this.#admin = new GarageAdmin(adminPort, adminTokenOf(spec), this.#stopping.signal)
    this.#index = new IndexSender(this.#admin)
    this.#blocks = new BlockFetcher(this.#admin, needs.clock)
    this.#missing = new MissingObjects(this.#admin, needs.clock)
    void this.#run()
  }

  report(): Omit<BucketReport, 'duty' | 'isStarting'> {
    return { ...this.#facts, sentTo: this.#index.sentTo }
  }

  /** Call this when the layout or the state of its nodes has changed. */
  wake(): void {
    this.#waking.abort()
  }

  stop(): void {
    this.#stopping.abort()
    this.#needs.disk.stop()
    this.wake()
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    let failures = 0
    while (!this.#stopping.signal.aborted) {
      this.#waking = new AbortController()
      let waitMs = POLL_MS.failed
      try {
        waitMs = (await this.#step()) ? POLL_MS.settled : POLL_MS.busy
        failures = 0
        this.#update({ failure: undefined })
      } catch (error) {
        if (++failures >= FAILURES_REPORTED) this.#update({ failure: cutReason(messageOf(error)) })
      }
      await delay(this.#needs.clock, waitMs, this.#waking.signal).catch(() => {})
    }
  }

  /** @returns whether nothing is left to do */
  async #step(): Promise<boolean> {
    if (!this.#needs.disk.follow()) await this.#needs.disk.syncAll()
    if (this.#facts.serverId === undefined) await this.#syncAndUpdate(await identityOf(this.#admin))

    const layout = this.#needs.layout()
    if (!layout && !this.#facts.isServing) {
      await startAlone(this.#admin)
      await this.#beginServing()
    }
    const isSettled = !layout || (await this.#follow(layout))

    if (!this.#facts.isServing) return isSettled

    await this.#maintain()
    await this.#findMissing(layout)
    return isSettled
  }

  async #beginServing(): Promise<void> {
    await setUpBucket(this.#admin, this.#spec, this.#needs.layout() === undefined)
    // The deploy that has added this copy ends once it serves, and names what it could not get.
    if (this.#facts.hasBlocks) await this.#findMissing(this.#needs.layout())
    await this.#syncAndUpdate({ isServing: true })
  }

  async #follow(layout: BucketLayout): Promise<boolean> {
    const own = copyOn(layout, this.#needs.nodeId)
    // With another ID, the server has lost its data, and the leader decides what follows.
    if (!own || layout.phase === 'starting' || own.serverId !== this.#facts.serverId) return true

    const health = await this.#admin.health().catch(() => 'unavailable')
    if (health === 'unavailable') this.#update({ isServing: false })

    const online = layout.copies.filter(({ nodeId }) => this.#needs.isOnline(nodeId))
    const circumstances = [layout.revision, health, this.#connectionAttempts, online.map(({ nodeId }) => nodeId)].join()
    if (circumstances === this.#settledIn) return true
    this.#settledIn = undefined

    const cluster = await this.#connect(layout, online)
    const peers = online.filter((copy) => copy !== own && isUp(cluster, copy))
    if (peers.length > 0) {
      const first = online.find((copy) => copy.isComplete && isUp(cluster, copy))
      if (first === own) await updateLayout(this.#admin, cluster, layout)
      if (health === 'unavailable') return false
      if (own.isComplete && layout.phase === 'joined' && !this.#facts.isServing) await this.#beginServing()
    }

    const isSettled = await this.#catchUp(layout, own, cluster, peers)
    if (isSettled) this.#settledIn = circumstances
    return isSettled
  }

  /** Garage would try again only after a minute, and never learns the address of a tunnel by itself. */
  async #connect(layout: BucketLayout, online: readonly BucketCopy[]): Promise<GarageCluster> {
    const cluster = await this.#admin.cluster()
    const attempts: Promise<void>[] = []
    for (const copy of online) {
      const { serverId } = copy
      if (serverId !== undefined && !isUp(cluster, copy) && !this.#connecting.has(serverId))
        attempts.push(this.#connectTo(serverId, layout.copies.indexOf(copy)))
    }
    if (attempts.length === 0) return cluster

    await Promise.race([Promise.all(attempts), delay(this.#needs.clock, CONNECT_WAIT_MS)])
    return this.#admin.cluster()
  }

  /** The tunnel holds the attempt until the other server runs. Never rejects, because the next step sees the outcome. */
  async #connectTo(serverId: string, position: number): Promise<void> {
    this.#connecting.add(serverId)
    const address = await this.#needs.peerAddress(position).catch(() => undefined)
    const isConnected = address !== undefined && (await this.#admin.connect(serverId, address).catch(() => false))
    if (!isConnected) await delay(this.#needs.clock, POLL_MS.failed)

    this.#connecting.delete(serverId)
    this.#connectionAttempts++
    this.wake()
  }

  /** @param peers the other copies that are connected */
  async #catchUp(
    layout: BucketLayout,
    own: BucketCopy,
    cluster: GarageCluster,
    peers: readonly BucketCopy[],
  ): Promise<boolean> {
    const isApplied = hasLayout(cluster, layout)
    const receivers = isApplied ? serverIdsOf(peers) : []
    if (!own.isComplete) this.#index.skip(receivers)
    const isSent = await this.#index.step(receivers)

    if (peers.length === 0) return true
    if (!isApplied || cluster.nodes.some(({ draining }) => draining)) return false
    if (own.receives !== 'blocks' || this.#facts.hasBlocks) return isSent

    const sources = serverIdsOf(peers.filter(({ isComplete }) => isComplete))
    if (sources.length > 0 && (await this.#blocks.step(sources))) await this.#syncAndUpdate({ hasBlocks: true })
    return false
  }

  /** Measures the bucket, and deletes abandoned multipart uploads, which its quota does not count. */
  async #maintain(): Promise<void> {
    const nowMs = this.#needs.clock.nowMs()
    if (nowMs < this.#usageDueMs) return

    const bucket = await this.#admin.bucket(BUCKET_NAME)
    if (!bucket) throw new Error(`its store has no bucket ${BUCKET_NAME}`)
    const isDiskFull = (await this.#needs.freeBytes()) < FREE_BYTES_MIN
    this.#update({ usage: { objects: bucket.objects, sizeBytes: bucket.bytes, isDiskFull } })
    this.#usageDueMs = nowMs + MINUTE_MS

    if (nowMs < this.#cleanupDueMs || bucket.unfinishedUploads <= 0) return
    this.#cleanupDueMs = nowMs + HOUR_MS
    const body = { bucketId: bucket.id, olderThanSecs: UNFINISHED_UPLOAD_MS_MAX / 1_000 }
    await this.#admin.call('CleanupIncompleteUploads', { body })
  }

  /** A copy that is offline may have what the others lack, so the last finding then stays. */
  async #findMissing(layout: BucketLayout | undefined): Promise<void> {
    const { nodeId } = this.#needs
    const others = layout?.copies.filter((copy) => copy.isComplete && copy.nodeId !== nodeId) ?? []
    if (!others.every((copy) => this.#needs.isOnline(copy.nodeId))) return

    this.#update({ missing: await this.#missing.find(serverIdsOf(others)) })
  }

  /** The leader acts on these facts, so they must still hold after a power cut. */
  async #syncAndUpdate(facts: Partial<BucketReport>): Promise<void> {
    await this.#needs.disk.syncAll()
    this.#update(facts)
  }

  #update(facts: Partial<BucketReport>): void {
    this.#facts = { ...this.#facts, ...facts }
    this.#needs.onChange()
  }
}

function isUp(cluster: GarageCluster, { serverId }: BucketCopy): boolean {
  return cluster.nodes.some((node) => node.id === serverId && node.isUp)
}

function serverIdsOf(copies: readonly BucketCopy[]): string[] {
  return copies.flatMap(({ serverId }) => serverId ?? [])
}

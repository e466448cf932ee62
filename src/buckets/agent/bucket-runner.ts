import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import { BUCKET_PORT } from '../../base/services/buckets.ts'
import type { ReplicaRoutes } from '../../base/services/uses.ts'
import type { ReplicasNeeds } from '../../deploy/agent/agent-features.ts'
import type { ServiceSpec, ServiceState } from '../../runtime/index.ts'
import { STORE_FILES } from '../contract/garage.ts'
import { type BucketLayout, type BucketReport, completeNodes, copyOn, dutyOf, layoutFor } from '../contract/layout.ts'
import { BucketServer, type BucketServerNeeds } from './bucket-server.ts'
import { bucketSpec, LAYOUT_FILE, peerTarget } from './bucket-spec.ts'
import { CopySyncs } from './durability/copy-syncs.ts'
import { StoreDisk } from './durability/store-disk.ts'
import { UploadTimes } from './durability/upload-times.ts'
import { WriteRelay } from './durability/write-relay.ts'

export interface BucketRunnerNeeds extends ReplicasNeeds {
  /** Returns the local address at which a service reaches a target. */
  useAddress?: ((service: string, target: string) => Promise<string | undefined>) | undefined
}

/** Runs this node's copy of a bucket: prepares its data for each start, and decides who may connect to it. */
export class BucketRunner implements ReplicaRoutes {
  readonly uploadTimes: UploadTimes
  readonly #service: string
  readonly #needs: BucketRunnerNeeds
  readonly #disk: StoreDisk
  readonly #syncs: CopySyncs
  readonly #relay: WriteRelay
  #prepared: { spec: ServiceSpec; duty: string; layout: BucketLayout | undefined } | undefined
  #running: { server: BucketServer; run: string } | undefined
  #published: string | undefined
  #peersText: string | undefined
  #endPause: (() => void) | undefined

  constructor(service: string, needs: BucketRunnerNeeds) {
    this.#service = service
    this.#needs = needs
    this.#disk = new StoreDisk(needs.clock, needs.data.pathOf(service))
    this.#syncs = new CopySyncs(needs, service, this.#disk.syncIndex)
    this.uploadTimes = new UploadTimes(needs, service)
    this.#relay = new WriteRelay({
      serverPort: () => this.#hostState()?.instances.find(({ ports }) => ports)?.ports?.[BUCKET_PORT],
      sync: () => this.syncWrites(),
      onCompleted: (key) => {
        this.#syncs.announceCompleted(this.#peers(), key)
        return this.uploadTimes.noteCompleted(key)
      },
      onFailure: (error) => needs.log.warning('Cannot confirm a write', { service, reason: messageOf(error) }),
    })
  }

  /** Returns the spec to run. If the server's duty has changed, it is stopped first. */
  async prepare(plain: ServiceSpec, signal: AbortSignal): Promise<ServiceSpec> {
    const { nodeId, host, state } = this.#needs
    const layout = this.#layout()
    const duty = dutyOf(layout, nodeId)
    const wanted = { epoch: layout?.epoch ?? 0, dataId: copyOn(layout, nodeId)?.dataId ?? 0 }
    const mark = state.replicaMark(this.#service)
    const isMarked = mark?.state === 'complete' && mark.epoch === wanted.epoch && mark.dataId === wanted.dataId

    if (!isMarked || (this.#prepared && this.#prepared.duty !== duty)) {
      await this.#pauseForRestart(layout)
      signal.throwIfAborted()

      this.#prepared = undefined
      this.refresh()
      if (this.#hostState()) await host.remove(this.#service)
      signal.throwIfAborted()
    }
    if (!isMarked) {
      await this.#resetData(layout)
      await state.saveReplicaMark(this.#service, { ...wanted, state: 'complete' })
    }

    if (!this.#hasInstance()) await this.#repairFirstStart()
    await this.#relay.start()

    const spec = bucketSpec(plain, nodeId, layout)
    this.#prepared = { spec, duty, layout }
    this.refresh()
    return spec
  }

  /** Call this when the instance may have changed. */
  refresh(): void {
    const spec = this.#prepared?.spec
    const instance = spec && this.#hostState()?.instances.find(({ state }) => state === 'running')
    const run = [instance?.id, instance?.startedAtMs, instance?.restarts].join()
    if (this.#running?.run !== run) this.#stopServer()

    const port = instance?.ports?.['admin']
    if (!this.#running && spec && port !== undefined && instance?.generation === spec.generation)
      this.#running = { server: new BucketServer(this.#serverNeeds(), spec, port), run }
    this.#publish()
  }

  /** Call this when the plan or the membership has changed. */
  peersChanged(): void {
    const { revision, copies = [] } = this.#layout() ?? {}
    const text = [revision, copies.map(({ nodeId }) => this.#isOnline(nodeId))].join()
    if (text !== this.#peersText) this.#running?.server.wake()
    this.#peersText = text
    this.#publish()
  }

  /** Requests can still pass while the node shuts down. */
  stop(): void {
    this.#stopServer()
    this.#resume()
  }

  /** Call this when the copy has left the node. */
  close(): void {
    this.stop()
    this.#relay.stop()
    this.#needs.host.setRelay(this.#service, undefined)
  }

  /** Resolves when every write that this node's server has confirmed is on disk. */
  syncWrites(): Promise<void> {
    return this.#syncs.sync(this.#peers())
  }

  #peers(): NodeId[] {
    const { copies = [] } = this.#runningLayout() ?? {}
    return copies.flatMap(({ nodeId }) => (nodeId === this.#needs.nodeId ? [] : nodeId))
  }

  /** Syncs this copy for the node of another one. @throws {DeployError} P2P_DEPLOY_REFUSED */
  async syncFor(nodeId: NodeId, completedKey?: string): Promise<void> {
    if (!copyOn(this.#layout(), nodeId))
      throw new DeployError('P2P_DEPLOY_REFUSED', `${nodeId} has no copy of ${this.#service}`)

    if (completedKey !== undefined) await this.uploadTimes.noteCompleted(completedKey)
    await this.#disk.syncIndex()
  }

  report(): BucketReport {
    const facts = this.#running?.server.report() ?? { isServing: false, sentTo: [], hasBlocks: false }
    return { duty: this.#prepared?.duty ?? 'none', isStarting: !facts.isServing && this.#couldServe(), ...facts }
  }

  admitsApps(): boolean {
    return this.#running?.server.report().isServing ?? false
  }

  /** Garage would keep asking a dead server for a minute, so a route ends as soon as its node does. */
  upstream(position = 0): ReturnType<ReplicaRoutes['upstream']> {
    const layout = this.#layout()
    const peer = layout?.copies[position]
    return peer && this.#isOnline(peer.nodeId) ? { nodeId: peer.nodeId, ticket: layout.epoch } : undefined
  }

  admitsStandby(nodeId: NodeId, ticket: number): boolean {
    const isAdmitted = this.hasTicket(nodeId, ticket) && this.#prepared?.layout?.epoch === ticket
    // Each server needs a connection of its own to one that has restarted, before the rollout stops the third.
    if (isAdmitted) this.#running?.server.wake()
    return isAdmitted
  }

  hasTicket(nodeId: NodeId, ticket: number): boolean {
    const layout = this.#layout()
    return layout?.epoch === ticket && copyOn(layout, nodeId) !== undefined
  }

  /** Lets requests in flight finish, and has new ones wait. A copy that begins again is not waited for, because filling it can take hours. */
  async #pauseForRestart(layout: BucketLayout | undefined): Promise<void> {
    const { host, nodeId } = this.#needs
    const keepsObjects = !layout || copyOn(layout, nodeId)?.isComplete
    if (!keepsObjects || !this.admitsApps()) return

    this.#endPause ??= host.pause(this.#service)
    await host.drained(this.#service)
  }

  #resume(): void {
    const end = this.#endPause
    this.#endPause = undefined
    end?.()
  }

  #stopServer(): void {
    this.#running?.server.stop()
    this.#running = undefined
  }

  #couldServe(): boolean {
    const layout = this.#layout()
    if (!layout) return true
    const online = completeNodes(layout).filter((nodeId) => this.#isOnline(nodeId))
    return layout.phase === 'joined' && online.length > 1 && online.includes(this.#needs.nodeId)
  }

  async #resetData(layout: BucketLayout | undefined): Promise<void> {
    const { data, log, nodeId } = this.#needs
    const service = this.#service
    if (!(await data.has(service))) return

    // Garage refuses to start with a layout for another number of copies.
    if (!layout || copyOn(layout, nodeId)?.isComplete) {
      await data.discardFile(service, LAYOUT_FILE)
      return this.#disk.syncFolder()
    }

    // An earlier copy would bring back the objects that were deleted since.
    await (await data.beginImport(service)).clear()
    log.warning(`Set earlier data aside to begin a new copy. See: p2p data ${service}`, { service })
  }

  /** Garage never starts again if the power failed before its first files had reached the disk. */
  async #repairFirstStart(): Promise<void> {
    const { data, log } = this.#needs
    const service = this.#service
    if (await this.#disk.isEmpty(STORE_FILES.marker)) await data.discardFile(service, STORE_FILES.folders)
    if (!(await this.#disk.isEmpty(STORE_FILES.key))) return

    // Its layout names the identity that it has lost.
    for (const path of [LAYOUT_FILE, STORE_FILES.key]) await data.discardFile(service, path)
    if (!(await this.#disk.isEmpty(STORE_FILES.key))) return

    // A container's file can only be emptied. Its server has not served yet, because that waits for a sync.
    await (await data.beginImport(service)).clear()
    log.warning(`Set data aside whose first start a power cut had interrupted. See: p2p data ${service}`, { service })
  }

  #serverNeeds(): BucketServerNeeds {
    const { nodeId, clock, data, useAddress } = this.#needs
    const { duty, layout: initial } = this.#prepared ?? {}
    return {
      nodeId,
      clock,
      disk: this.#disk,
      // Until it has stopped, a server must not act on a layout that needs a restart.
      layout: () => (dutyOf(this.#layout(), nodeId) === duty ? this.#layout() : initial),
      isOnline: (other) => this.#isOnline(other),
      peerAddress: async (position) => useAddress?.(this.#service, peerTarget(nodeId, position)),
      freeBytes: () => data.freeBytes(this.#service),
      onChange: () => this.#running && this.#publish(),
    }
  }

  #publish(): void {
    const { host, nodeId } = this.#needs
    const text = JSON.stringify(this.report())
    if (text !== this.#published) {
      this.#published = text
      host.setRelay(this.#service, this.admitsApps() ? this.#relay.port : undefined)
      host.setHidden(this.#service, !this.admitsApps())
      this.#needs.onChange()
    }

    const hasCurrentDuty = this.#prepared?.duty === dutyOf(this.#layout(), nodeId)
    if (hasCurrentDuty && this.admitsApps()) this.#resume()
  }

  #layout(): BucketLayout | undefined {
    return layoutFor(this.#needs.plan.assignment(this.#service)?.bucketLayout, this.#needs.nodeId)
  }

  /** Returns the layout with which the server runs. It keeps an earlier one until it has restarted. */
  #runningLayout(): BucketLayout | undefined {
    const planned = this.#layout()
    const isOutdated = this.#prepared && this.#prepared.duty !== dutyOf(planned, this.#needs.nodeId)
    return isOutdated ? this.#prepared?.layout : planned
  }

  #hasInstance(): boolean {
    return this.#hostState()?.instances.some(({ state }) => state === 'starting' || state === 'running') ?? false
  }

  #isOnline(nodeId: NodeId): boolean {
    return nodeId === this.#needs.nodeId || isOnline(this.#needs.membership.get(nodeId))
  }

  #hostState(): ServiceState | undefined {
    return this.#needs.host.stateOf(this.#service)
  }
}

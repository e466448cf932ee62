import { UNUSED_DATA_MAX } from '../../base/services/bounds.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { expiryOf, pathsOf, type ServiceHost, type WriteWatch } from '../../runtime/index.ts'
import { type UnusedDirectory, EMPTY_DATA_KEY } from '../../data/contract/unused-data.ts'
import type { ServiceData, StoredDirectory } from '../../data/index.ts'
import type { UnusedData } from '../model.ts'
import type { DataUsers } from './data-users.ts'
import { notDataDirectory } from '../contract/outside-data.ts'

/** Directories that are not measured within this time are listed without a size. */
const MEASURE_MS_MAX = 20_000

export interface NodeUnusedDataNeeds {
  log: Logger
  nodeId: NodeId
  data: ServiceData
  writes?: WriteWatch | undefined
  host: Pick<ServiceHost, 'stateOf'>
  users: Pick<DataUsers, 'of' | 'whileStopped'>
  /**
   * Runs work that must not overlap with a command, a job, an export, an import or a move of the service.
   * @throws {DeployError} P2P_DEPLOY_BUSY
   */
  exclusively(directory: string, work: () => Promise<void>): Promise<void>
  /** Returns when an unused directory will be deleted automatically, if ever. */
  expiresMs(unused: StoredDirectory): number | undefined
  /** Called when {@link NodeUnusedData.unused} has changed. */
  onChange(): void
}

/** Lists, restores and deletes the service data on this node that is not in use. */
export class NodeUnusedData {
  readonly #needs: NodeUnusedDataNeeds
  readonly #scans = new SerialQueue()
  #found: readonly StoredDirectory[] = []

  constructor(needs: NodeUnusedDataNeeds) {
    this.#needs = needs
  }

  get settled(): Promise<unknown> {
    return this.#scans.settled
  }

  /** Returns the data that no command has deliberately set aside, as of the last scan. */
  unused(): UnusedData[] {
    return this.#found
      .flatMap((unused) =>
        unused.kind === 'replaced' || this.#isInUse(unused) ? [] : { service: unused.directoryName, kind: unused.kind },
      )
      .slice(0, UNUSED_DATA_MAX)
  }

  /** Scans the disk in the background. */
  rescan(): void {
    void this.#scans.runMerged(async () => {
      try {
        const found = await this.#stored()
        const isSame = found.length === 0 && this.#found.length === 0
        this.#found = found
        if (!isSame) this.#needs.onChange()
      } catch (error) {
        this.#needs.log.warning('Failed to look for unused service data', { reason: messageOf(error) })
      }
    })
  }

  /** @param pinned services whose data directory on this node is in use even if they are stopped */
  async list(directory: string | undefined, pinned: readonly string[]): Promise<UnusedDirectory[]> {
    const { data, nodeId } = this.#needs
    const signal = AbortSignal.timeout(MEASURE_MS_MAX)
    const listed: UnusedDirectory[] = []
    for (const unused of await this.#stored(directory)) {
      if (this.#isInUse(unused, pinned.includes(unused.directoryName))) continue
      const { sizeBytes = null, modifiedMs = unused.modifiedMs } = await data.measureUnused(unused, signal)
      const facts = { kind: unused.kind, path: unused.path, size_bytes: sizeBytes, modified_ms: modifiedMs }
      const set = unused.isWritten ? this.#needs.writes?.store.get(unused.key) : undefined
      const expiresMs = set ? expiryOf(set) : this.#needs.expiresMs(unused)
      listed.push({
        id: `${nodeId}-${unused.key}`,
        service: unused.directoryName,
        node_id: nodeId,
        ...facts,
        ...(unused.isWritten && { written: set ? pathsOf(set) : [] }),
        ...(expiresMs !== undefined && { expires_ms: expiresMs }),
      })
    }
    return listed
  }

  /** Puts an unused directory into the service's data directory. If a running service does not start with it, the previous data is put back. */
  restore(directory: string, id: string, isPinned: boolean): Promise<void> {
    const { data, nodeId, users } = this.#needs
    if (id === `${nodeId}-${EMPTY_DATA_KEY}`)
      return this.#needs.exclusively(directory, async () => {
        if (!(await data.has(directory))) return
        const incoming = await data.beginImport(directory)
        await users.whileStopped(directory, () => incoming.clear())
      })
    return this.#change(directory, id, isPinned, async (unused) => {
      if (unused.kind === 'left-behind') return
      if (unused.isWritten) throw notDataDirectory(directory, id)
      const incoming = await data.beginImport(directory, unused)
      await users.whileStopped(
        directory,
        async () => void (await incoming.commit()),
        () => incoming.undo(),
      )
    })
  }

  delete(directory: string, id: string, isPinned: boolean): Promise<void> {
    const { data, users } = this.#needs
    return this.#change(directory, id, isPinned, async (unused) => {
      // The service must not start on a data directory that is being deleted, or redirect the deletion with a symbolic link.
      if (unused.kind !== 'left-behind' && !unused.isInside) return data.deleteUnused(unused)
      await users.whileStopped(directory, async () => {
        if (this.#isInUse(unused)) throw inUse(directory, id)
        await data.deleteUnused(unused)
      })
    })
  }

  /** Deletes all files of a directory whose services have been removed. @throws {DeployError} P2P_DEPLOY_BUSY */
  erase(directory: string): Promise<void> {
    const { data, host, users } = this.#needs
    return this.#needs.exclusively(directory, async () => {
      if (users.of(directory).length > 0 || host.stateOf(directory) !== undefined)
        throw new DeployError('P2P_DEPLOY_BUSY', `${directory} has not stopped yet`, { service: directory })
      await this.#needs.writes?.settle(directory)
      await data.erase(directory).finally(() => this.#changed(directory))
    })
  }

  #change(
    directory: string,
    id: string,
    isPinned: boolean,
    work: (unused: StoredDirectory) => Promise<void>,
  ): Promise<void> {
    const { nodeId } = this.#needs
    return this.#needs.exclusively(directory, async () => {
      const unused = (await this.#stored(directory)).find(({ key }) => `${nodeId}-${key}` === id)
      if (!unused) {
        const message = `${nodeId} has no unused data ${id} of ${directory}. List the unused data with: p2p data ${directory}`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { service: directory })
      }
      if (this.#isInUse(unused, isPinned)) throw inUse(directory, id)
      await work(unused).finally(() => this.#changed(directory))
    })
  }

  #changed(directory: string): void {
    this.#needs.writes?.forgetDeleted(directory)
    this.rescan()
  }

  async #stored(directory?: string): Promise<StoredDirectory[]> {
    const { data } = this.#needs
    const found: StoredDirectory[] = []
    for (const name of directory === undefined ? await data.services() : [directory])
      found.push(...(await data.listUnused(name)))
    return found
  }

  #isInUse({ directoryName, kind, moveId }: StoredDirectory, isPinned = false): boolean {
    const { host, nodeId } = this.#needs
    const users = this.#needs.users.of(directoryName)
    const { move } = users[0] ?? {}
    if (kind === 'unfinished-move') return move !== undefined && moveId === move.id
    if (kind === 'replaced') return false
    const isMoving = move !== undefined && (move.state === 'copying' || move.from === nodeId)
    return (
      isPinned || users.some(({ instances }) => instances > 0) || isMoving || host.stateOf(directoryName) !== undefined
    )
  }
}

function inUse(directory: string, id: string): DeployError {
  const message = `${id} is the data that ${directory} is using. List the unused data with: p2p data ${directory}`
  return new DeployError('P2P_DEPLOY_REFUSED', message, { service: directory })
}

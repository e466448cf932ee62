import { dirname } from 'node:path'
import { assert } from '../base/assert.ts'
import { formatBytes, toHex } from '../base/binary/bytes.ts'
import type { Component } from '../base/component.ts'
import type { ControlStore } from '../base/store/control-store.ts'
import { codeOf, messageOf, StorageError } from '../base/errors.ts'
import type { Files, OpenFile } from '../base/files.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Timer } from '../base/time.ts'
import { CommitQueue } from './commit-queue.ts'
import { Journal } from './journal.ts'
import { makeSlot, type UnlockKey } from './key-derivation.ts'
import { ChangeHistory } from './vault/change-history.ts'
import { nextPath } from './vault/damage.ts'
import { MASTER_KEY_BYTES, type SlotKind, STORAGE_ID_BYTES, type VaultHeader } from './vault/header.ts'
import { JOURNAL_BYTES_MAX } from './vault/limits.ts'
import { formatRecoveryKey, RECOVERY_KEY_BYTES } from './vault/recovery-key.ts'
import { VaultState } from './vault/state.ts'
import {
  checkVaultMode,
  fileError,
  type LoadedVault,
  loadVault,
  lockVault,
  notFound,
  promoteNext,
  settleGenerations,
  syncOrFail,
  vaultExists,
  writeBackup,
  writeVault,
} from './vault-file.ts'
import { VaultStore } from './vault-store.ts'

/** Interval between the snapshots that compact the journal. */
const SNAPSHOT_PERIOD_MS = 60_000

export interface VaultNeeds {
  files: Files
  clock: Clock
  random: Random
  log: Logger
}

export interface VaultOptions {
  /** Path of the vault file. Its sibling files are `.lock`, `.previous` (the previous generation) and, briefly, `.new`. */
  path: string
  unlock: UnlockKey
  /** Whether to create the vault if it does not exist. A new vault can be unlocked with `unlock` or with a newly generated recovery key. */
  createIfMissing: boolean
}

export interface VaultStatus {
  path: string
  /** Random hex ID of the vault. Changes only with its master key. */
  storageId: string
  /** Incremented by every snapshot. */
  generation: number
  bytes: number
  /** Number of records in the file, including the snapshot records. */
  records: number
  entries: number
  /** Total size of the keys and values. */
  stateBytes: number
  revision: number
  /** Kinds of secrets that open the vault. */
  slots: SlotKind[]
  /** Wall time of the last snapshot that this process wrote. */
  lastSnapshotMs: number | undefined
  /** Whether the journal holds changes that are not yet in a snapshot. Those changes are already durable. */
  dirty: boolean
}

/** The master key of a vault, and the slots that hold encrypted duplicates of it. */
export interface VaultKeys extends Pick<VaultHeader, 'storageId' | 'slots'> {
  masterKey: Uint8Array
}

/** Parts of the vault that exist only while it is open. */
interface OpenVault {
  header: VaultHeader
  masterKey: Uint8Array
  queue: CommitQueue
  release: () => Promise<void>
  snapshotRevision: number
  /** File size that triggers an early compaction. Set to `Infinity` once that compaction has been attempted. */
  compactAtBytes: number
}

/**
 * The encrypted storage of a node: see docs/internals/vault.md. `start` opens or creates the vault file and holds its lock until `stop`.
 * `start` throws {StorageError} P2P_STORAGE_LOCKED, P2P_STORAGE_NOT_FOUND, P2P_STORAGE_PERMISSIONS, P2P_STORAGE_UNLOCK_FAILED,
 * P2P_STORAGE_PASSWORD_INVALID, P2P_STORAGE_DAMAGED, P2P_STORAGE_UNSUPPORTED, P2P_STORAGE_FULL or P2P_STORAGE_FAILED.
 */
export class Vault implements Component {
  readonly name = 'vault'
  readonly #needs: VaultNeeds
  readonly #options: VaultOptions
  readonly #store: VaultStore
  readonly #failure = new AbortController()
  #open: OpenVault | undefined
  #timer: Timer | undefined
  #recoveryKey: string | undefined
  #lastSnapshotMs: number | undefined
  #background: Promise<void> = Promise.resolve()
  #isCompacting = false

  constructor(needs: VaultNeeds, options: VaultOptions) {
    this.#needs = needs
    this.#options = options
    this.#store = new VaultStore(options.path)
  }

  /** Usable after `start` resolves and until `stop` is called. */
  get store(): ControlStore {
    return this.#store
  }

  /** Aborted with a P2P_STORAGE_FAILED error when the disk fails. No more writes are acknowledged, and the node must exit. */
  get failed(): AbortSignal {
    return this.#failure.signal
  }

  async start(signal: AbortSignal): Promise<void> {
    assert(!this.#open, 'the vault must not be started twice')
    const { files } = this.#needs
    const { path } = this.#options
    await files.makeDirectory(dirname(path))
    const release = await lockVault(files, path)
    try {
      signal.throwIfAborted()
      await settleGenerations(files, path)
      if (!(await vaultExists(files, path))) await this.#create()
      await checkVaultMode(files, path)
      this.#open = await this.#load(release)
    } catch (error) {
      await release()
      throw error
    }
    this.#store.open(this.#open.queue)
    this.#timer = this.#needs.clock.every(SNAPSHOT_PERIOD_MS, () => this.#compactInBackground())
  }

  async stop(): Promise<void> {
    const open = this.#open
    if (!open) return
    this.#open = undefined
    this.#timer?.cancel()
    await this.#store.close()
    await this.#background
    try {
      if (!this.failed.aborted) await this.#compact(open)
    } catch (error) {
      // Nothing is lost: the journal holds every change and is read at the next start.
      this.#needs.log.warning('Failed to compact the vault during shutdown', { reason: messageOf(error) })
    } finally {
      await closeQuietly(open.queue.journal)
      await open.release()
    }
  }

  /** @throws {StorageError} P2P_STORAGE_CLOSED */
  status(): VaultStatus {
    const { header, queue, snapshotRevision } = this.#opened()
    return {
      path: this.#options.path,
      storageId: toHex(header.storageId),
      generation: header.generation,
      bytes: queue.journal.end,
      records: queue.journal.recordCount,
      entries: queue.state.size,
      stateBytes: queue.state.bytes,
      revision: queue.state.revision,
      slots: header.slots.map(({ kind }) => kind),
      lastSnapshotMs: this.#lastSnapshotMs,
      dirty: queue.state.revision !== snapshotRevision,
    }
  }

  /** Returns the recovery key, so that it can be shown to the user once. Available only in the process that created the vault. */
  recoveryKey(): string | undefined {
    return this.#recoveryKey
  }

  /** Compacts the journal into a new generation, if anything changed. @throws {StorageError} P2P_STORAGE_FULL, P2P_STORAGE_FAILED, P2P_STORAGE_CLOSED */
  async snapshot(): Promise<void> {
    await this.#compact(this.#opened())
  }

  /** Writes the current state to a new, verified vault file. @throws {StorageError} P2P_STORAGE_EXISTS, P2P_STORAGE_FULL, P2P_STORAGE_CLOSED */
  async backup(targetPath: string): Promise<void> {
    const open = this.#opened()
    const { queue } = open
    await queue.exclusive(() => writeBackup(this.#needs, targetPath, open.header, open.masterKey, queue.state))
  }

  /** @throws {StorageError} P2P_STORAGE_CLOSED */
  keys(): VaultKeys {
    const { header, masterKey } = this.#opened()
    return { masterKey, storageId: header.storageId, slots: header.slots }
  }

  /** Atomically re-encrypts the vault with other keys. @throws {StorageError} as {@link snapshot} does */
  async replaceKeys(keys: VaultKeys): Promise<void> {
    await this.#compact(this.#opened(), keys)
  }

  async #create(): Promise<void> {
    const { path, unlock, createIfMissing } = this.#options
    const { files, random, log } = this.#needs
    // A recovery key can only unlock an existing vault, because a new vault generates its own recovery key.
    if (!createIfMissing || unlock.kind === 'recovery') throw notFound(path, false)
    const masterKey = random.bytes(MASTER_KEY_BYTES)
    const storageId = random.bytes(STORAGE_ID_BYTES)
    const recoveryKey = formatRecoveryKey(random.bytes(RECOVERY_KEY_BYTES))
    const slots = [
      await makeSlot(random, unlock, storageId, masterKey),
      await makeSlot(random, { kind: 'recovery', secret: recoveryKey }, storageId, masterKey),
    ]
    await writeVault(this.#needs, nextPath(path), { generation: 1, storageId, slots }, masterKey, new VaultState())
    await promoteNext(files, path)
    this.#recoveryKey = recoveryKey
    log.info('Vault created', { path, storageId: toHex(storageId) })
  }

  async #load(release: () => Promise<void>): Promise<OpenVault> {
    const { files, random, log } = this.#needs
    const { path, unlock } = this.#options
    const replayed: Parameters<ChangeHistory['add']>[] = []
    const loaded = await loadVault(files, path, unlock, { onReplay: (...change) => replayed.push(change) })
    const file = await files.open(path, 'journal')
    try {
      if (loaded.end < loaded.fileBytes) await cutTornTail(log, file, path, loaded)
      // A killed process may have written records without syncing them. Sync them before they are served.
      await syncOrFail(file, path)
    } catch (error) {
      await file.close()
      throw error
    }
    const { header, masterKey, state, end, snapshotEnd, position } = loaded
    const snapshotRevision = state.revision - replayed.length
    const history = new ChangeHistory(snapshotRevision)
    for (const change of replayed) history.add(...change)
    const keys = { masterKey, storageId: header.storageId }
    const queue = new CommitQueue({
      state,
      history,
      journal: new Journal(random, keys, { path, file, end, position }),
      onCommit: () => this.#onCommit(),
      onFailure: (error) => this.#fail(error),
    })
    return { header, masterKey, queue, release, snapshotRevision, compactAtBytes: compactAtBytes(snapshotEnd) }
  }

  #onCommit(): void {
    this.#store.wake()
    const open = this.#open
    if (!open) return
    if (open.queue.journal.end <= open.compactAtBytes) return
    // If compaction fails (disk full), retry on the timer rather than on every commit.
    open.compactAtBytes = Infinity
    this.#compactInBackground()
  }

  #fail(error: StorageError): void {
    this.#needs.log.critical('Vault failed; no more changes can be stored', { path: this.#options.path, error })
    this.#failure.abort(error)
    this.#store.wake()
  }

  #compactInBackground(): void {
    const open = this.#open
    if (!open || this.#isCompacting) return
    this.#isCompacting = true
    this.#background = this.#compact(open)
      .catch((error: unknown) => {
        this.#needs.log.error('Failed to compact the vault; changes are still written to the journal', {
          reason: messageOf(error),
        })
      })
      .finally(() => {
        this.#isCompacting = false
      })
  }

  /** Compacts the journal. Commits are blocked meanwhile. */
  #compact(open: OpenVault, keys?: VaultKeys): Promise<void> {
    return open.queue.exclusive(async () => {
      if (this.failed.aborted) throw this.failed.reason
      if (!keys && open.queue.state.revision === open.snapshotRevision) return
      try {
        await this.#nextGeneration(open, keys ?? { ...open.header, masterKey: open.masterKey })
      } catch (error) {
        if (codeOf(error) === 'P2P_STORAGE_FAILED') open.queue.fail(error as StorageError)
        throw error
      }
    })
  }

  async #nextGeneration(open: OpenVault, { masterKey, storageId, slots }: VaultKeys): Promise<void> {
    const { files, random, clock, log } = this.#needs
    const { path } = this.#options
    const { queue } = open
    const startedMs = clock.nowMs()
    const header = { generation: open.header.generation + 1, storageId, slots }
    const { bytes, position } = await writeVault(this.#needs, nextPath(path), header, masterKey, queue.state)
    await closeQuietly(queue.journal)
    await promoteNext(files, path)
    const file = await files.open(path, 'journal').catch((cause: unknown) => {
      throw fileError(path, 'Cannot open the new generation of', cause)
    })
    queue.journal = new Journal(
      random,
      { masterKey, storageId: header.storageId },
      { path, file, end: bytes, position },
    )
    open.header = header
    open.masterKey = masterKey
    open.snapshotRevision = queue.state.revision
    open.compactAtBytes = compactAtBytes(bytes)
    this.#lastSnapshotMs = clock.wallMs()
    log.debug('Vault compacted', { generation: header.generation, bytes, tookMs: clock.nowMs() - startedMs })
  }

  #opened(): OpenVault {
    if (this.#open) return this.#open
    throw new StorageError('P2P_STORAGE_CLOSED', `The vault ${this.#options.path} is not open`)
  }
}

/** The journal may grow to the size of its snapshot or to {@link JOURNAL_BYTES_MAX}, whichever is larger. */
function compactAtBytes(snapshotBytes: number): number {
  return snapshotBytes + Math.max(JOURNAL_BYTES_MAX, snapshotBytes)
}

async function cutTornTail(log: Logger, file: OpenFile, path: string, { end, fileBytes }: LoadedVault): Promise<void> {
  const torn = formatBytes(fileBytes - end)
  log.warning('Discarding an incomplete write at the end of the vault, probably left by a crash', {
    path,
    offset: end,
    removed: torn,
  })
  await file.truncate(end)
}

/** All acknowledged writes are already synced, so a failed close loses nothing. */
async function closeQuietly(journal: Journal): Promise<void> {
  await journal.close().catch(() => {})
}

import { dirname } from 'node:path'
import { assert } from '../base/assert.ts'
import { toHex } from '../base/binary/bytes.ts'
import { codeOf, StorageError } from '../base/errors.ts'
import type { Files, OpenFile } from '../base/files.ts'
import type { Random } from '../base/random.ts'
import { isDiskFull, systemCode } from '../base/system/system-errors.ts'
import { openSlot, type UnlockKey } from './key-derivation.ts'
import { ByteWriter } from './vault/byte-writer.ts'
import { damagedError, nextPath, previousPath } from './vault/damage.ts'
import {
  chainStart,
  decodeHeader,
  encodeHeader,
  HEADER_BYTES_MAX,
  type ReadHeader,
  type VaultHeader,
  verifyHeader,
} from './vault/header.ts'
import { SNAPSHOT_RECORD_BYTES } from './vault/limits.ts'
import { type ReplayListener, VaultLoader } from './vault/loader.ts'
import { encodeSnapshotHead, writeEntry } from './vault/records.ts'
import { type ChainPosition, SEGMENT_ID_BYTES, SegmentSealer } from './vault/segment.ts'
import type { VaultState } from './vault/state.ts'

/** Bytes per read. Large enough to read many small records per system call, and small enough not to block the event loop for long. */
const READ_BYTES = 256 * 1024
/**
 * Maximum number of attempts to open a vault. Compaction briefly renames the vault's files once a minute, and an attempt can fail during that
 * moment.
 */
const OPEN_ATTEMPTS_MAX = 5

export interface VaultFileNeeds {
  files: Files
  random: Random
}

/** Content of a vault file. */
export interface LoadedVault {
  header: ReadHeader
  masterKey: Uint8Array
  state: VaultState
  /** Length of the file as found. */
  fileBytes: number
  /** End of the last complete record. Any later bytes come from an append that a crash interrupted. */
  end: number
  snapshotEnd: number
  position: ChainPosition
  segmentCount: number
}

/** Whether a vault exists. The result is correct even while compaction is renaming the vault's files. */
export async function vaultExists(files: Files, path: string): Promise<boolean> {
  return (await files.facts(path)) !== undefined || (await files.facts(previousPath(path))) !== undefined
}

/**
 * Reads and verifies an entire vault through one descriptor, without modifying it. Safe while the node is running: commits acknowledged before
 * the call are included, and later commits are included either completely or not at all.
 * @param untilSeq stop after this record and ignore any damage beyond it
 * @throws {StorageError} P2P_STORAGE_NOT_FOUND, P2P_STORAGE_UNSUPPORTED, P2P_STORAGE_UNLOCK_FAILED, P2P_STORAGE_DAMAGED
 */
export async function loadVault(
  files: Files,
  path: string,
  unlock: UnlockKey,
  options: { onReplay?: ReplayListener; untilSeq?: number } = {},
): Promise<LoadedVault> {
  const file = await openGeneration(files, path)
  try {
    const header = decodeHeader(path, await file.read(0, HEADER_BYTES_MAX))
    const masterKey = await openSlot(path, header.slots, header.storageId, unlock)
    verifyHeader(header, masterKey)
    return await loadRecords(file, header, masterKey, options)
  } finally {
    await file.close()
  }
}

/**
 * Opens the vault file that the node would read at startup. Vault files are append-only, so an open file stays readable even after a running
 * node replaces it with the next generation. Between the two renames in {@link promoteNext}, no file exists at the vault's path. In that case,
 * this function opens the next generation, which is already complete and durable.
 */
async function openGeneration(files: Files, path: string): Promise<OpenFile> {
  for (let attempts = 0; attempts < OPEN_ATTEMPTS_MAX; attempts++) {
    const current = await openIfThere(files, path)
    if (current) return current
    if ((await files.facts(previousPath(path))) === undefined) break
    const next = await openIfThere(files, nextPath(path))
    if (next) return next
  }
  throw notFound(path, await vaultExists(files, path))
}

async function openIfThere(files: Files, path: string): Promise<OpenFile | undefined> {
  try {
    return await files.open(path, 'r')
  } catch (error) {
    if (systemCode(error) === 'ENOENT') return undefined
    throw error
  }
}

async function loadRecords(
  file: OpenFile,
  header: ReadHeader,
  masterKey: Uint8Array,
  { onReplay, untilSeq = Infinity }: { onReplay?: ReplayListener; untilSeq?: number },
): Promise<LoadedVault> {
  let fileBytes = await file.size()
  const loader = new VaultLoader(header, masterKey, onReplay)
  let window: Uint8Array = new Uint8Array(0)
  while (loader.position.seq <= untilSeq) {
    const step = loader.step(window, fileBytes)
    if (step.type === 'end' || step.type === 'torn') break
    if (step.type === 'record') {
      window = window.subarray(step.bytes)
      continue
    }
    const previousLength = window.length
    window = await file.read(loader.offset, Math.max(step.bytes, READ_BYTES))
    if (window.length > previousLength) continue
    // The file can shrink during the read, because a node removes a partial append when its disk is full.
    const nowBytes = await file.size()
    if (nowBytes >= fileBytes || nowBytes < loader.offset) {
      throw damagedError({ path: header.path, offset: loader.offset }, 'the file shrank while it was being read')
    }
    fileBytes = nowBytes
  }
  if (!loader.isSnapshotComplete) {
    throw damagedError({ path: header.path, offset: loader.offset }, 'the requested records end inside the snapshot')
  }
  const { state, offset: end, snapshotEnd, position, segmentCount } = loader
  return { header, masterKey, state, fileBytes, end, snapshotEnd, position, segmentCount }
}

/**
 * Writes `state` to a new vault file at `path`, syncs it and reads it back. Tries to remove the file on failure. Does not sync the directory
 * entry.
 * @throws {StorageError} P2P_STORAGE_FULL, P2P_STORAGE_EXISTS; P2P_STORAGE_FAILED if the disk lost or corrupted the data
 */
export async function writeVault(
  { files, random }: VaultFileNeeds,
  path: string,
  header: VaultHeader,
  masterKey: Uint8Array,
  state: VaultState,
): Promise<{ bytes: number; position: ChainPosition }> {
  const file = await createFile(files, path)
  try {
    const written = await writeRecords(file, random, header, masterKey, state)
    await syncOrFail(file, path)
    await verifyWritten(file, path, masterKey, state)
    await file.close()
    return written
  } catch (error) {
    await file.close().catch(() => {})
    await files.remove(path).catch(() => {})
    throw isDiskFull(error) ? diskFull(path, error) : error
  }
}

async function writeRecords(
  file: OpenFile,
  random: Random,
  header: VaultHeader,
  masterKey: Uint8Array,
  state: VaultState,
): Promise<{ bytes: number; position: ChainPosition }> {
  const headerBytes = encodeHeader(header, masterKey)
  const start: ChainPosition = { seq: 1, link: chainStart(headerBytes) }
  const keys = { masterKey, storageId: header.storageId }
  const sealer = new SegmentSealer(keys, random.bytes(SEGMENT_ID_BYTES), start)
  let bytes = 0
  const append = async (part: Uint8Array): Promise<void> => {
    await file.write(bytes, part)
    bytes += part.byteLength
  }
  await append(headerBytes)
  const head = { revision: state.revision, entryCount: state.size }
  await append(sealer.seal('snapshot', encodeSnapshotHead(head), state.size === 0))
  let record = new ByteWriter()
  let left = state.size
  for (const entry of state.range('')) {
    writeEntry(record, entry)
    left--
    if (record.length < SNAPSHOT_RECORD_BYTES && left > 0) continue
    await append(sealer.seal('entries', record.take(), left === 0))
    record = new ByteWriter()
  }
  return { bytes, position: sealer.position }
}

async function verifyWritten(file: OpenFile, path: string, masterKey: Uint8Array, state: VaultState): Promise<void> {
  try {
    const header = decodeHeader(path, await file.read(0, HEADER_BYTES_MAX))
    verifyHeader(header, masterKey)
    const { state: readBack } = await loadRecords(file, header, masterKey, {})
    assert(readBack.revision === state.revision, 'a snapshot must read back with the same revision')
    assert(readBack.size === state.size, 'a snapshot must read back with the same number of entries')
  } catch (cause) {
    throw fileError(path, 'Cannot read back the data written to', cause)
  }
}

/**
 * Writes a duplicate of a vault under a temporary name, and renames it to `path` once it is complete, verified and durable.
 * @throws {StorageError} P2P_STORAGE_EXISTS, P2P_STORAGE_FULL, P2P_STORAGE_FAILED, P2P_STORAGE_PERMISSIONS; P2P_STORAGE_NOT_FOUND if the
 * directory does not exist
 */
export async function writeBackup(
  needs: VaultFileNeeds,
  path: string,
  header: VaultHeader,
  masterKey: Uint8Array,
  state: VaultState,
): Promise<void> {
  const { files, random } = needs
  const partialPath = `${path}.${toHex(random.bytes(4))}.partial`
  try {
    await refuseExisting(files, path)
    await writeVault(needs, partialPath, header, masterKey, state)
  } catch (error) {
    throw unwritable(path, error)
  }
  try {
    await refuseExisting(files, path)
    await files.rename(partialPath, path)
  } catch (error) {
    await files.remove(partialPath).catch(() => {})
    throw error
  }
  await files.syncDirectory(dirname(path))
}

const NO_FOLDER: ReadonlySet<string | undefined> = new Set(['ENOENT', 'ENOTDIR'])
const NOT_ALLOWED: ReadonlySet<string | undefined> = new Set(['EACCES', 'EPERM', 'EROFS'])

/** Explains why a user-chosen path cannot be written. */
function unwritable(path: string, cause: unknown): unknown {
  if (codeOf(cause) === 'P2P_STORAGE_FULL') return diskFull(path, cause)
  const code = systemCode(cause)
  const folder = dirname(path)
  if (NO_FOLDER.has(code)) {
    const message = `Directory ${folder} does not exist. Create it first`
    return new StorageError('P2P_STORAGE_NOT_FOUND', message, { path }, { cause })
  }
  if (NOT_ALLOWED.has(code)) {
    const message = `Cannot write to ${folder}. Make it writable for this user, or choose another location`
    return new StorageError('P2P_STORAGE_PERMISSIONS', message, { path }, { cause })
  }
  return cause
}

async function refuseExisting(files: Files, path: string): Promise<void> {
  if ((await files.facts(path)) !== undefined) throw exists(path)
}

/**
 * Renames the durable file `<path>.new` to `path`, and the existing vault to `<path>.previous`. Resolves once the renames are durable.
 * @throws {StorageError} P2P_STORAGE_FAILED, after which it is unknown which generation would survive a crash
 */
export async function promoteNext(files: Files, path: string): Promise<void> {
  try {
    // The new file's directory entry must be durable before the old file is renamed.
    await files.syncDirectory(dirname(path))
    if ((await files.facts(path)) !== undefined) await files.rename(path, previousPath(path))
    await files.rename(nextPath(path), path)
    await files.syncDirectory(dirname(path))
  } catch (cause) {
    throw fileError(path, 'Cannot switch to the new generation of', cause)
  }
}

/**
 * Cleans up after a crash during a snapshot. The caller must hold the vault's lock. The directory is synced first, because a killed process
 * may have renamed files without syncing it.
 * If the vault file exists, any `.new` file is treated as incomplete and removed. If the vault file has already been renamed to `.previous`,
 * the `.new` file is complete and durable ({@link promoteNext}) and becomes the vault.
 */
export async function settleGenerations(files: Files, path: string): Promise<void> {
  await files.syncDirectory(dirname(path))
  if ((await files.facts(nextPath(path))) === undefined) return
  const hasVault = (await files.facts(path)) !== undefined
  const hasPrevious = (await files.facts(previousPath(path))) !== undefined
  if (hasVault || !hasPrevious) await files.remove(nextPath(path))
  else await promoteNext(files, path)
}

/**
 * Syncs the file. A failed sync must never be retried, because the kernel may have dropped the unwritten data.
 * @throws {StorageError} P2P_STORAGE_FAILED
 */
export async function syncOrFail(file: OpenFile, path: string): Promise<void> {
  try {
    await file.sync()
  } catch (cause) {
    throw fileError(path, 'Failed to sync', cause)
  }
}

/**
 * Acquires the vault's lock.
 * @returns a function that releases it
 * @throws {StorageError} P2P_STORAGE_LOCKED
 */
export async function lockVault(files: Files, path: string): Promise<() => Promise<void>> {
  const lockPath = `${path}.lock`
  const release = await files.lock(lockPath)
  if (release) return release
  const message = `${path} is in use by another process (lock: ${lockPath}). Stop that node first, or give this node its own storage`
  throw new StorageError('P2P_STORAGE_LOCKED', message, { path, lockPath })
}

/** @throws {StorageError} P2P_STORAGE_PERMISSIONS: other users can read or write the file */
export async function checkVaultMode(files: Files, path: string): Promise<void> {
  const facts = await files.facts(path)
  if (!facts || (facts.mode & 0o077) === 0) return
  const mode = facts.mode.toString(8)
  const message = `${path} is accessible to other users (mode ${mode}). Run: chmod 600 ${path}`
  throw new StorageError('P2P_STORAGE_PERMISSIONS', message, { path, mode })
}

export function diskFull(path: string, cause: unknown): StorageError {
  const message = `No space left on the disk that holds ${path}. Nothing was changed. Free some space and try again`
  return new StorageError('P2P_STORAGE_FULL', message, { path }, { cause })
}

export function fileError(path: string, what: string, cause: unknown): StorageError {
  const message = `${what} ${path}. The vault accepts no more writes. Check the disk, then restart`
  return new StorageError('P2P_STORAGE_FAILED', message, { path }, { cause })
}

export function notFound(path: string, hasPrevious: boolean): StorageError {
  const remedy = hasPrevious
    ? `restore its previous generation: p2p storage restore ${previousPath(path)}`
    : 'check the path, or restore a backup'
  return new StorageError('P2P_STORAGE_NOT_FOUND', `There is no vault at ${path}; ${remedy}`, { path })
}

async function createFile(files: Files, path: string): Promise<OpenFile> {
  try {
    return await files.open(path, 'wx')
  } catch (error) {
    if (isDiskFull(error)) throw diskFull(path, error)
    throw systemCode(error) === 'EEXIST' ? exists(path) : error
  }
}

function exists(path: string): StorageError {
  return new StorageError('P2P_STORAGE_EXISTS', `${path} already exists. Choose another name or remove it`, { path })
}

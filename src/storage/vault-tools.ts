import { dirname } from 'node:path'
import { toHex } from '../base/binary/bytes.ts'
import type { Files } from '../base/files.ts'
import type { Random } from '../base/random.ts'
import { markRestored } from './recovery.ts'
import { makeSlot, type UnlockKey } from './key-derivation.ts'
import { nextPath, previousPath } from './vault/damage.ts'
import type { KeySlot, SlotKind, VaultHeader } from './vault/header.ts'
import { formatRecoveryKey, RECOVERY_KEY_BYTES } from './vault/recovery-key.ts'
import type { VaultState } from './vault/state.ts'
import {
  checkVaultMode,
  type LoadedVault,
  loadVault,
  lockVault,
  promoteNext,
  settleGenerations,
  writeBackup,
  writeVault,
} from './vault-file.ts'

export interface VaultToolNeeds {
  files: Files
  random: Random
}

/** Result of verifying a vault. */
export interface VaultReport {
  path: string
  storageId: string
  generation: number
  /** Length of the file. */
  bytes: number
  /** Trailing bytes from an append that a crash interrupted. They are removed at the next start. */
  tornBytes: number
  records: number
  segments: number
  revision: number
  entries: number
  slots: SlotKind[]
}

export interface ListedEntry {
  key: string
  bytes: number
  createRevision: number
  revision: number
  version: number
}

/**
 * Reads and authenticates every byte of a vault. Read-only, and safe while the node is running.
 * @throws {StorageError} P2P_STORAGE_DAMAGED (details: offset, lastGoodSeq, lastGoodRevision), P2P_STORAGE_NOT_FOUND, P2P_STORAGE_UNSUPPORTED,
 * P2P_STORAGE_UNLOCK_FAILED
 */
export async function verifyVault(files: Files, path: string, unlock: UnlockKey): Promise<VaultReport> {
  return reportOf(await loadVault(files, path, unlock))
}

/** Lists keys, sizes and revisions in key order, without values. @throws {StorageError} as {@link verifyVault} does */
export async function listVault(files: Files, path: string, unlock: UnlockKey, prefix = ''): Promise<ListedEntry[]> {
  const { state } = await loadVault(files, path, unlock)
  return [...state.range(prefix)].map(({ key, value, createRevision, revision, version }) => {
    return { key, bytes: value.byteLength, createRevision, revision, version }
  })
}

/**
 * Writes a compacted, verified backup of a vault to a new file (mode 0600). The same secrets unlock the backup, and it appears at `targetPath`
 * only once it is complete and durable. Safe while the node is running: commits acknowledged before the call are included.
 * @throws {StorageError} P2P_STORAGE_EXISTS, P2P_STORAGE_FULL, P2P_STORAGE_PERMISSIONS, or any error from {@link verifyVault}
 */
export async function backupVault(
  needs: VaultToolNeeds,
  path: string,
  unlock: UnlockKey,
  targetPath: string,
): Promise<VaultReport> {
  const { header, masterKey, state } = await loadVault(needs.files, path, unlock)
  await writeBackup(needs, targetPath, header, masterKey, state)
  return verifyVault(needs.files, targetPath, unlock)
}

/**
 * Replaces the vault with a backup and keeps the old vault as the previous generation. A coordinator that opens the restored vault requires a
 * user to confirm its state.
 * @returns a report on the restored vault, with the entry count and revision of the backup
 * @throws {StorageError} P2P_STORAGE_LOCKED if the node is running, P2P_STORAGE_FULL, or any error from {@link verifyVault} for the backup
 */
export async function restoreVault(
  needs: VaultToolNeeds,
  backupPath: string,
  unlock: UnlockKey,
  path: string,
  nowMs: number,
): Promise<VaultReport> {
  let found = { entries: 0, revision: 0 }
  const report = await replaceVault(needs, path, unlock, async () => {
    const { header, masterKey, state } = await loadVault(needs.files, backupPath, unlock)
    found = { entries: state.size, revision: state.revision }
    markRestored(state, nowMs)
    return { header: { ...header, generation: header.generation + 1 }, masterKey, state }
  })
  return { ...report, ...found }
}

/**
 * Repairs a damaged vault by keeping its records up to and including `toSeq`. Later records are lost, so run {@link verifyVault} first. The
 * damaged file is kept as the previous generation.
 * @throws {StorageError} P2P_STORAGE_LOCKED; P2P_STORAGE_DAMAGED if the damage is at or before `toSeq`, or inside the snapshot
 */
export async function repairVault(
  needs: VaultToolNeeds,
  path: string,
  unlock: UnlockKey,
  toSeq: number,
): Promise<VaultReport> {
  return replaceVault(needs, path, unlock, async () =>
    nextGeneration(await loadVault(needs.files, path, unlock, { untilSeq: toSeq })),
  )
}

/**
 * Adds or replaces the key slot for a key file, password or recovery key. The master key itself does not change; it is only encrypted
 * with the new secret. The previous generation of the vault is removed, because the old secret still unlocks it. Backups elsewhere are not
 * affected.
 * @param replacement if its kind is `recovery` and it has no secret, a new recovery key is generated and returned
 * @throws {StorageError} P2P_STORAGE_LOCKED, P2P_STORAGE_PASSWORD_INVALID, P2P_STORAGE_PERMISSIONS, or any error from {@link verifyVault}
 */
export async function rekeyVault(
  needs: VaultToolNeeds,
  path: string,
  unlock: UnlockKey,
  replacement: UnlockKey | { kind: 'recovery' },
): Promise<{ report: VaultReport; recoveryKey?: string }> {
  const { files, random } = needs
  const isNewKey = !('secret' in replacement)
  const secret = isNewKey ? formatRecoveryKey(random.bytes(RECOVERY_KEY_BYTES)) : replacement.secret
  const newUnlock: UnlockKey = { kind: replacement.kind, secret }
  const report = await replaceVault(
    needs,
    path,
    newUnlock,
    async () => {
      await checkVaultMode(files, path)
      const next = nextGeneration(await loadVault(files, path, unlock))
      const slot = await makeSlot(random, newUnlock, next.header.storageId, next.masterKey)
      return { ...next, header: { ...next.header, slots: withSlot(next.header.slots, slot) } }
    },
    async () => {
      await files.remove(previousPath(path))
      await files.syncDirectory(dirname(path))
    },
  )
  return isNewKey ? { report, recoveryKey: secret } : { report }
}

interface Generation {
  header: VaultHeader
  masterKey: Uint8Array
  state: VaultState
}

function nextGeneration({ header, masterKey, state }: LoadedVault): Generation {
  return { header: { ...header, generation: header.generation + 1 }, masterKey, state }
}

/** While holding the vault's lock, writes the state that `make` returns as the next generation, and makes that generation the current vault. */
async function replaceVault(
  needs: VaultToolNeeds,
  path: string,
  unlock: UnlockKey,
  make: () => Promise<Generation>,
  onFinished: () => Promise<void> = async () => {},
): Promise<VaultReport> {
  const { files } = needs
  await files.makeDirectory(dirname(path))
  const release = await lockVault(files, path)
  try {
    await settleGenerations(files, path)
    const { header, masterKey, state } = await make()
    await writeVault(needs, nextPath(path), header, masterKey, state)
    await promoteNext(files, path)
    await onFinished()
    return await verifyVault(files, path, unlock)
  } finally {
    await release()
  }
}

function withSlot(slots: readonly KeySlot[], slot: KeySlot): KeySlot[] {
  return [...slots.filter(({ kind }) => kind !== slot.kind), slot]
}

function reportOf(loaded: LoadedVault): VaultReport {
  const { header, state, fileBytes, end, position, segmentCount } = loaded
  return {
    path: header.path,
    storageId: toHex(header.storageId),
    generation: header.generation,
    bytes: fileBytes,
    tornBytes: fileBytes - end,
    records: position.seq - 1,
    segments: segmentCount,
    revision: state.revision,
    entries: state.size,
    slots: header.slots.map(({ kind }) => kind),
  }
}

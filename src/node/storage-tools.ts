import { basename } from 'node:path'
import { StorageError } from '../base/errors.ts'
import type { Files } from '../base/files.ts'
import { silentLogger } from '../base/logging/log.ts'
import type { NodeConfig } from '../config/index.ts'
import { systemClock, systemFiles, systemRandom, trustSystemAuthorities } from '../platform/index.ts'
import {
  backupVault,
  createPlot,
  Vault,
  hideFromGit,
  hideFromRepository,
  importLegacyArchive,
  legacyPlotPassword,
  listVault,
  openPlot,
  type PlotStep,
  readLegacyArchive,
  readVaultEntries,
  rekeyVault,
  repairVault,
  resolveUnlock,
  restoreVault,
  type UnlockKey,
  type VaultReport,
  verifyVault,
} from '../storage/index.ts'
import { updateBackupNotes } from './backup/backup-notes.ts'
import { ETCD_MEMBERSHIP_KEY } from './control/stored-role.ts'
import { entry } from './trust/identity-options.ts'
import { ComponentStack } from './lifecycle.ts'
import type { Unlock } from './unlock.ts'
import type { CoordinatorBackupSource } from './backup/open-backup.ts'

interface Access {
  storagePath: string
  plotFile: string
  unlock: Unlock
}

const PLOT_STEPS: Record<PlotStep, { fraction: number; text: string }> = {
  generating: { fraction: 0, text: 'Creating the key file' },
  checking: { fraction: 0.2, text: 'Checking the pattern in the key file' },
  writing: { fraction: 0.3, text: 'Writing the key file' },
  deriving: { fraction: 0.4, text: 'Deriving the fingerprint of the key file' },
}

const loadOffline = () => import('./coordinators/offline.ts')

const needs = { files: systemFiles, random: systemRandom }

/** Implements `p2p plot` and `p2p storage`. A vault that a node has open cannot be modified. All functions throw StorageError. */
export function createStorageTools() {
  return {
    verify: async (access: Access) => checkOf(await verifyVault(systemFiles, access.storagePath, await keyOf(access))),

    repair: async (access: Access, toSequence: number) =>
      checkOf(await repairVault(needs, access.storagePath, await keyOf(access), toSequence)),

    list: async (access: Access, prefix: string) => {
      const entries = await listVault(systemFiles, access.storagePath, await keyOf(access), prefix)
      return entries.map(({ key, bytes, revision }) => ({ key, sizeBytes: bytes, revision }))
    },

    backup: async (access: Access, file: string, config: NodeConfig) => {
      const key = await keyOf(access)
      // Read the time before opening the vault, so the backup includes every write acknowledged up to that time.
      const asOfMs = systemClock.wallMs()
      const [membership] = await readVaultEntries(systemFiles, access.storagePath, key, [ETCD_MEMBERSHIP_KEY])
      const fromEtcd =
        membership &&
        (await (await loadOffline()).backUpFromEtcd(config, membership, { unlock: key, targetPath: file }))
      const report = fromEtcd ?? (await backupVault(needs, access.storagePath, key, file))
      await hideFromRepository(systemFiles, file)
      await updateBackupNotes(systemFiles, access.storagePath, { backupMs: asOfMs })
      return { revision: report.revision, entries: report.entries, sizeBytes: report.bytes, asOfMs }
    },

    drill: async (access: Access, file: string | undefined, rootKeyName: string | undefined) => {
      // Imported lazily because it needs coordinator code, which workers do not load.
      const { drillBackup } = await import('./backup/drill.ts')
      const report = await drillBackup(file ?? access.storagePath, {
        unlock: await keyOf(access),
        ...(rootKeyName !== undefined && { rootKeyEntry: entry(rootKeyName) }),
      })
      // The key of such a vault need not be the one that opens the cluster's backups.
      const isByRecoveryKey = access.unlock.kind === 'recovery' && !report.usesEtcd
      if (isByRecoveryKey)
        await updateBackupNotes(systemFiles, access.storagePath, { recoveryKeyMs: systemClock.wallMs() })
      return report
    },

    restore: async (access: Access, file: string) => restore(access, await keyOf(access), file),

    restoreNewest: async (
      access: Access,
      backup: Pick<NonNullable<NodeConfig['backup']>, 'places' | 'credentials'>,
      cluster: string | undefined,
    ) => {
      const { withNewestBackup } = await import('./backup/fetch-backup.ts')
      trustSystemAuthorities()
      const key = await keyOf(access)
      return withNewestBackup(backup, cluster, (file) => restore(access, key, file))
    },

    openBackup: async (source: CoordinatorBackupSource, recoveryKey: string, only?: string) =>
      (await import('./backup/open-backup.ts')).openBackup(source, recoveryKey, only),

    rekey: async (access: Access, next: NewKey) => {
      const { recoveryKey } = await rekeyVault(
        needs,
        access.storagePath,
        await keyOf(access),
        await replacementOf(next),
      )
      return recoveryKey
    },

    recoverCoordinator: async (config: NodeConfig, unlock: Unlock) =>
      (await loadOffline()).recoverCoordinator(config, await keyOf({ ...config, unlock })),

    importArchive,

    generatePlot: async (file: string, onProgress: (fraction: number, text: string) => void, signal: AbortSignal) => {
      const onStep = (step: PlotStep): void => onProgress(PLOT_STEPS[step].fraction, PLOT_STEPS[step].text)
      const plot = await createPlot(needs, { path: file, onProgress: onStep, signal })
      await hideFromGit(systemFiles, file)
      onProgress(1, 'Done')
      return plotFacts(systemFiles, plot)
    },

    plotInfo: async (file: string) => plotFacts(systemFiles, await openPlot(systemFiles, file)),
  }
}

type NewKey = { kind: 'plot'; plotFile: string } | { kind: 'password'; password: string } | { kind: 'recovery' }

async function restore({ storagePath }: Access, key: UnlockKey, file: string): Promise<ReturnType<typeof checkOf>> {
  const report = await restoreVault(needs, file, key, storagePath, systemClock.wallMs())
  await updateBackupNotes(systemFiles, storagePath, { restoredFrom: basename(file) })
  return checkOf(report)
}

/** Reads the unlock key. Never creates a key file, because an existing vault opens only with its original key file. */
async function keyOf({ plotFile, unlock }: Access): Promise<UnlockKey> {
  switch (unlock.kind) {
    case 'plot':
      if ((await systemFiles.facts(plotFile)) === undefined) {
        const message = `No key file at ${plotFile}. Copy it from your backup or another node, or use the recovery key instead: export P2P_RECOVERY_KEY=P2PR-… and run this command again`
        throw new StorageError('P2P_STORAGE_PLOT_MISSING', message, { path: plotFile })
      }
      return { kind: 'plot', secret: (await openPlot(systemFiles, plotFile)).password }
    case 'password':
      return { kind: 'password', secret: unlock.password }
    case 'recovery':
      return { kind: 'recovery', secret: unlock.recoveryKey }
  }
}

/** Returns the vault's new unlock key. Creates the key file if it is missing, because a user who has lost the old key file needs a new one. */
async function replacementOf(next: NewKey): Promise<UnlockKey | { kind: 'recovery' }> {
  if (next.kind === 'recovery') return next
  if (next.kind === 'password') return { kind: 'password', secret: next.password }
  const { plotFile } = next
  const exists = (await systemFiles.facts(plotFile)) !== undefined
  const plot = exists ? await openPlot(systemFiles, plotFile) : await createPlot(needs, { path: plotFile })
  if (!exists) await hideFromGit(systemFiles, plotFile)
  return { kind: 'plot', secret: plot.password }
}

function checkOf(report: VaultReport) {
  return { sequence: report.records, entries: report.entries, sizeBytes: report.bytes, tornBytes: report.tornBytes }
}

async function plotFacts(files: Files, plot: { path: string; fingerprint: string }) {
  const facts = await files.facts(plot.path)
  if (!facts)
    throw new StorageError(
      'P2P_STORAGE_PLOT_MISSING',
      `The key file ${plot.path} was removed while this command was running`,
    )
  const mode = `0${facts.mode.toString(8)}`
  return { path: plot.path, sizeBytes: facts.sizeBytes, mode, fingerprint: plot.fingerprint }
}

/** Imports the files of a version 2 archive into the vault, creating the vault if necessary. */
async function importArchive(access: Access, archive: { file: string; unlock: Unlock; plotFile: string }) {
  const files = await readLegacyArchive(await systemFiles.readFile(archive.file), await archivePassword(archive))
  const { unlock } = await resolveUnlock(needs, {
    vaultPath: access.storagePath,
    plotPath: access.plotFile,
    ...(access.unlock.kind === 'password' && { password: access.unlock.password }),
    ...(access.unlock.kind === 'recovery' && { recoveryKey: access.unlock.recoveryKey }),
  })
  const stack = new ComponentStack(new AbortController().signal)
  const vault = await stack.start(
    new Vault(
      { ...needs, clock: systemClock, log: silentLogger },
      { path: access.storagePath, unlock, createIfMissing: true },
    ),
  )
  try {
    const keys = await importLegacyArchive(vault.store, files)
    const imported = files.map(({ path, bytes }, index) => {
      return { from: path, to: keys[index] as string, sizeBytes: bytes.byteLength }
    })
    return { imported, skipped: [], recoveryKey: vault.recoveryKey() }
  } finally {
    await stack.stop()
  }
}

/**
 * Returns the password of a version 2 archive. Version 2 derived the password from the text, length and name of the key file, and did
 * not check the file's mode.
 */
async function archivePassword({ unlock, plotFile }: { unlock: Unlock; plotFile: string }): Promise<string> {
  if (unlock.kind === 'password') return unlock.password
  const text = Buffer.from(await systemFiles.readFile(plotFile)).toString('latin1')
  return legacyPlotPassword(text, basename(plotFile))
}

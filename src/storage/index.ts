export { legacyPlotPassword, plotFingerprint, plotJoinKey, plotPassword, type UnlockKey } from './key-derivation.ts'
export { hideFolderFromGit, hideFromGit, hideFromRepository } from './git-ignore.ts'
export { isVaultLocked, readVaultEntries, vaultKeyKinds } from './inspect-vault.ts'
export { importLegacyArchive, readLegacyArchive } from './legacy-archive.ts'
export { createPlot, openPlot, type PlotStep, readPlot, writePlot } from './plot-file.ts'
export { resolveUnlock } from './unlock.ts'
export { type BackupDestination, directoryDestination } from './backup/backup-destination.ts'
export { storeBackup, clustersOf, newestBackup } from './backup/store-backup.ts'
export { s3Destination } from './backup/s3-destination.ts'
export { createRecovery } from './recovery.ts'
export { Vault, type VaultOptions } from './vault.ts'
export { vaultExists } from './vault-file.ts'
export {
  backupVault,
  listVault,
  rekeyVault,
  repairVault,
  restoreVault,
  type VaultReport,
  verifyVault,
} from './vault-tools.ts'
export { generatePlot } from './vault/plot.ts'

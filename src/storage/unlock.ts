import { StorageError } from '../base/errors.ts'
import type { Files } from '../base/files.ts'
import type { Random } from '../base/random.ts'
import type { UnlockKey } from './key-derivation.ts'
import { createPlot, openPlot, type Plot, type PlotStep } from './plot-file.ts'
import { vaultExists } from './vault-file.ts'

export interface UnlockOptions {
  vaultPath: string
  plotPath: string
  /** Takes precedence over the key file. */
  password?: string
  /** Takes precedence over both the password and the key file. */
  recoveryKey?: string
  /** Called at the start of each step in the creation of a new key file. */
  onProgress?: (step: PlotStep) => void
  signal?: AbortSignal
}

export interface ResolvedUnlock {
  unlock: UnlockKey
  /** Present if the vault is unlocked with the key file. */
  plot?: Plot
  /** Whether the key file was just created, which happens if neither a key file nor a vault existed. */
  isNewPlot: boolean
}

/**
 * Chooses the secret that unlocks the vault: the recovery key, the password or the key file. A key file is created on first start. It is
 * never created if a vault already exists, because a new key file could not unlock that vault.
 * @throws {StorageError} P2P_STORAGE_PLOT_MISSING, with recovery options; P2P_STORAGE_PLOT_PERMISSIONS, P2P_STORAGE_PLOT_INVALID
 */
export async function resolveUnlock(
  needs: { files: Files; random: Random },
  options: UnlockOptions,
): Promise<ResolvedUnlock> {
  const { vaultPath, plotPath, password, recoveryKey, onProgress, signal } = options
  if (recoveryKey !== undefined) return { unlock: { kind: 'recovery', secret: recoveryKey }, isNewPlot: false }
  if (password !== undefined) return { unlock: { kind: 'password', secret: password }, isNewPlot: false }
  const isNewPlot = (await needs.files.facts(plotPath)) === undefined
  if (isNewPlot && (await vaultExists(needs.files, vaultPath))) throw plotMissing(plotPath, vaultPath)
  const plot = isNewPlot
    ? await createPlot(needs, { path: plotPath, ...(onProgress && { onProgress }), ...(signal && { signal }) })
    : await openPlot(needs.files, plotPath)
  return { unlock: { kind: 'plot', secret: plot.password }, plot, isNewPlot }
}

function plotMissing(plotPath: string, vaultPath: string): StorageError {
  const message =
    `The key file for the vault ${vaultPath} is missing from ${plotPath}. A new key file would not open this vault. ` +
    'To recover, copy the key file from its backup or from another node that shares it (scp, then chmod 600). ' +
    'If the vault has a password, you can start with --manual-password instead. Otherwise, set P2P_RECOVERY_KEY and create a new key file: "p2p storage rekey --new-plot ' +
    `${plotPath} --config FILE"`
  return new StorageError('P2P_STORAGE_PLOT_MISSING', message, { plotPath, vaultPath })
}

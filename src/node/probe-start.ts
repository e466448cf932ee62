import { parseJsonValue } from '../base/store/control-store.ts'
import { messageOf, P2PError } from '../base/errors.ts'
import type { NodeRole } from '../base/cluster/identity.ts'
import { explainSystemError } from '../base/system/system-errors.ts'
import type { NodeConfig, NodeSecrets } from '../config/index.ts'
import { type CertificateFacts, parseJoinToken, readCertificate } from '../pki/index.ts'
import { systemFiles as files, systemRandom as random } from '../platform/index.ts'
import {
  isVaultLocked,
  readPlot,
  readVaultEntries,
  resolveUnlock,
  vaultExists,
  vaultKeyKinds,
} from '../storage/index.ts'
import { ROLE_KEY, type StoredRole } from './control/stored-role.ts'
import { identityOptions } from './trust/identity-options.ts'

/** An error that would prevent a node from starting. */
export interface StartFailure {
  step: 'plot' | 'lock' | 'vault' | 'join-token' | 'acme'
  message: string
  code: string | undefined
}

/** Result of a dry run of a node's start. */
export interface StartProbe {
  failures: StartFailure[]
  /** Whether a process has the vault open. */
  isLocked: boolean
  /** `needs-password`: the vault is password-protected and no password was provided. */
  vault: 'unread' | 'needs-password' | 'intact'
  /** The role that `p2p coordinators` has given the node. It overrides the configured role. */
  role?: NodeRole
  /** The node's own certificate, if the vault has one. */
  certificate?: CertificateFacts
  /** The cluster's root certificate, if the vault has one. */
  root?: CertificateFacts
}

/** Runs the read-only steps of a node's start and collects their errors. Safe to call while the node is running. */
export async function probeStart(config: NodeConfig, secrets: NodeSecrets): Promise<StartProbe> {
  const { storagePath, plotFile, acme } = config
  const probe: StartProbe = { failures: [], isLocked: false, vault: 'unread' }
  const attempt = async (step: StartFailure['step'], run: () => unknown): Promise<boolean> => {
    try {
      await run()
      return true
    } catch (thrown) {
      const error = explainSystemError(thrown, config.stateDirectory)
      probe.failures.push({ step, message: messageOf(error), code: error instanceof P2PError ? error.code : undefined })
      return false
    }
  }
  const usesPlot = secrets.password === undefined && secrets.recoveryKey === undefined
  const hasKey = await attempt(
    'plot',
    async () => usesPlot && (await files.facts(plotFile)) && readPlot(files, plotFile),
  )
  await attempt('lock', async () => (probe.isLocked = await isVaultLocked(files, storagePath)))
  if (hasKey) await attempt('vault', async () => Object.assign(probe, await readVault(config, secrets)))
  const { joinToken } = secrets
  if (config.role === 'worker' && joinToken !== undefined) await attempt('join-token', () => parseJoinToken(joinToken))
  const caFile = (probe.role ?? config.role) === 'coordinator' ? acme?.caFile : undefined
  if (caFile !== undefined) await attempt('acme', () => files.readFile(caFile))
  return probe
}

async function readVault(config: NodeConfig, { password, recoveryKey }: NodeSecrets): Promise<Partial<StartProbe>> {
  const { storagePath: vaultPath, plotFile: plotPath } = config
  // Stop here if there is no vault, because `resolveUnlock` would create a key file.
  if (!(await vaultExists(files, vaultPath))) return {}
  if (password === undefined && recoveryKey === undefined && (await files.facts(vaultPath))) {
    const kinds = await vaultKeyKinds(files, vaultPath)
    if (kinds.includes('password') && !kinds.includes('plot')) return { vault: 'needs-password' }
  }
  const secret = password === undefined ? recoveryKey !== undefined && { recoveryKey } : { password }
  const { unlock } = await resolveUnlock({ files, random }, { vaultPath, plotPath, ...secret })
  const [roleEntry] = await readVaultEntries(files, vaultPath, unlock, [ROLE_KEY])
  const stored = roleEntry && (parseJsonValue(roleEntry) as StoredRole)
  const { entries } = stored ?? identityOptions(config)
  const [certificate, root] = await readVaultEntries(files, vaultPath, unlock, [entries.certificate, entries.trust])
  return {
    vault: 'intact',
    ...(stored && { role: stored.role }),
    ...(certificate && { certificate: readCertificate(certificate) }),
    ...(root && { root: readCertificate(root) }),
  }
}

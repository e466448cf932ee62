import { createPrivateKey, X509Certificate } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { StorageError } from '../../base/errors.ts'
import { silentLogger } from '../../base/logging/log.ts'
import { authoritySource, CertificateAuthority } from '../../pki/coordinator/index.ts'
import { CredentialRenewer } from '../../pki/index.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import { Vault, restoreVault, type UnlockKey } from '../../storage/index.ts'
import { ETCD_MEMBERSHIP_KEY } from '../control/stored-role.ts'
import { entry } from '../trust/identity-options.ts'
import { ComponentStack } from '../lifecycle.ts'

export interface DrillOptions {
  unlock: UnlockKey
  /** Name of the vault entry that holds the root CA's private key. Set only if the configuration overrides the default name. */
  rootKeyEntry?: string | undefined
}

/** Result of a restore drill. */
export interface DrillReport {
  entries: number
  revision: number
  sizeBytes: number
  /** Cluster name and root fingerprint; absent for a worker's vault. */
  cluster?: string
  fingerprint?: string
  /** Set for the vault of one of several coordinators, or of a voter. It does not contain the cluster's state. */
  usesEtcd?: true
}

/** Names of the vault entries in which the drill stores its test certificate. They are written only to the restored vault. */
const ENTRIES = { certificate: 'drill/certificate', key: 'drill/key', trust: 'drill/trust' }

/**
 * Restores a backup (a path or its bytes) into a temporary directory, reads every entry, starts its certificate authority and issues a test
 * certificate. Does not touch the backup, the cluster or the network.
 * @throws {P2PError} if a coordinator could not start from the backup
 */
export async function drillBackup(
  backup: string | Uint8Array,
  { unlock, rootKeyEntry = entry('ca_key.key') }: DrillOptions,
): Promise<DrillReport> {
  const folder = await mkdtemp(join(tmpdir(), 'p2p-drill-'))
  const stack = new ComponentStack(new AbortController().signal)
  try {
    const path = join(folder, 'vault')
    const file = typeof backup === 'string' ? backup : join(folder, 'backup')
    if (typeof backup !== 'string') await writeFile(file, backup, { mode: 0o600 })
    const {
      entries,
      revision,
      bytes: sizeBytes,
    } = await restoreVault({ files, random }, file, unlock, path, clock.wallMs())
    const needs = { clock, random, log: silentLogger }
    const { store } = await stack.start(new Vault({ ...needs, files }, { path, unlock, createIfMissing: false }))
    const report = { entries, revision, sizeBytes }
    if (await store.get(ETCD_MEMBERSHIP_KEY)) return { ...report, usesEtcd: true }
    if ((await store.get('pki/root')) === undefined) return report
    const ca = await stack.start(new CertificateAuthority({ ...needs, store }, { rootKeyEntry }))
    const rootKey = await store.get(rootKeyEntry)
    const root = new X509Certificate(ca.trust.ca_certificate)
    if (!rootKey || !keyMatches(root, rootKey.value)) {
      throw damagedError(`the root private key (${rootKeyEntry}) is missing`)
    }
    await certify(stack, ca, store)
    return { ...report, cluster: ca.cluster, fingerprint: ca.trust.ca_fingerprint }
  } finally {
    await stack.stop().catch(() => {})
    await rm(folder, { recursive: true, force: true })
  }
}

async function certify(stack: ComponentStack, ca: CertificateAuthority, store: ControlStore): Promise<void> {
  const names = { dnsNames: () => ['localhost'], ipAddresses: () => [] }
  const options = { nodeId: 'drill', role: 'coordinator', entries: ENTRIES, ...names } as const
  const needs = { store, clock, random, log: silentLogger }
  const credentials = await stack.start(new CredentialRenewer(needs, authoritySource(ca, 'drill'), options))
  const [leaf, issuer] = credentials
    .current()
    .certificateChainPem.split(/(?<=-----END CERTIFICATE-----)/)
    .filter((pem) => pem.includes('BEGIN'))
    .map((pem) => new X509Certificate(pem))
  const root = new X509Certificate(ca.trust.ca_certificate)
  if (leaf && issuer && leaf.verify(issuer.publicKey) && issuer.verify(root.publicKey)) return
  throw damagedError('its certificate authority cannot issue valid certificates because the keys do not match')
}

function keyMatches(certificate: X509Certificate, keyPem: Uint8Array): boolean {
  try {
    return certificate.checkPrivateKey(createPrivateKey(Buffer.from(keyPem)))
  } catch {
    return false
  }
}

function damagedError(why: string): StorageError {
  return new StorageError('P2P_STORAGE_DAMAGED', `Cannot restore a coordinator from this backup: ${why}`)
}

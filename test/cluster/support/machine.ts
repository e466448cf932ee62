import type { ControlStore } from '../../../src/base/store/control-store.ts'
import type { NodeSigner, NodeVerifier, RevocationList } from '../../../src/base/secrets/credentials.ts'
import type { NodeId, NodeRole } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { ReleasablePeers } from '../../../src/base/cluster/peer.ts'
import type { Clock } from '../../../src/base/time.ts'
import { createRecordSigner, createRecordVerifier, Gossip, type VerifiedChains } from '../../../src/network/index.ts'
import type { CredentialRenewer } from '../../../src/pki/index.ts'
import { SimulatedDisk, SimulatedRandom } from '../../../src/testing/index.ts'
import type { Vault } from '../../../src/storage/index.ts'
import { openVault, VAULT_PATH } from '../../unit/storage/support.ts'

/** The credentials that a process presents to its peers, and the state it uses to verify theirs. */
export interface Identity {
  credentials: CredentialRenewer
  revocations: RevocationList
  signer: NodeSigner
  verifier: NodeVerifier
  proof?: { certificateChainPem: string; signature: Uint8Array }
}

const BACKUP_PATH = '/data/backup'
const BYTES = new TextEncoder().encode('a handshake')

/** A machine and its disk. Each start creates a new process; the disk persists. */
export class Machine {
  /** The node ID, or a different name if this machine is a clone. */
  readonly name: string
  readonly nodeId: NodeId
  readonly role: NodeRole
  readonly random: SimulatedRandom
  disk: SimulatedDisk
  address: string
  /** Whether the operators want this machine to be a member. */
  belongs = true
  /** True from restoring a backup onto its disk until the next start. */
  isRestored = false
  /** Set once its process has a certificate. */
  identity: Identity | undefined
  /** Set once its process has joined the cluster. */
  gossip: Gossip | undefined
  /** Aborted when the power is cut. */
  power = new AbortController()
  /** The fingerprint it displays while waiting for approval. */
  shown: string | undefined
  token: string | undefined
  #vault: Vault | undefined

  constructor(nodeId: NodeId, role: NodeRole, address: string, seed: number, name: string = nodeId) {
    this.name = name
    this.nodeId = nodeId
    this.role = role
    this.address = address
    this.random = new SimulatedRandom(seed)
    this.disk = new SimulatedDisk(this.random.fork())
  }

  async openStore(clock: Clock): Promise<ControlStore> {
    this.disk.killProcess()
    this.#vault = await openVault({ needs: { files: this.disk, clock, random: this.random.fork(), log: silentLogger } })
    return this.#vault.store
  }

  /** Backs up the vault while it is in use. */
  async backUp(): Promise<Uint8Array> {
    await this.#vault?.backup(BACKUP_PATH)
    const backup = this.disk.contentOf(BACKUP_PATH)
    await this.disk.remove(BACKUP_PATH)
    return backup
  }

  /** Replaces the disk with one that contains only the backup. */
  restore(backup: Uint8Array): void {
    this.useCopy(backup)
    this.isRestored = true
  }

  /** Replaces the disk with one that contains a plain copy of a vault, not marked as restored. */
  useCopy(vault: Uint8Array): void {
    this.disk = new SimulatedDisk(this.random.fork())
    this.disk.overwrite(VAULT_PATH, vault)
  }

  identify(
    credentials: CredentialRenewer,
    revocations: RevocationList,
    { clock, chains }: { clock: Clock; chains: VerifiedChains },
  ): Identity {
    const signer = createRecordSigner(credentials)
    this.identity = {
      credentials,
      revocations,
      signer,
      verifier: createRecordVerifier({ credentials, revocations, clock, chains }),
    }
    return this.identity
  }

  /** Whether this machine accepts the other's certificate, using the checks applied to member records. */
  accepts({ nodeId, identity: other }: Machine): boolean {
    if (!this.identity || !other) return false
    const { certificateChainPem } = other.signer
    // Signing is slow, so reuse the signature while the certificate is unchanged.
    if (other.proof?.certificateChainPem !== certificateChainPem) {
      other.proof = { certificateChainPem, signature: other.signer.sign(BYTES) }
    }
    return this.identity.verifier.verify(BYTES, other.proof.signature, certificateChainPem)?.nodeId === nodeId
  }

  async joinGossip(
    { clock, peers }: { clock: Clock; peers: ReleasablePeers },
    { credentials, revocations, signer, verifier }: Identity,
    seeds: readonly string[],
    serialOf: (peer: NodeId) => string | undefined,
  ): Promise<Gossip> {
    const random = this.random.fork()
    const record = () => ({
      addresses: [this.address],
      certificateSerial: credentials.certificate().serial,
      trustedRoots: credentials.trust().roots,
    })
    const gossip = new Gossip(
      { clock, peers, random, log: silentLogger, signer, verifier, revocations, interfaces: () => [] },
      {
        nodeId: this.nodeId,
        role: this.role,
        cluster: credentials.identity().cluster,
        softwareVersion: '4.0.0',
        record: { ...record(), capacity: { cpus: 4, memoryBytes: 2 ** 33 } },
        seeds,
        intervalMsMin: 5_000,
        intervalMsMax: 30_000,
        compressionEnabled: false,
        compressionThresholdBytes: 0,
      },
    )
    credentials.onChange(() => gossip.update(record()))
    await gossip.start(this.power.signal)
    // Like the real transport, close connections that use a revoked certificate.
    revocations.onChange(() => {
      for (const channel of peers.list()) {
        if (revocations.isRevoked(serialOf(channel.peer.nodeId) ?? '')) channel.close('revoked')
      }
    })
    this.gossip = gossip
    return gossip
  }
}

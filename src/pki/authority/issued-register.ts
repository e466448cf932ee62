import {
  type ControlStore,
  type Entry,
  jsonValue,
  type StoreWrite,
  type Transaction,
} from '../../base/store/control-store.ts'
import type { RevocationList } from '../../base/secrets/credentials.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { isGatewayHolder, type IssuedCertificate } from '../contract/enrolment.ts'
import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import { BACKDATE_MS_MAX } from './authority-store.ts'
import type { IssuedRecord, RevokedRecord } from './sealed-record.ts'
import { type TransactionStep, transactSteps } from '../../base/store/transact-steps.ts'

export const ISSUED_PREFIX = 'pki/issued/'
const NODE_PREFIX = 'pki/nodes/'
/**
 * Number of expired certificates to keep on record per node; the newest are kept. A node's certificate may expire while the node is offline.
 * The node then presents its newest certificate or, if the last renewal response was lost, the certificate before that.
 */
const EXPIRED_RETAINED_PER_NODE = 8

/** Returns when a certificate was issued. If the record lacks that time, it is derived from the validity period and the backdating rule. */
export function issuedAtMs({
  issued_at_ms: atMs,
  not_before_ms: notBeforeMs,
  not_after_ms: notAfterMs,
}: Pick<IssuedCertificate, 'issued_at_ms' | 'not_before_ms' | 'not_after_ms'>): number {
  return atMs ?? notBeforeMs + Math.min(BACKDATE_MS_MAX, (notAfterMs - notBeforeMs) / 3)
}

/** Identifies the key that owns a node ID. */
export interface NodeEntry {
  node_id: NodeId
  role: NodeRole
  /** Fingerprint of the key in the node's latest certificate. Only this key may repeat a join request to get a certificate again. */
  key_fingerprint: string
  /** DNS names approved by a user. They carry over to later certificates. */
  approved_dns_names: string[]
  /** Set while the node is revoked. All of its certificates then count as revoked, regardless of their own records. */
  revoked_at_ms?: number
  /** Set if the node was revoked because it was permanently removed from the cluster. */
  is_removed?: true
}

/** A stored {@link NodeEntry} with its revision, for compare-and-swap updates. */
export interface NodeHolder extends NodeEntry {
  revision: number
}

/** A certificate to record. The certificate, its holder and the changes in `alongside` are written in one commit. */
export interface Registration {
  certificate: IssuedRecord & { role: NodeRole }
  /** The holder entry as it was when the decision to issue was made. The registration fails if the entry has changed since then. */
  holder: NodeHolder | undefined
  approvedDnsNames: string[]
  /** Whether to revoke the node's earlier certificates first, because a user approved replacing their key. */
  isReplacement: boolean
  alongside: Transaction | undefined
  nowMs: number
}

/** Keeps track of all issued certificates and of the key that owns each node ID, both in memory and in the control store. */
export class IssuedRegister implements RevocationList {
  readonly #store: ControlStore
  readonly #certificates = new Map<string, IssuedRecord>()
  /** Records of each node, by serial. */
  readonly #ofNode = new Map<NodeId, Map<string, IssuedRecord>>()
  readonly #holders = new Map<NodeId, NodeHolder>()
  readonly #revokedSerials = new Set<string>()
  readonly #revokedKeys = new Set<string>()
  /**
   * Certificates that count as revoked only because their node's entry is marked as revoked. Before the node's entry is replaced, each of
   * these certificates must be marked as revoked in its own record.
   */
  readonly #unmarked = new Map<string, IssuedRecord>()
  readonly #listeners = new Listeners()

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    for (const entry of await this.#store.range(ISSUED_PREFIX)) this.#remember(parse(entry) as IssuedRecord)
    for (const entry of await this.#store.range(NODE_PREFIX)) {
      const holder = parse(entry) as NodeEntry
      this.#holders.set(holder.node_id, { ...holder, revision: entry.revision })
      if (holder.revoked_at_ms !== undefined) this.#revokeInMemory(holder.node_id, holder.revoked_at_ms)
    }
  }

  certificate(serial: string): IssuedRecord | undefined {
    return this.#certificates.get(serial)
  }

  /** Lists all records, in order of issue. */
  certificates(): IssuedRecord[] {
    return [...this.#certificates.values()].sort((a, b) => a.not_before_ms - b.not_before_ms)
  }

  /** Lists the server certificates in use. A certificate is in use if it is the account's newest certificate for at least one of its names. */
  newestOfServers(): IssuedRecord[] {
    return [...this.#ofNode.values()].flatMap((ofHolder) => {
      const records = [...ofHolder.values()].filter(({ role }) => role === 'server')
      const newest = new Map<string, number>()
      for (const { names = [], not_before_ms: sinceMs } of records) {
        for (const name of names) newest.set(name, Math.max(sinceMs, newest.get(name) ?? 0))
      }
      return records.filter(({ names = [], not_before_ms: sinceMs }) =>
        names.some((name) => newest.get(name) === sinceMs),
      )
    })
  }

  /** Counts the valid certificates of a node. */
  validCount(nodeId: NodeId, nowMs: number): number {
    return this.#recordsOf(nodeId).filter((record) => record.not_after_ms > nowMs && record.revoked_at_ms === undefined)
      .length
  }

  holder(nodeId: NodeId): NodeHolder | undefined {
    return this.#holders.get(nodeId)
  }

  /** Returns the key fingerprints from the node's retained certificate records. */
  keysOf(nodeId: NodeId): string[] {
    return [...new Set(this.#recordsOf(nodeId).map((record) => record.key_fingerprint))]
  }

  isRevoked(serialHex: string): boolean {
    return this.#revokedSerials.has(serialHex)
  }

  /** Whether a certificate for this key was ever revoked. */
  isRevokedKey(keyFingerprint: string): boolean {
    return this.#revokedKeys.has(keyFingerprint)
  }

  /** Marks the certificates of dropped issuing CAs as untrusted. The caller is responsible for persisting the list of dropped CAs. */
  revokeIssuing(serials: readonly string[]): void {
    const before = this.#revokedSerials.size
    for (const serial of serials) this.#revokedSerials.add(serial)
    if (this.#revokedSerials.size !== before) this.#notify()
  }

  /** Lists the nodes that have a valid certificate. */
  validNodes(nowMs: number): NodeId[] {
    return [...this.#holders.keys()].filter((nodeId) => this.validCount(nodeId, nowMs) > 0)
  }

  /** Calls the listener after each revocation. */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /** Records a certificate. @returns false if the holder or a condition in `alongside` has changed, in which case the caller must decide again */
  async register(registration: Registration): Promise<boolean> {
    const { certificate, holder, alongside, nowMs } = registration
    const earlier = this.#recordsOf(certificate.node_id)
    const revoked = registration.isReplacement ? revokedAt(earlier, nowMs) : []
    const evicted = registration.isReplacement ? [] : outdatedRecords(earlier, nowMs)
    const entry: NodeEntry = {
      node_id: certificate.node_id,
      role: certificate.role,
      key_fingerprint: certificate.key_fingerprint,
      approved_dns_names: registration.approvedDnsNames,
    }
    let isRecorded = false
    const recording: TransactionStep = {
      operations: [putCertificate(certificate), putNode(entry), ...(alongside?.operations ?? [])],
      onDurable: (revision) => {
        isRecorded = true
        this.#remember(certificate)
        this.#holders.set(entry.node_id, { ...entry, revision })
      },
    }
    const compares = [nodeCompare(certificate.node_id, holder), ...(alongside?.compares ?? [])]
    try {
      await transactSteps(
        this.#store,
        [
          ...earlier.filter(({ serial }) => this.#unmarked.has(serial)).map((record) => this.#revocationStep(record)),
          ...revoked.map((record) => ({
            operations: [putCertificate(record)],
            onDurable: () => this.#remember(record),
          })),
          recording,
          ...evicted.map((record) => this.#deletionStep(record)),
        ],
        compares,
      )
    } finally {
      if (revoked.length > 0) this.#notify()
    }
    return isRecorded
  }

  /** Records a server certificate, which has no node ID. */
  async registerServer(record: IssuedRecord, alongside: StoreWrite[], nowMs: number): Promise<void> {
    const evicted = outdatedRecords(this.#recordsOf(record.node_id), nowMs)
    const recording: TransactionStep = {
      operations: [putCertificate(record), ...alongside],
      onDurable: () => this.#remember(record),
    }
    await transactSteps(this.#store, [recording, ...evicted.map((old) => this.#deletionStep(old))])
  }

  /** Revokes one certificate. @returns false if it is already revoked or does not exist */
  async revokeSerial(serial: string, nowMs: number, reason?: number): Promise<boolean> {
    const record = this.#certificates.get(serial)
    if (!record || record.revoked_at_ms !== undefined) return false
    const revoked = { ...record, revoked_at_ms: nowMs, ...(reason !== undefined && { revocation_reason: reason }) }
    await this.#store.transact({ operations: [putCertificate(revoked)] })
    this.#remember(revoked)
    this.#notify()
    return true
  }

  /**
   * Revokes every certificate of the node, including expired ones, which could otherwise be used to renew. The first commit marks the node,
   * which revokes them all; the individual records are updated no later than when the node rejoins. Revoking a node again resets its
   * revocation time, so tokens created since the first revocation no longer admit it.
   * @param isRemoved whether the node has permanently left the cluster
   * @returns the newly revoked certificates; empty if the node is unknown or was already revoked
   */
  async revokeNode(nodeId: NodeId, nowMs: number, isRemoved = false): Promise<IssuedRecord[]> {
    for (;;) {
      const holder = this.#holders.get(nodeId)
      const revoked = revokedAt(this.#recordsOf(nodeId), nowMs)
      if (!holder) return []
      const { revision: _, ...entry }: NodeHolder = {
        ...holder,
        revoked_at_ms: nowMs,
        ...(isRemoved && { is_removed: true }),
      }
      let isRevoked = false
      const revocation: TransactionStep = {
        operations: [putNode(entry)],
        onDurable: (revision) => {
          isRevoked = true
          this.#holders.set(nodeId, { ...entry, revision })
          this.#revokeInMemory(nodeId, nowMs)
          if (revoked.length > 0) this.#notify()
        },
      }
      const compares = [nodeCompare(nodeId, holder)]
      await transactSteps(this.#store, [revocation, ...revoked.map((record) => this.#revocationStep(record))], compares)
      // If a certificate was issued concurrently, the revision has changed and the commit fails. The next attempt revokes that certificate
      // too.
      if (isRevoked) return revoked
    }
  }

  /**
   * Reapplies a revocation that was lost when this register was restored from a backup. For a node, this also revokes all renewals of the
   * revoked certificate, but not the certificates that were issued after the node was readmitted. For a server, only the given certificate is
   * revoked.
   */
  async recall(record: RevokedRecord): Promise<void> {
    const isOne = record.role === 'server' && !isGatewayHolder(record.node_id)
    const revoked = isOne ? [record] : this.#revokedWith(record)
    const { role } = record
    if (role !== 'server' && !(await this.#recallHolder({ ...record, role }, revoked))) return this.recall(record)
    const steps = revoked.map((one) => ({
      operations: [putCertificate(one)],
      onDurable: () => this.#remember(one),
    }))
    // The given record is written last, so that an interrupted recovery is run again.
    await transactSteps(this.#store, steps)
    this.#notify()
  }

  /** @returns false if the holder changed concurrently and the caller must retry */
  async #recallHolder(record: RevokedRecord & { role: NodeRole }, revoked: readonly IssuedRecord[]): Promise<boolean> {
    const { node_id: nodeId, role, key_fingerprint: key, revoked_at_ms: revokedAtMs } = record
    const holder = this.#holders.get(nodeId)
    const isOut =
      holder?.revoked_at_ms === undefined
        ? !holder || revoked.some((one) => one.key_fingerprint === holder.key_fingerprint)
        : holder.revoked_at_ms < revokedAtMs
    if (!isOut) return true
    const { revision: _, ...known } = holder ?? { role, key_fingerprint: key, approved_dns_names: [], revision: 0 }
    const entry: NodeEntry = { ...known, node_id: nodeId, revoked_at_ms: revokedAtMs }
    // If the node is being readmitted concurrently, the readmission wins.
    const compares = [nodeCompare(nodeId, holder)]
    const { succeeded, revision } = await this.#store.transact({ compares, operations: [putNode(entry)] })
    if (succeeded) this.#holders.set(nodeId, { ...entry, revision })
    return succeeded
  }

  /**
   * Returns the records to store as revoked: this certificate, all other certificates that its node held at the time, and any later renewals
   * of those certificates.
   */
  #revokedWith(record: RevokedRecord): IssuedRecord[] {
    const serials = new Set([record.serial])
    const keys = new Set([record.key_fingerprint])
    const others = this.#recordsOf(record.node_id)
      .filter((one) => one.revoked_at_ms === undefined && one.serial !== record.serial)
      .sort((a, b) => issuedAtMs(a) - issuedAtMs(b))
      .filter((one) => {
        const isOut =
          issuedAtMs(one) <= record.revoked_at_ms || keys.has(one.key_fingerprint) || serials.has(one.renews ?? '')
        if (isOut) keys.add(one.key_fingerprint)
        if (isOut) serials.add(one.serial)
        return isOut
      })
    return [...others.map((one) => ({ ...one, revoked_at_ms: record.revoked_at_ms })), record]
  }

  /** Marks a certificate's own record as revoked, to match its node's entry. */
  #revocationStep(record: IssuedRecord): TransactionStep {
    return { operations: [putCertificate(record)], onDurable: () => this.#unmarked.delete(record.serial) }
  }

  #deletionStep(record: IssuedRecord): TransactionStep {
    return {
      operations: [{ type: 'delete', key: ISSUED_PREFIX + record.serial }],
      onDurable: () => this.#forget(record),
    }
  }

  #revokeInMemory(nodeId: NodeId, nowMs: number): void {
    for (const record of revokedAt(this.#recordsOf(nodeId), nowMs)) {
      this.#remember(record)
      this.#unmarked.set(record.serial, record)
    }
  }

  #recordsOf(nodeId: NodeId): IssuedRecord[] {
    return [...(this.#ofNode.get(nodeId)?.values() ?? [])]
  }

  #remember(record: IssuedRecord): void {
    this.#certificates.set(record.serial, record)
    const ofNode = this.#ofNode.get(record.node_id) ?? new Map<string, IssuedRecord>()
    this.#ofNode.set(record.node_id, ofNode.set(record.serial, record))
    if (record.revoked_at_ms === undefined) return
    this.#revokedSerials.add(record.serial)
    this.#revokedKeys.add(record.key_fingerprint)
  }

  #forget(record: IssuedRecord): void {
    this.#certificates.delete(record.serial)
    this.#ofNode.get(record.node_id)?.delete(record.serial)
  }

  #notify(): void {
    this.#listeners.emit()
  }
}

function nodeCompare(nodeId: NodeId, holder: NodeHolder | undefined): { key: string; revision: number } {
  return { key: NODE_PREFIX + nodeId, revision: holder?.revision ?? 0 }
}

function putNode(entry: NodeEntry): StoreWrite {
  return { type: 'put', key: NODE_PREFIX + entry.node_id, value: jsonValue(entry) }
}

function putCertificate(record: IssuedRecord): StoreWrite {
  return { type: 'put', key: ISSUED_PREFIX + record.serial, value: jsonValue(record) }
}

function revokedAt(records: readonly IssuedRecord[], nowMs: number): IssuedRecord[] {
  return records
    .filter((record) => record.revoked_at_ms === undefined)
    .map((record) => ({ ...record, revoked_at_ms: nowMs }))
}

/** Records that can be deleted: expired, never revoked, and not among the newest. */
function outdatedRecords(records: readonly IssuedRecord[], nowMs: number): IssuedRecord[] {
  return records
    .filter((record) => record.not_after_ms < nowMs && record.revoked_at_ms === undefined)
    .sort((a, b) => b.not_after_ms - a.not_after_ms)
    .slice(EXPIRED_RETAINED_PER_NODE)
}

const decoder = new TextDecoder()

function parse(entry: Entry): unknown {
  return JSON.parse(decoder.decode(entry.value))
}

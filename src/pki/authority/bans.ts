import { createHash } from 'node:crypto'
import type { Component } from '../../base/component.ts'
import { type ControlStore, jsonValue, type StoreWrite, type Transaction } from '../../base/store/control-store.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { NodeBan } from '../contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Applicant } from '../enrolment/pending-queue.ts'

const PREFIX = 'pki/bans/'
const LIFTED_PREFIX = 'pki/lifted-bans/'
/** Maximum number of active bans. The same limit applies separately to lifted bans. Bans are held in memory because every join checks them. */
const BANS_MAX = 10_000
/**
 * Workers store a duplicate of each ban. This is the maximum number of key fingerprints in that duplicate. Older keys are omitted, but they are still
 * rejected because their certificates were revoked.
 */
const SEALED_KEYS_MAX = 8

/** The latest ban state of a node: either active or lifted. */
export interface BanRecord extends NodeBan {
  /**
   * Set once the ban is lifted. The record is kept because a worker may still hold a stale duplicate of the ban, which would otherwise reinstate
   * the ban after the coordinator is restored from a backup.
   */
  lifted_at_ms?: number
}

export interface BansNeeds {
  store: ControlStore
  /** Adds and verifies the HMAC on ban records. Workers store these records in case the coordinator is restored from a backup. */
  ca: { sealBan(ban: BanRecord): string; openBan(sealed: string): BanRecord | undefined }
}

/** The node IDs and keys that may not join by any method, whether with a join token, a shared key file or manual approval. */
export class Bans implements Component {
  readonly name = 'bans'
  readonly #needs: BansNeeds
  readonly #records = new Map<NodeId, BanRecord>()
  /** Ban records, indexed by the ID under which workers store them. */
  readonly #byId = new Map<string, BanRecord>()
  readonly #keys = new Map<string, NodeId>()
  readonly #listeners = new Listeners()

  constructor(needs: BansNeeds) {
    this.#needs = needs
  }

  async start(): Promise<void> {
    const decoder = new TextDecoder()
    const { store } = this.#needs
    for (const { value } of [...(await store.range(LIFTED_PREFIX)), ...(await store.range(PREFIX))])
      this.#remember(JSON.parse(decoder.decode(value)) as BanRecord)
    this.#indexKeys()
  }

  async stop(): Promise<void> {}

  /** Lists the bans, newest first. */
  list(): NodeBan[] {
    return [...this.#records.values()].filter(isInForce).sort((a, b) => b.banned_at_ms - a.banned_at_ms)
  }

  /**
   * Adds a ban. If the node is already banned, the existing keys and reason carry over.
   * @throws {PkiError} P2P_PKI_BUSY if there are already 10,000 bans
   */
  async add(ban: NodeBan): Promise<NodeBan> {
    const before = this.#records.get(ban.node_id)
    const earlier = before && isInForce(before) ? before : undefined
    if (!earlier && this.list().length >= BANS_MAX) {
      throw new PkiError(
        'P2P_PKI_BUSY',
        `The limit of ${BANS_MAX} banned nodes has been reached. Lift a ban first with: p2p nodes unban`,
      )
    }
    const keys = [...new Set([...(earlier?.key_fingerprints ?? []), ...ban.key_fingerprints])]
    const merged = {
      ...earlier,
      ...ban,
      key_fingerprints: keys,
      banned_at_ms: timestampAfter(before, ban.banned_at_ms),
    }
    await this.#put(merged)
    return merged
  }

  /** Removes a ban. @throws {PkiError} P2P_PKI_REQUEST_UNKNOWN when the node is not banned */
  async lift(nodeId: NodeId, nowMs: number): Promise<NodeBan> {
    const ban = this.#records.get(nodeId)
    if (!ban || !isInForce(ban)) {
      throw new PkiError('P2P_PKI_REQUEST_UNKNOWN', `${nodeId} is not banned`, { nodeId })
    }
    await this.#put({ ...ban, lifted_at_ms: timestampAfter(ban, nowMs) })
    return ban
  }

  /** Refuses a banned applicant. @throws {PkiError} P2P_PKI_BANNED when its name or its key is banned */
  check({ node_id: nodeId, fingerprint }: Applicant): void {
    const ofName = this.#records.get(nodeId)
    const banned = ofName && isInForce(ofName) ? nodeId : this.#keys.get(fingerprint)
    if (banned === undefined) return
    const what =
      banned === nodeId ? `Node ID ${nodeId} is banned` : `The key of ${nodeId} belongs to ${banned}, which is banned`
    throw new PkiError(
      'P2P_PKI_BANNED',
      `${what} from this cluster. An admin can lift the ban with: p2p nodes unban ${banned}`,
      {
        nodeId: banned,
      },
    )
  }

  /** Returns a transaction condition for issuing a certificate: the node ID must not have been banned in the meantime. */
  notBanned(nodeId: NodeId): NonNullable<Transaction['compares']> {
    return [{ key: PREFIX + nodeId, revision: 0 }]
  }

  /** Returns the IDs of the ban records. Workers store their duplicates under these IDs. */
  ids(): Iterable<string> {
    return this.#byId.keys()
  }

  /** Returns a ban record in the form that workers store, authenticated with an HMAC. */
  sealed(id: string): string | undefined {
    const record = this.#byId.get(id)
    return (
      record && this.#needs.ca.sealBan({ ...record, key_fingerprints: record.key_fingerprints.slice(-SEALED_KEYS_MAX) })
    )
  }

  /**
   * Recovers bans from the duplicates that workers stored. A duplicate is used only if it is authentic and newer than the backup.
   * @returns the recovered records
   */
  async recall(sealed: readonly string[]): Promise<BanRecord[]> {
    const recalled: BanRecord[] = []
    for (const text of sealed) {
      const record = this.#needs.ca.openBan(text)
      if (!record || changedAtMs(record) <= changedAtMs(this.#records.get(record.node_id))) continue
      await this.#put(record)
      recalled.push(record)
    }
    return recalled
  }

  /** Calls the listener after each change. @returns a function that removes it */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  async #put(record: BanRecord): Promise<void> {
    const [key, other] = isInForce(record) ? [PREFIX, LIFTED_PREFIX] : [LIFTED_PREFIX, PREFIX]
    const operations: StoreWrite[] = [
      { type: 'put', key: key + record.node_id, value: jsonValue(record) },
      { type: 'delete', key: other + record.node_id },
    ]
    const lifted = [...this.#records.values()].filter((one) => !isInForce(one))
    const evicted = lifted.length >= BANS_MAX ? lifted[0] : undefined
    if (evicted) operations.unshift({ type: 'delete', key: LIFTED_PREFIX + evicted.node_id })
    await this.#needs.store.transact({ operations })
    if (evicted) this.#forget(evicted)
    this.#remember(record)
    this.#indexKeys()
    this.#listeners.emit()
  }

  #remember(record: BanRecord): void {
    const before = this.#records.get(record.node_id)
    if (before) this.#forget(before)
    this.#records.set(record.node_id, record)
    this.#byId.set(idOf(record), record)
  }

  #forget(record: BanRecord): void {
    this.#records.delete(record.node_id)
    this.#byId.delete(idOf(record))
  }

  #indexKeys(): void {
    this.#keys.clear()
    for (const { node_id: nodeId, key_fingerprints: keys } of this.list())
      for (const key of keys) this.#keys.set(key, nodeId)
  }
}

function isInForce({ lifted_at_ms: liftedAtMs }: BanRecord): boolean {
  return liftedAtMs === undefined
}

function changedAtMs(record: BanRecord | undefined): number {
  return record?.lifted_at_ms ?? record?.banned_at_ms ?? -1
}

/** Returns a timestamp later than the previous change, even if the clock was set back. */
function timestampAfter(last: BanRecord | undefined, nowMs: number): number {
  return Math.max(nowMs, changedAtMs(last) + 1)
}

/** Returns the ID of a ban record. The ID has the format of a certificate serial, because workers index records by serial. */
function idOf(record: BanRecord): string {
  const text = `ban ${record.node_id} ${changedAtMs(record)}`
  return createHash('sha256').update(text).digest('hex').slice(0, 40)
}

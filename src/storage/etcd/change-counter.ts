import type { EtcdClient } from './client.ts'
import { dataKeyId, keysOf } from './key-names.ts'
import {
  changedAt,
  createdAt,
  decode,
  encode,
  type KeyValue,
  prefixRange,
  putRequest,
  type RangeResponse,
  type TxnResponse,
} from './wire.ts'

/** The highest count that a coordinator has seen. Counts are comparable only under the same data key, because each move into etcd starts at 0. */
export interface SeenChanges {
  keyId: string
  count: number
}

/**
 * Detects that etcd was restored from a snapshot. The leader writes one key shortly after it has committed changes. The version of that key
 * falls only in a restore. Revisions would not do: a restore can raise them, and so can other users of the same etcd.
 */
export class ChangeCounter {
  readonly #keyId: string
  readonly #keys: ReturnType<typeof keysOf>
  #seen = 0
  /** The amount by which earlier restores have lowered the version. It still counts, so that each restore is reported once. */
  #lost = 0
  /** Set if an increment in this term found a lower count than expected. Further increments can hide that from {@link catchUp}. */
  #hasDecreased = false

  constructor(keyspace: { cluster: string; dataKey: Uint8Array }) {
    this.#keyId = dataKeyId(keyspace)
    this.#keys = keysOf(keyspace)
  }

  get seen(): SeenChanges {
    return { keyId: this.#keyId, count: this.#seen }
  }

  /** Adopts a count that this node has stored or another coordinator has seen. */
  adopt(seen: SeenChanges | undefined): void {
    if (seen?.keyId === this.#keyId) this.#seen = Math.max(this.#seen, seen.count)
  }

  /** Notes the count in the election's keys, which a coordinator reads between its terms. */
  observe(election: readonly KeyValue[]): void {
    const { version, lost } = this.#parse(election)
    this.#lost = lost
    this.#seen = Math.max(this.#seen, lost + version)
    this.#hasDecreased = false
  }

  /** Raises the count, unless the term has ended. Safe to repeat. @throws {EtcdError} */
  async increment(client: EtcdClient, fence: { key: string; createRevision: number }): Promise<void> {
    const expected = this.#seen
    const lost = this.#lost
    const { succeeded, responses } = await client.call<TxnResponse>('kv/txn', {
      compare: [createdAt(fence.key, fence.createRevision)],
      success: [{ request_put: { key: encode(this.#keys.changes), prev_kv: true } }],
    })
    if (!succeeded) return
    const before = lost + Number(responses?.[0]?.response_put?.prev_kv?.version ?? 0)
    this.#hasDecreased ||= before < expected
    this.#seen = Math.max(this.#seen, before + 1)
  }

  /**
   * Checks whether etcd has lost commits. If so, calls `report` and then raises the count to the one that was seen. Only the leader calls this.
   * @returns whether commits were lost
   * @throws {EtcdError} or the error from `report`
   */
  async catchUp({ client }: { client: EtcdClient }, report: () => Promise<void>): Promise<boolean> {
    // An increment that finishes during the read may be missing from it.
    const expected = this.#seen
    const range = prefixRange(this.#keys.election)
    const { kvs = [] } = await client.call<RangeResponse>('kv/range', range, { isRepeatable: true })
    const { version, lost, lostRevision } = this.#parse(kvs)
    if (lost + version >= expected && !this.#hasDecreased) return false
    await report()
    const raised = Math.max(lost, expected - version)
    const compare = [changedAt(this.#keys.lost, lostRevision)]
    await client.call('kv/txn', { compare, success: [putRequest(this.#keys.lost, String(raised))] })
    return true
  }

  #parse(election: readonly KeyValue[]): { version: number; lost: number; lostRevision: number } {
    const find = (name: string): KeyValue | undefined => election.find(({ key }) => key === encode(name))
    const lost = find(this.#keys.lost)
    return {
      version: Number(find(this.#keys.changes)?.version ?? 0),
      lost: Number(decode(lost?.value).toString()),
      lostRevision: Number(lost?.mod_revision ?? 0),
    }
  }
}

import type { ChangeEvent, Entry, StoreWrite } from '../../base/store/control-store.ts'
import type { Commit, SnapshotHead } from './records.ts'
import { SortedKeys } from './sorted-keys.ts'

/**
 * The stored keys at one revision, in memory. Commits are applied in order and always give the same
 * result, so that replaying the journal rebuilds exactly what was acknowledged.
 */
export class VaultState {
  readonly #entries = new Map<string, Entry>()
  readonly #keys = new SortedKeys()
  #revision = 0
  #bytes = 0

  get revision(): number {
    return this.#revision
  }

  /** Number of keys. */
  get size(): number {
    return this.#entries.size
  }

  /** Bytes of all keys and values. */
  get bytes(): number {
    return this.#bytes
  }

  get(key: string): Entry | undefined {
    return this.#entries.get(key)
  }

  /** Yields the entries whose key starts with `prefix`, in key order. Do not modify the state during iteration. */
  *range(prefix: string): Generator<Entry, void, undefined> {
    for (const key of this.#keys.withPrefix(prefix)) yield this.#entries.get(key) as Entry
  }

  /** Initialises the state from a snapshot. Call it once on a fresh state, before restoring entries. */
  restoreHead(head: SnapshotHead): void {
    this.#revision = head.revision
  }

  /** @throws {RangeError} if the entry conflicts with the state restored so far */
  restoreEntry(entry: Entry): void {
    if (this.#entries.has(entry.key)) throw new RangeError('a key occurs twice in the snapshot')
    if (entry.revision > this.#revision) throw new RangeError('an entry is newer than its snapshot')
    this.#set(entry)
  }

  /**
   * Applies a commit and advances to its revision.
   * @returns the events for watchers; deleting a missing key produces no event
   * @throws {RangeError} if the commit is not the next revision
   */
  apply(commit: Commit): ChangeEvent[] {
    if (commit.revision !== this.#revision + 1) {
      throw new RangeError(`revision ${commit.revision} cannot follow ${this.#revision}`)
    }
    this.#revision = commit.revision
    return commit.changes.flatMap((change) => this.#change(change))
  }

  #change(change: StoreWrite): ChangeEvent[] {
    if (change.type === 'put') return [{ type: 'put', entry: this.#put(change.key, change.value) }]
    return this.#delete(change.key) ? [{ type: 'delete', key: change.key, revision: this.#revision }] : []
  }

  #put(key: string, value: Uint8Array): Entry {
    const previous = this.#entries.get(key)
    const entry: Entry = {
      key,
      value,
      createRevision: previous?.createRevision ?? this.#revision,
      revision: this.#revision,
      version: (previous?.version ?? 0) + 1,
    }
    if (previous) this.#unindex(previous)
    else this.#keys.add(key)
    this.#index(entry)
    return entry
  }

  #set(entry: Entry): void {
    this.#keys.add(entry.key)
    this.#index(entry)
  }

  #delete(key: string): boolean {
    const entry = this.#entries.get(key)
    if (!entry) return false
    this.#unindex(entry)
    this.#keys.delete(key)
    return true
  }

  #index(entry: Entry): void {
    this.#entries.set(entry.key, entry)
    this.#bytes += entryBytes(entry)
  }

  #unindex(entry: Entry): void {
    this.#entries.delete(entry.key)
    this.#bytes -= entryBytes(entry)
  }
}

function entryBytes(entry: Entry): number {
  return entry.key.length + entry.value.byteLength
}

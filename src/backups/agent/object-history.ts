/* Puts a bucket together from several backups: a full one and its interim backups, and for a restore to a time the ones that follow it. */
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { setImmediate } from 'node:timers/promises'
import { readArchive, type RemovedObject } from '../../buckets/agent/objects/object-archive.ts'
import type { BucketObject } from '../../buckets/agent/objects/object-client.ts'
import { ObjectNames } from '../../buckets/agent/objects/object-names.ts'

const ROWS_PER_TURN = 1_000

export interface ObjectArchive {
  /** Whether it has every object, rather than the changes since another backup. */
  isWhole: boolean
  read(): AsyncIterable<Uint8Array>
}

/** What the archives so far have said about a key. Only `settled` is final. */
type KeyState = 'settled' | 'written later' | 'removed later' | 'removed sometime'

/** Chooses, for each key, the newest version that is no later than a time. */
export class ObjectHistory {
  /** They were deleted soon after that time. */
  readonly undeleted = new ObjectNames()
  /** They were deleted around that time, perhaps before it. */
  readonly doubtful = new ObjectNames()
  /** They were overwritten around that time, perhaps more than once. */
  readonly reverted = new ObjectNames()
  /** They were written soon after that time, and no backup has an earlier version. */
  readonly newer = new ObjectNames()
  readonly #untilMs: number

  constructor(untilMs = Infinity) {
    this.#untilMs = untilMs
  }

  /** An object's content must be read before the next object. @param archives the one that counts most comes first */
  async *objectsIn(archives: readonly ObjectArchive[]): AsyncGenerator<BucketObject> {
    using states = await KeyStates.open()
    let isPastWhole = false

    for (const archive of archives) {
      for await (const entry of readArchive(archive.read())) {
        const state = states.get(entry.key) ?? (isPastWhole ? 'removed sometime' : undefined)
        const next = state === 'settled' ? state : this.#stateAfter(entry)
        if (next !== state) states.set(entry.key, next)
        if ('removedMs' in entry) continue

        if (state === 'settled' || next !== 'settled') {
          for await (const _ of entry.content) continue
          continue
        }

        if (state === 'removed later') this.undeleted.add(entry.key)
        if (state === 'removed sometime') this.doubtful.add(entry.key)
        if (state === 'written later') this.reverted.add(entry.key)
        yield entry
      }
      isPastWhole ||= archive.isWhole
    }

    for await (const key of states.writtenLater()) this.newer.add(key)
  }

  #stateAfter(entry: BucketObject | RemovedObject): KeyState {
    if (!('removedMs' in entry)) return (entry.modifiedMs ?? 0) > this.#untilMs ? 'written later' : 'settled'
    if (entry.removedMs <= this.#untilMs) return 'settled'
    return entry.isExact ? 'removed later' : 'removed sometime'
  }
}

/** A map that may be larger than the memory. SQLite moves it to a temporary file without a name. */
class KeyStates implements Disposable {
  readonly #database: DatabaseSync
  readonly #select: StatementSync
  readonly #replace: StatementSync

  static async open(): Promise<KeyStates> {
    const { DatabaseSync } = await import('node:sqlite')
    return new KeyStates(new DatabaseSync(''))
  }

  constructor(database: DatabaseSync) {
    // A second index keeps the search for `written later` from scanning every key.
    database.exec(`PRAGMA journal_mode = OFF; CREATE TABLE states (key BLOB PRIMARY KEY, state TEXT) WITHOUT ROWID;
      CREATE INDEX later ON states (key) WHERE state = 'written later'`)
    this.#database = database
    this.#select = database.prepare('SELECT state FROM states WHERE key = ?')
    this.#replace = database.prepare('REPLACE INTO states VALUES (?, ?)')
  }

  get(key: string): KeyState | undefined {
    return this.#select.get(Buffer.from(key))?.['state'] as KeyState | undefined
  }

  set(key: string, state: KeyState): void {
    this.#replace.run(Buffer.from(key), state)
  }

  async *writtenLater(): AsyncGenerator<string> {
    const rows = this.#database.prepare("SELECT key FROM states INDEXED BY later WHERE state = 'written later'")
    let count = 0
    for (const { key } of rows.iterate()) {
      yield Buffer.from(key as Uint8Array).toString()
      if (++count % ROWS_PER_TURN === 0) await setImmediate()
    }
  }

  [Symbol.dispose](): void {
    this.#database.close()
  }
}

/* An index lists the objects that a backup of a bucket has, so that the next one needs to read only the others. It is a cache: see ADR 94. */
import { type FileHandle, mkdir, open, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type Clock, HOUR_MS, type Timer } from '../../base/time.ts'
import type { ListedObject } from '../../buckets/agent/objects/object-client.ts'
import type { RemovedObject } from '../../buckets/agent/objects/object-archive.ts'

const UNFINISHED = 'unfinished'

export interface ObjectIndexesNeeds {
  clock: Clock
  stateDirectory: string
  /** Lists the services on this node that use a data directory. */
  usersOf(directory: string): string[]
}

/** Stores the indexes of this node's buckets, one file for each backup, and deletes those of buckets that have left. */
export class ObjectIndexes {
  readonly #needs: ObjectIndexesNeeds
  readonly #root: string
  #sweeping: Timer | undefined

  constructor(needs: ObjectIndexesNeeds) {
    this.#needs = needs
    this.#root = join(needs.stateDirectory, 'bucket-indexes')
  }

  async load(): Promise<void> {
    if ((await namesIn(this.#root)).length > 0) this.#sweepRegularly()
  }

  stop(): void {
    this.#sweeping?.cancel()
  }

  /** @param parent the backup to compare with. It is ignored if this node lacks its index */
  async begin(bucket: string, parent: string | undefined): Promise<ObjectComparison> {
    const folder = join(this.#root, bucket)
    await mkdir(folder, { recursive: true, mode: 0o700 })
    this.#sweepRegularly()

    const hasParent = (await namesIn(folder)).some((name) => name === parent)
    return new ObjectComparison(this.#needs.clock, folder, hasParent ? parent : undefined)
  }

  #sweepRegularly(): void {
    // What cannot be deleted now is tried again in an hour.
    this.#sweeping ??= this.#needs.clock.every(HOUR_MS, () => void this.#sweep().catch(() => {}))
  }

  async #sweep(): Promise<void> {
    for (const bucket of await namesIn(this.#root))
      if (this.#needs.usersOf(bucket).length === 0) await rm(join(this.#root, bucket), { recursive: true, force: true })
  }
}

/** Compares a bucket's listing with an index, and writes the next one. Both are in the order of their keys, so neither is held in memory. */
export class ObjectComparison {
  /** Undefined if every object counts as changed. */
  readonly parent: string | undefined
  readonly #clock: Clock
  readonly #folder: string

  constructor(clock: Clock, folder: string, parent: string | undefined) {
    this.#clock = clock
    this.#folder = folder
    this.parent = parent
  }

  async *changesIn(pages: AsyncIterable<ListedObject[]>): AsyncGenerator<ListedObject | RemovedObject> {
    await using next = await open(join(this.#folder, UNFINISHED), 'w', 0o600)
    await using file = this.parent === undefined ? undefined : await open(join(this.#folder, this.parent))
    const earlier = new IndexReader(file)
    const removed = (line: string): RemovedObject => ({ key: keyIn(line), removedMs: this.#clock.wallMs() })

    for await (const page of pages) {
      const lines = page.map(lineOf)
      await next.writeFile(lines.map((line) => `${line}\n`).join(''))

      for (const [position, object] of page.entries()) {
        let line = earlier.current ?? (await earlier.fill())
        while (line !== undefined && line !== lines[position] && comesBefore(keyIn(line), object.key)) {
          yield removed(line)
          line = earlier.advance() ?? (await earlier.fill())
        }

        const isUnchanged = line === lines[position]
        if (isUnchanged || (line !== undefined && keyIn(line) === object.key)) earlier.advance()
        if (!isUnchanged) yield object
      }
    }

    for (let line; (line = earlier.current ?? (await earlier.fill())) !== undefined; earlier.advance())
      yield removed(line)

    // After a power cut, a partial index would hide deletions.
    await next.sync()
  }

  /**
   * Keeps the new index, and that of the parent in case the leader never learns of this backup.
   * @param unread the keys that the next backup must try again
   */
  async commit(id: string, unread: ReadonlySet<string>): Promise<void> {
    if (unread.size > 0) await this.#markAsChanged(unread)
    await rename(join(this.#folder, UNFINISHED), join(this.#folder, id))
    for (const name of await namesIn(this.#folder))
      if (name !== id && name !== this.parent) await rm(join(this.#folder, name), { force: true })
  }

  /** Spoils the ETag of their lines, in place. */
  async #markAsChanged(keys: ReadonlySet<string>): Promise<void> {
    await using file = await open(join(this.#folder, UNFINISHED), 'r+')
    const reader = new IndexReader(file)
    let offset = 0
    for (let line; (line = reader.current ?? (await reader.fill())) !== undefined; reader.advance()) {
      if (keys.has(keyIn(line))) await file.write('?', offset + line.indexOf(' ') + 1)
      offset += line.length + 1
    }
    await file.sync()
  }
}

/** Reads lines, and waits only once for each block of them. */
class IndexReader {
  readonly #blocks: AsyncIterator<string> | undefined
  #lines: string[] = []
  #position = 0
  #partial = ''

  constructor(file: FileHandle | undefined) {
    this.#blocks = file && blocksOf(file)
  }

  /** Undefined if {@link fill} must be called. */
  get current(): string | undefined {
    return this.#lines[this.#position]
  }

  advance(): string | undefined {
    return this.#lines[++this.#position]
  }

  /** @returns the current line, or undefined at the end of the file */
  async fill(): Promise<string | undefined> {
    while (this.current === undefined) {
      const block = await this.#blocks?.next()
      if (!block || block.done) return undefined

      this.#lines = (this.#partial + block.value).split('\n')
      this.#partial = this.#lines.pop() ?? ''
      this.#position = 0
    }
    return this.current
  }
}

async function* blocksOf(file: FileHandle): AsyncGenerator<string> {
  const buffer = Buffer.allocUnsafe(64 * 1_024)
  for (let length; (length = (await file.read(buffer)).bytesRead) > 0; ) yield buffer.toString('latin1', 0, length)
}

/** The time changes with every write, even one that changes only the metadata. */
function lineOf({ key, etag, sizeBytes, modifiedMs }: ListedObject): string {
  return `${encodeURIComponent(key)} ${etag} ${sizeBytes} ${modifiedMs}`
}

function keyIn(line: string): string {
  return decodeURIComponent(line.slice(0, line.indexOf(' ')))
}

/** S3 sorts by UTF-8, and JavaScript by UTF-16. */
function comesBefore(a: string, b: string): boolean {
  return Buffer.compare(Buffer.from(a), Buffer.from(b)) < 0
}

function namesIn(folder: string): Promise<string[]> {
  return readdir(folder).catch(() => [])
}

import { type FileHandle, stat } from 'node:fs/promises'
import { DeployError } from '../../base/errors.ts'
import { BLOCK_BYTES, writeAll, writeInBlocks } from './chunks.ts'
import { freeBytesOf } from './data-disks.ts'
import type { BytePath } from './data-entries.ts'
import type { DataTree, TreeItem } from './data-tree.ts'
import { firstPass, isUnchanged, listAll } from './first-pass.ts'
import type { TreeEntry } from './tree-program.ts'

/** A consistent snapshot of a data directory in a temporary file. The service has to stop only for the files that changed while it was made. */
export class DataSnapshot {
  readonly #root: string
  readonly #tree: DataTree
  readonly #file: FileHandle
  readonly #copied = new Map<BytePath, string | undefined>()
  readonly #offsets = new Map<BytePath, number>()
  #sizeBytes = 0
  #inode: bigint | undefined
  #entries: readonly TreeEntry[] = []

  constructor(root: string, tree: DataTree, file: FileHandle) {
    this.#root = root
    this.#tree = tree
    this.#file = file
  }

  /** Copies the files while the service runs. */
  async begin(signal: AbortSignal): Promise<void> {
    this.#inode = (await stat(this.#root, { bigint: true })).ino
    const files = (await listAll(this.#tree)).filter(({ kind }) => kind === 'file')
    await this.#append(files, firstPass(this.#tree, this.#root, files, this.#copied), signal)
  }

  /** Copies what has changed since. The service must be stopped. */
  async complete(signal: AbortSignal): Promise<void> {
    // A container would still see the previous directory.
    if ((await stat(this.#root, { bigint: true })).ino !== this.#inode)
      throw new Error('The data was replaced meanwhile')
    this.#entries = await listAll(this.#tree)
    const changed = this.#entries.filter((entry) => entry.kind === 'file' && !isUnchanged(entry, this.#copied))
    await this.#append(changed, this.#tree.withContent(changed), signal)
  }

  /** Reads the completed snapshot. Each chunk is valid only until the next is requested. */
  *items(): Generator<TreeItem> {
    const buffer = Buffer.allocUnsafe(BLOCK_BYTES)
    const file = this.#file
    async function* content(offset: number, sizeBytes: number): AsyncGenerator<Uint8Array> {
      for (let done = 0; done < sizeBytes; ) {
        const { bytesRead } = await file.read(buffer, 0, Math.min(BLOCK_BYTES, sizeBytes - done), offset + done)
        if (bytesRead === 0) throw new Error('The temporary file of the backup was truncated')
        done += bytesRead
        yield buffer.subarray(0, bytesRead)
      }
    }
    for (const entry of this.#entries)
      yield {
        entry,
        content: entry.kind === 'file' ? content(this.#offsets.get(entry.path) as number, entry.sizeBytes) : undefined,
      }
  }

  async #append(files: readonly TreeEntry[], items: AsyncIterable<TreeItem>, signal: AbortSignal): Promise<void> {
    const neededBytes = files.reduce((sum, entry) => sum + (entry.kind === 'file' ? entry.sizeBytes : 0), 0)
    if (neededBytes > (await freeBytesOf(this.#root)) / 2)
      throw new DeployError('P2P_ARTIFACT_NO_ROOM', 'A temporary copy would take more than half of the free disk space')
    await writeInBlocks(this.#contents(items), async (block) => {
      signal.throwIfAborted()
      await writeAll(this.#file, block)
    })
  }

  async *#contents(items: AsyncIterable<TreeItem>): AsyncGenerator<Uint8Array> {
    for await (const { entry, content = [] } of items) {
      this.#offsets.set(entry.path, this.#sizeBytes)
      for await (const chunk of content) {
        this.#sizeBytes += chunk.length
        yield chunk
      }
    }
  }
}

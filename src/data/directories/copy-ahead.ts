/*
 * The first pass of a move, which copies the data while the service runs. The second pass is the ordinary stream, limited to what has changed
 * since; see docs/internals/deployment.md.
 */
import { createHash } from 'node:crypto'
import { z } from 'zod'
import { CHUNK_BYTES_MAX, joinChunks } from '../../bundles/index.ts'
import type { BytePath } from './data-entries.ts'
import { type DataItem, FORMAT } from './data-stream.ts'
import type { TreeItem } from './data-tree.ts'
import { BLOCK_BYTES, isZero, sentEntry, SET_ID_BITS } from './send-data.ts'
import type { TreeEntry } from './tree-program.ts'

const REMOVED_PER_ITEM = 50

const NAME = /^(?!\.\.?$)[^/\0]+$/
const REMOVED = z.object({
  removed: z.array(z.string().refine((path) => path.split('/').every((name) => NAME.test(name)))),
})

/** Begins a stream that is a tar archive of container volumes. */
const VOLUMES_FOLLOW = { isArchive: true } as const

/** An item of either pass. `removed` lists what the second pass deletes, and marks that pass as limited to the changes. */
export type MoveItem = DataItem | typeof VOLUMES_FOLLOW | { removed: readonly BytePath[] }

/** Hard links must arrive together, and the second pass reports what it does not preserve. */
export function isCopiedAhead(entry: TreeEntry): boolean {
  if (entry.kind === 'file') return !entry.isLinked && (entry.mode & SET_ID_BITS) === 0
  return entry.kind === 'directory' || entry.kind === 'link'
}

/** Converts a first pass to the stream that a `DataReceiver` writes. */
export async function* aheadItems(items: AsyncIterable<TreeItem>): AsyncGenerator<DataItem> {
  yield { format: FORMAT }
  const directories: { path: BytePath; mode: number; modifiedMs: number }[] = []
  let entries = 0
  for await (const { entry, content = [] } of items) {
    if (entry.kind === 'directory')
      directories.push({ path: entry.path, mode: entry.mode, modifiedMs: entry.modifiedMs })
    if (entry.path === '' || entry.kind === 'skipped') continue
    const sent = sentEntry(entry)
    entries++
    yield { entry: sent }
    if (sent.kind !== 'file') continue
    const hash = createHash('sha256')
    for await (const chunk of content) {
      for (let at = 0; at < chunk.length; at += CHUNK_BYTES_MAX) {
        const part = Buffer.from(chunk.buffer, chunk.byteOffset + at, Math.min(CHUNK_BYTES_MAX, chunk.length - at))
        const isHole = sent.isSparse && part.length >= BLOCK_BYTES && isZero(part)
        hash.update(isHole ? `${part.length};` : part)
        yield isHole ? { hole: part.length } : part
      }
    }
    yield { sha256: hash.digest('hex') }
  }
  for (const close of directories.reverse()) yield { close }
  yield { entries }
}

export async function* aheadArchive(archive: AsyncIterable<Uint8Array>): AsyncGenerator<MoveItem> {
  yield VOLUMES_FOLLOW
  yield* joinChunks(archive, CHUNK_BYTES_MAX / 4)
}

/** Yields at least one item. */
export function* removedItems(removed: readonly BytePath[]): Generator<MoveItem> {
  for (let at = 0; at === 0 || at < removed.length; at += REMOVED_PER_ITEM)
    yield { removed: removed.slice(at, at + REMOVED_PER_ITEM) }
}

export interface MoveStream {
  isArchive: boolean
  removed: BytePath[] | undefined
  rest: AsyncIterable<unknown>
  close: () => Promise<void>
}

/** Reads the items that precede the data of a stream. */
export async function readPreamble(stream: AsyncIterable<unknown>): Promise<MoveStream> {
  const iterator = stream[Symbol.asyncIterator]()
  const close = async (): Promise<void> => void (await iterator.return?.().catch(() => {}))
  let removed: BytePath[] | undefined
  let isArchive = false
  for (;;) {
    const first = await iterator.next()
    const keys = first.done || first.value instanceof Uint8Array ? undefined : Object.keys(first.value as object).join()
    if (keys === 'isArchive') isArchive = true
    else if (keys === 'removed') (removed ??= []).push(...REMOVED.parse(first.value).removed)
    else if (keys !== '') return { isArchive, removed, rest: resumed(first, iterator), close }
  }
}

async function* resumed(first: IteratorResult<unknown>, iterator: AsyncIterator<unknown>): AsyncGenerator {
  for (let next = first; !next.done; next = await iterator.next()) yield next.value
}

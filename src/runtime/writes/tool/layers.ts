/*
 * Reads the layers of an overlay file system. The app may change its layer meanwhile, so no link is ever followed.
 * Paths are Latin-1 strings with one character for each byte, because a file's name need not be valid UTF-8.
 */
import {
  closeSync,
  constants,
  type Dirent,
  lstatSync,
  opendirSync,
  openSync,
  readlinkSync,
  readSync,
  realpathSync,
  type Stats,
} from 'node:fs'
import { HEAD_BYTES } from '../../../base/services/database-files.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import { nameOf, parentOf, pathInSandbox, TEMPORARY_ROOT } from './recognise.ts'

const MISSING_CODES: readonly unknown[] = ['ENOENT', 'ENOTDIR', 'ELOOP']
/** Opening a FIFO would otherwise wait for a writer. */
const READ_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

export interface LayerEntry {
  layer: Layer
  path: string
  type: 'file' | 'folder' | 'link' | 'other'
}

export function bytesOf(path: string): Buffer {
  return Buffer.from(path, 'latin1')
}

export function bytePathOf(text: string): string {
  return Buffer.from(text).toString('latin1')
}

/** A directory tree. Its methods treat whatever has vanished, or lies behind a link, as missing. */
export class Layer {
  readonly #root: string
  readonly #temporary: string | undefined
  readonly #mounted: ReadonlyMap<string, string>
  #open: { folder: string; pinned: string } | undefined

  /**
   * @param temporary a directory that appears as {@link TEMPORARY_ROOT}
   * @param mounted by their paths in the layer, files that are stored elsewhere. {@link list} does not add them
   */
  constructor(directory: string, temporary?: string, mounted: ReadonlyMap<string, string> = new Map()) {
    this.#mounted = mounted
    this.#root = realpathSync.native(directory, 'latin1')
    this.#temporary = temporary && realpathSync.native(temporary, 'latin1')
  }

  get mountedPaths(): string[] {
    return [...this.#mounted.keys()]
  }

  list(folder: string, countMax: number): LayerEntry[] {
    const entries: LayerEntry[] = []
    this.#inFolder(folder, (pinned) => {
      const directory = opendirSync(pinned, { encoding: 'latin1' })
      try {
        for (let each = directory.readSync(); each && entries.length < countMax; each = directory.readSync())
          entries.push({ layer: this, path: folder === '' ? each.name : `${folder}/${each.name}`, type: typeOf(each) })
      } finally {
        directory.closeSync()
      }
    })
    return entries
  }

  stat(path: string): Stats | undefined {
    return this.at(path, (pinned) => lstatSync(pinned, { throwIfNoEntry: false }))
  }

  head(path: string): string {
    return this.withFile(path, readHead) ?? ''
  }

  /** Keeps a folder open during `work`, which makes each access to one of its files much cheaper. */
  within(folder: string, work: () => void): void {
    this.#inFolder(folder, (pinned) => {
      this.#open = { folder, pinned }
      try {
        work()
      } finally {
        this.#open = undefined
      }
    })
  }

  withFile<T>(path: string, use: (descriptor: number) => T): T | undefined {
    return this.at(path, (pinned) => withOpen(pinned, READ_FLAGS, use))
  }

  /** Passes on a name for the entry that stays in its folder, even if a link replaces that folder. */
  at<T>(path: string, use: (pinned: Buffer) => T): T | undefined {
    const mounted = this.#mounted.get(path)
    if (mounted !== undefined) return use(bytesOf(mounted))

    return this.#inFolder(parentOf(path), (pinned) => use(bytesOf(`${pinned}/${nameOf(path)}`)))
  }

  #placeOf(folder: string): string {
    const inSandbox = folder === TEMPORARY_ROOT ? '' : pathInSandbox(folder)
    if (this.#temporary !== undefined && inSandbox !== undefined) return this.#temporary + inSandbox
    return folder === '' ? this.#root : `${this.#root}/${folder}`
  }

  #inFolder<T>(folder: string, use: (pinned: string) => T): T | undefined {
    const expected = this.#placeOf(folder)
    try {
      if (this.#open?.folder === folder) return use(this.#open.pinned)
      return withOpen(bytesOf(expected), READ_FLAGS | constants.O_DIRECTORY, (descriptor) => {
        const pinned = `/proc/self/fd/${descriptor}`
        return readlinkSync(pinned, 'latin1') === expected ? use(pinned) : undefined
      })
    } catch (error) {
      if (MISSING_CODES.includes(systemCode(error))) return undefined
      throw error
    }
  }
}

/** What an instance has written, over what its image or build has shipped. */
export class LayerStack {
  readonly upper: Layer
  /** The topmost comes first. */
  readonly lowers: readonly Layer[]

  constructor(upper: Layer, lowers: readonly Layer[]) {
    this.upper = upper
    this.lowers = lowers
  }

  shippedIn(path: string): Layer | undefined {
    return this.lowers.find((layer) => layer.stat(path) !== undefined)
  }

  /** Opening a shipped file for writing, or changing its owner, puts it in the upper layer with its old time. */
  isUnchanged(path: string): boolean {
    const shipped = this.shippedIn(path)?.stat(path)
    const written = shipped && this.upper.stat(path)
    return written !== undefined && written.size === shipped?.size && written.mtimeMs === shipped.mtimeMs
  }
}

/** Yields everything below a folder, parents first. An entry hides those of lower layers, as does a whiteout. */
export function* walk(layers: readonly Layer[], folder: string, countMax: number): Generator<LayerEntry> {
  const pending = [{ folder, layers }]
  let left = countMax

  for (const next of pending) {
    const entries = next.layers.flatMap((layer) => layer.list(next.folder, left))
    for (const [path, stack] of Map.groupBy(entries, (entry) => entry.path)) {
      yield stack[0] as LayerEntry
      if (--left === 0) return

      const end = stack.findIndex(({ type }) => type !== 'folder')
      const merged = end === -1 ? stack : stack.slice(0, end)
      if (merged.length > 0) pending.push({ folder: path, layers: merged.map(({ layer }) => layer) })
    }
  }
}

function readHead(descriptor: number): string {
  const buffer = Buffer.allocUnsafe(HEAD_BYTES)
  return buffer.toString('latin1', 0, readSync(descriptor, buffer))
}

function typeOf(entry: Dirent): LayerEntry['type'] {
  if (entry.isFile()) return 'file'
  if (entry.isDirectory()) return 'folder'
  return entry.isSymbolicLink() ? 'link' : 'other'
}

function withOpen<T>(path: Buffer, flags: number, use: (descriptor: number) => T): T {
  const descriptor = openSync(path, flags)
  try {
    return use(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

import {
  chmodSync,
  constants,
  copyFileSync,
  fstatSync,
  lchownSync,
  linkSync,
  mkdirSync,
  readlinkSync,
  rmSync,
  type Stats,
  statSync,
  symlinkSync,
  utimesSync,
} from 'node:fs'
import { systemCode } from '../../../base/system/system-errors.ts'
import type { OnOmission } from './find-data.ts'
import { bytePathOf, bytesOf, type LayerEntry, type LayerStack, walk } from './layers.ts'
import { enclosingFolders } from './recognise.ts'

const BLOCK_BYTES = 4_096

export interface CopyRequest {
  /** An empty directory below one that is private to the node. Its owner gets the duplicates. */
  directory: string
  bytesMax: number
  entriesMax: number
  durationMsMax: number
  /** Set if the upper layer is about to be deleted, so that hard links can replace copies. They need no space. */
  mayLink?: boolean
  /** Set if the layers are the files of several instances, and not an overlay. */
  isMerge?: boolean
  /** Keeps the unchanged files of the image or build apart, in this empty directory. None is copied if they exceed its limit. */
  shipped?: { directory: string; bytesMax: number }
  /** An empty directory for the written files that belong to no item. */
  others?: { directory: string }
}

/** Copies files as the instance saw them. Anyone may write to the duplicates, because a container's user is unknown. */
export class DataCopier {
  sizeBytes = 0
  /** The files that `addFolder` has left for {@link CopyRequest.shipped}. */
  readonly shipped: LayerEntry[] = []
  readonly #overlay: LayerStack
  readonly #request: CopyRequest
  readonly #omit: OnOmission
  readonly #owner: Stats
  readonly #deadlineMs: number
  readonly #handled = new Set<string>()
  #usedBytes = 0

  constructor(overlay: LayerStack, request: CopyRequest, omit: OnOmission) {
    this.#overlay = overlay
    this.#request = request
    this.#omit = omit
    this.#owner = statSync(request.directory)
    this.#deadlineMs = performance.now() + request.durationMsMax
  }

  addFile(path: string): void {
    this.add({ layer: this.#overlay.upper, path, type: 'file' })
  }

  addFolder(folder: string): void {
    const { upper, lowers } = this.#overlay
    try {
      for (const entry of walk([upper, ...lowers], folder, this.#request.entriesMax + 1)) {
        if (this.#isExhausted) return this.#omit(folder, 'too many files')
        if (this.#request.shipped && this.#isShipped(entry)) this.shipped.push(entry)
        else this.add(entry)
      }
    } catch (error) {
      this.#omit(folder, reasonOf(error))
    }
  }

  /** The paths of everything that it has tried to copy. */
  get paths(): string[] {
    return [...this.#handled].sort()
  }

  /** How much of the limit is left. */
  get leftBytes(): number {
    return this.#request.bytesMax - this.#usedBytes
  }

  #isShipped({ layer, path, type }: LayerEntry): boolean {
    if (type === 'folder' || this.#handled.has(path)) return false
    return layer !== this.#overlay.upper || this.#overlay.isUnchanged(path)
  }

  get #isExhausted(): boolean {
    return this.#handled.size >= this.#request.entriesMax || performance.now() > this.#deadlineMs
  }

  add(entry: LayerEntry): void {
    const { layer, path, type } = entry
    if (this.#handled.has(path)) return
    if (this.#isExhausted) return this.#omit(path, 'too many files')

    for (const folder of enclosingFolders(path)) this.add({ layer, path: folder, type: 'folder' })
    this.#handled.add(path)
    if (type === 'other') return

    const target = bytesOf(`${bytePathOf(this.#request.directory)}/${path}`)
    try {
      this.#create(entry, target)
      lchownSync(target, this.#owner.uid, this.#owner.gid)
    } catch (error) {
      this.#omit(path, reasonOf(error))
      // Part of a file must not pass for the whole.
      if (systemCode(error) !== 'ENAMETOOLONG') rmSync(target, { force: true, recursive: true })
    }
  }

  #create({ layer, path, type }: LayerEntry, target: Buffer): void {
    if (type === 'link') return layer.at(path, (pinned) => symlinkSync(readlinkSync(pinned, 'buffer'), target))
    if (type === 'folder') {
      mkdirSync(target)
      return chmodSync(target, 0o777)
    }

    // With the mount option `metacopy`, the upper layer has only the attributes of an unchanged file.
    const isUnchanged = !this.#request.isMerge && this.#overlay.isUnchanged(path)
    const source = (isUnchanged && this.#overlay.shippedIn(path)) || layer
    const mayLink = this.#request.mayLink && source === this.#overlay.upper
    source.withFile(path, (descriptor) => {
      const stats = fstatSync(descriptor)
      const isLinked = mayLink && source.at(path, (pinned) => tryLink(pinned, target))
      if (!isLinked) this.#copy(descriptor, stats, target)
      this.sizeBytes += stats.size
    })
  }

  #copy(descriptor: number, { size, mode, atime, mtime }: Stats, target: Buffer): void {
    this.#reserve(size + BLOCK_BYTES)
    copyFileSync(`/proc/self/fd/${descriptor}`, target, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE)
    chmodSync(target, mode & 0o100 ? 0o777 : 0o666)
    utimesSync(target, atime, mtime)
  }

  #reserve(sizeBytes: number): void {
    if (this.#usedBytes + sizeBytes > this.#request.bytesMax)
      throw Object.assign(new Error('The copy has reached its size limit'), { code: 'ENOSPC' })
    this.#usedBytes += sizeBytes
  }
}

function tryLink(source: Buffer, target: Buffer): boolean {
  try {
    linkSync(source, target)
    return true
  } catch {
    return false
  }
}

function reasonOf(error: unknown): string {
  const code = systemCode(error)
  return code === 'ENOSPC' || code === 'EDQUOT' ? 'not enough space' : `cannot be copied: ${code}`
}

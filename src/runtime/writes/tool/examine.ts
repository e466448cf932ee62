import { createHash, type Hash, hash as hashOf } from 'node:crypto'
import { existsSync, readlinkSync, readSync } from 'node:fs'
import { posix } from 'node:path'
import { systemCode } from '../../../base/system/system-errors.ts'
import type { DataFindings, OtherFiles } from '../../contract/written-data.ts'
import { type CopyRequest, DataCopier } from './copy-data.ts'
import { type FoundItem, findData, type OnOmission } from './find-data.ts'
import { bytePathOf, bytesOf, Layer, type LayerEntry, LayerStack } from './layers.ts'
import { listPages } from './list-files.ts'
import { enclosingFolders, parentOf, pathInSandbox } from './recognise.ts'

const ITEMS_LISTED_MAX = 16
const OMISSIONS_LISTED_MAX = 8
const HASH_BUFFER = Buffer.alloc(2 ** 20)
const OMITTED_PATH_CHARACTERS_MAX = 300

export interface Layers {
  upper: string
  /** The topmost comes first. */
  lowers: readonly string[]
  /** Holds a program's /tmp and /var/tmp, which are not part of its overlay. */
  temporary?: string | undefined
}

/** A container's private duplicate of a file that is mounted into it. */
export interface MountedFile {
  /** The path in the container. */
  target: string
  /** The path of the duplicate on the node. */
  copy: string
  /** The SHA-256 hash of the deployed file, in hexadecimal. */
  digest: string
}

export interface ToolRequest extends Layers {
  /** Those that the container has changed count as part of the upper layer. */
  mounted?: readonly MountedFile[] | undefined
  /** A program's folder within the layers. The paths in the result are relative to it, or else absolute. */
  base?: string | undefined
  entriesMax: number
  /** See `Search`. */
  unknownFolders?: readonly string[]
  copy?: CopyRequest | undefined
  /** Takes these items instead of searching. */
  items?: FoundItem[]
  /** Asks for the `pages`. */
  lists?: boolean
}

export interface ToolFindings extends DataFindings {
  /** Each is the JSON of some `ListedFile`s, so that nobody has to parse them all at once. */
  pages?: string[]
}

/** Finds the data in an upper layer, and copies it if that is requested. It blocks, so it needs its own process. */
export function examine(request: ToolRequest): ToolFindings {
  const { base, entriesMax } = request
  // A program's build may be gone if an earlier attempt has failed.
  const lowers = request.lowers.filter((path) => existsSync(path)).map((path) => new Layer(path))
  const temporary = request.temporary !== undefined && existsSync(request.temporary) ? request.temporary : undefined
  const shown = (path: string): string => {
    const text = bytesOf(path).toString()
    if (base === undefined) return `/${text}`
    return pathInSandbox(text) ?? (posix.relative(`/${base}`, `/${text}`) || '.')
  }

  const omitted = new Map<string, string>()
  const omit: OnOmission = (path, reason) => void omitted.set(path, reason)
  const upper = new Layer(request.upper, temporary, changedFiles(request.mounted ?? [], omit))
  const overlay = new LayerStack(upper, lowers)
  const unknownFolders = new Set(request.unknownFolders?.map(bytePathOf))
  const { items, others } = request.items
    ? { items: request.items, others: [] }
    : findData({ overlay, entriesMax, unknownFolders, omit })

  // A folder is copied whole, however little of it the search has seen.
  if (request.copy) forgetWithin(omitted, new Set(items.map(({ folder }) => folder)))
  const sizes = request.copy
    ? copyFiles(overlay, request.copy, { items, others }, { omit, shown })
    : { sizeBytes: sizeOf(overlay, items) }

  const listed = items.slice(0, ITEMS_LISTED_MAX)
  return {
    items: listed.map(({ kind, path, folder, isLinkable }) => ({
      kind,
      path: shown(path),
      ...(folder !== undefined && { folder: shown(folder) }),
      ...(isLinkable && { isLinkable }),
    })),
    unlisted: items.length - listed.length,
    ...sizes,
    ...(request.lists && { pages: listPages(overlay, items, shown) }),
    omissions: describeOmissions(omitted, shown),
  }
}

/** Returns the duplicates that differ from the deployed files, by their paths in the layer. */
function changedFiles(mounted: readonly MountedFile[], omit: OnOmission): Map<string, string> {
  const changed = new Map<string, string>()
  for (const { target, copy: file, digest } of mounted) {
    const path = bytePathOf(posix.resolve('/', target).slice(1))
    const hash = createHash('sha256')
    try {
      const exists = hashFile(hash, new Layer(posix.dirname(file)), posix.basename(file))
      if (exists && hash.digest('hex') !== digest) changed.set(path, bytePathOf(file))
    } catch (error) {
      omit(path, `unreadable: ${systemCode(error)}`)
    }
  }
  return changed
}

function forgetWithin(omitted: Map<string, string>, folders: ReadonlySet<string | undefined>): void {
  for (const path of omitted.keys()) {
    if ([...enclosingFolders(path), path].some((folder) => folders.has(folder))) omitted.delete(path)
  }
}

/** Databases come first, so they get the space if it is short. What a build can make again comes last. */
function copyFiles(
  overlay: LayerStack,
  request: CopyRequest,
  { items, others }: { items: readonly FoundItem[]; others: readonly string[] },
  { omit, shown }: { omit: OnOmission; shown: (path: string) => string },
): Pick<DataFindings, 'sizeBytes' | 'shippedBytes' | 'lacksShipped' | 'digest' | 'others'> {
  const copier = new DataCopier(overlay, request, omit)
  for (const file of items.flatMap(({ files }) => files)) copier.addFile(file)
  for (const { folder } of items) if (folder !== undefined) copier.addFolder(folder)

  const { sizeBytes, shipped } = copier
  if (!request.others) return { sizeBytes, ...copyShipped(overlay, request, shipped, copier.leftBytes) }

  const ofItems = {
    sizeBytes,
    ...(items.length > 0 && { digest: digestOf(new Layer(request.directory), copier.paths) }),
  }
  const changed = others.filter((path) => !overlay.isUnchanged(path)).sort()
  if (changed.length === 0) return { ...ofItems, ...copyShipped(overlay, request, shipped, copier.leftBytes) }

  const { directory } = request.others
  const rest = new DataCopier(overlay, { ...request, directory, bytesMax: copier.leftBytes }, omit)
  for (const path of changed) rest.addFile(path)

  const copied: OtherFiles = {
    paths: changed.slice(0, ITEMS_LISTED_MAX).map(shown),
    sizeBytes: rest.sizeBytes,
    digest: digestOf(new Layer(directory), changed),
    pathsDigest: hashOf('sha256', JSON.stringify(changed)),
    modifiedMs: changed.reduce((latest, path) => Math.max(latest, overlay.upper.stat(path)?.mtimeMs ?? 0), 0),
  }
  return { ...ofItems, others: copied, ...copyShipped(overlay, request, shipped, rest.leftBytes) }
}

function copyShipped(
  overlay: LayerStack,
  request: CopyRequest,
  shipped: readonly LayerEntry[],
  leftBytes: number,
): Pick<DataFindings, 'shippedBytes' | 'lacksShipped'> {
  if (!request.shipped || shipped.length === 0) return {}

  const bytesMax = Math.min(request.shipped.bytesMax, leftBytes)
  const neededBytes = shipped.reduce((sum, { layer, path }) => sum + (layer.stat(path)?.size ?? 0), 0)
  if (neededBytes > bytesMax) return { lacksShipped: true }

  const failures: string[] = []
  const { directory } = request.shipped
  const rest = new DataCopier(overlay, { ...request, directory, bytesMax: leftBytes }, (path) => failures.push(path))
  for (const entry of shipped) rest.add(entry)
  return { shippedBytes: rest.sizeBytes, ...(failures.length > 0 && { lacksShipped: true }) }
}

function digestOf(layer: Layer, paths: readonly string[]): string {
  const hash = createHash('sha256')
  for (const path of paths) {
    const stats = layer.stat(path)
    const target = stats?.isSymbolicLink() ? layer.at(path, (pinned) => readlinkSync(pinned)) : undefined
    hash.update(JSON.stringify([path, target ?? (stats?.isFile() ? stats.size : undefined)]))
    if (stats?.isFile()) hashFile(hash, layer, path)
  }
  return hash.digest('hex')
}

/** @returns whether the file exists */
function hashFile(hash: Hash, layer: Layer, path: string): boolean {
  const read = (descriptor: number): true => {
    for (let bytes = readSync(descriptor, HASH_BUFFER); bytes > 0; bytes = readSync(descriptor, HASH_BUFFER))
      hash.update(HASH_BUFFER.subarray(0, bytes))
    return true
  }
  return layer.withFile(path, read) ?? false
}

function sizeOf({ upper }: LayerStack, items: readonly FoundItem[]): number {
  const files = items.flatMap((item) => item.files)
  return files.reduce((sum, file) => sum + (upper.stat(file)?.size ?? 0), 0)
}

/** Names the first paths, and then the folder that holds all the others. */
function describeOmissions(omitted: ReadonlyMap<string, string>, shown: (path: string) => string): string[] {
  const quote = (path: string): string => shown(path).slice(0, OMITTED_PATH_CHARACTERS_MAX)
  const named = [...omitted].slice(0, OMISSIONS_LISTED_MAX).map(([path, reason]) => `${quote(path)} (${reason})`)
  const others = [...omitted.keys()].slice(OMISSIONS_LISTED_MAX)
  if (others[0] === undefined) return named

  let common = parentOf(others[0])
  for (const path of others) {
    while (common !== '' && !path.startsWith(`${common}/`)) common = parentOf(common)
  }
  return [...named, `${others.length} more in ${quote(common)}`]
}

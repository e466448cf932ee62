import type { DatabaseFormat } from '../../../base/services/database-files.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import type { WrittenItem } from '../../contract/written-data.ts'
import { type LayerEntry, type LayerStack, walk } from './layers.ts'
import {
  assetsFolderOf,
  companionsOf,
  dataFolderOf,
  enclosingFolders,
  formatOf,
  isAmongData,
  isCached,
  isCode,
  isDisposable,
  isIgnoredFolder,
  isNamedData,
  isNamedUploads,
  isPlaceholder,
  isSearchedLast,
  isTemporaryFolder,
  parentOf,
  pathInSandbox,
  TEMPORARY_ROOT,
  uploadFolderOf,
} from './recognise.ts'

/** A folder with more shipped entries than this counts as code. */
const SHIPPED_ENTRIES_MAX = 1_000
/** One crowded folder gets only this share of a search, so that it cannot hide a database in another. */
const FOLDER_SHARE = 0.25

export interface FoundItem extends WrittenItem {
  /** The written files that belong to it. Its `folder` may hold more. */
  files: string[]
}

/** Receives a path that is left out, and the reason. */
export type OnOmission = (path: string, reason: string) => void

export interface Search {
  overlay: LayerStack
  entriesMax: number
  /** Folders whose shipped files are unknown, and so may be code. */
  unknownFolders: ReadonlySet<string>
  omit: OnOmission
}

/** Finds the databases, and then the uploads, in an upper layer. `others` are the remaining files that are not disposable. */
export function findData(search: Search): { items: FoundItem[]; others: string[] } {
  const heads = readHeads(search)
  const generated = new Set([...heads.keys()].flatMap((path) => assetsFolderOf(path) ?? []))
  const databases = new Map<string, FoundItem>()
  const uploads = new Map<string, string[]>()
  const mounted = search.overlay.upper.mountedPaths

  for (const [path, head] of heads) {
    if (mounted.includes(path)) continue

    const format = formatOf(path, head)
    if (format) {
      const place = format.name ? path.replace(format.name, '') : path
      if (!databases.has(place) && isModified(search.overlay, path, format))
        databases.set(place, databaseItem(search, place, format, heads))
      continue
    }

    const folder = uploadFolderOf(path, head, generated) ?? dataFolderOf(path, head, generated)
    if (folder === undefined || search.overlay.isUnchanged(path)) continue
    if (uploads.has(folder)) uploads.get(folder)?.push(path)
    else uploads.set(folder, [path])
  }

  const isCache = ({ files }: FoundItem): boolean => files.every(isCached)
  const caches = [...databases.values()].filter(isCache)
  const databaseItems = [...databases.values()].filter((item) => !isCache(item))
  const uploadItems = [...uploads].map(([folder, files]) => uploadItem(search, folder, files))
  const items = [...mountedDatabases(search), ...mergeNested([...databaseItems, ...uploadItems])]

  const covered = new Set(items.flatMap(({ files, folder = [] }) => [files, folder].flat()))
  const valuable = [...heads].filter(([path, head]) => !isDisposable(path, head)).map(([path]) => path)
  const rest = new Set([...mounted, ...valuable, ...caches.flatMap(({ files }) => files)])
  const others = [...rest].filter((path) => ![...enclosingFolders(path), path].some((each) => covered.has(each)))
  return { items, others }
}

/** No volume or link can take the place of these, because the mount would hide it. */
function mountedDatabases({ overlay }: Search): FoundItem[] {
  return overlay.upper.mountedPaths.flatMap((path) => {
    const { kind } = formatOf(path, overlay.upper.head(path)) ?? {}
    return kind === undefined ? [] : { kind, path, files: filesOfDatabase(overlay, path, kind) }
  })
}

function filesOfDatabase({ upper }: LayerStack, path: string, kind: string): string[] {
  return [path, ...companionsOf(path, kind).filter((file) => upper.stat(file)?.isFile())]
}

/** Reads the beginning of each written file, breadth first. */
function readHeads({ overlay: { upper }, entriesMax, omit }: Search): Map<string, string> {
  const heads = new Map<string, string>()
  const folders = ['']
  const lastFolders = [TEMPORARY_ROOT]
  let left = entriesMax

  const tryToRead = (path: string, read: () => void): void => {
    try {
      read()
    } catch (error) {
      if (mayHoldData(path)) omit(path, `unreadable: ${systemCode(error)}`)
    }
  }

  const readFolder = (folder: string): void => {
    const countMax = Math.floor(left * FOLDER_SHARE)
    const entries = upper.list(folder, countMax + 1)
    if (entries.length > countMax && mayHoldData(folder)) omit(folder, 'too many files')

    for (const { path, type } of entries.slice(0, countMax)) {
      left--
      if (type === 'file') tryToRead(path, () => heads.set(path, upper.head(path)))
      if (type !== 'folder' || isIgnoredFolder(path)) continue

      const queue = isSearchedLast(`${path}/`) ? lastFolders : folders
      queue.push(path)
    }
  }

  // Temporary files, caches and logs come last, so that they cannot use up the search.
  for (const queue of [folders, lastFolders])
    for (const folder of queue) tryToRead(folder, () => upper.within(folder, () => readFolder(folder)))
  return heads
}

/** Whether a user has to know that a file or folder was not searched. */
function mayHoldData(path: string): boolean {
  return isAmongData(path) || !isSearchedLast(`${path}/`)
}

/** A shipped database may have all its changes in its journal. */
function isModified(overlay: LayerStack, path: string, { kind }: DatabaseFormat): boolean {
  const files = [path, ...companionsOf(path, kind)]
  return files.some((file) => Boolean(overlay.upper.stat(file)?.size) && !overlay.isUnchanged(file))
}

function databaseItem(
  search: Search,
  path: string,
  { kind, layout }: DatabaseFormat,
  heads: ReadonlyMap<string, string>,
): FoundItem {
  if (layout === 'folder') {
    const files = [...heads.keys()].filter((file) => path === '' || file.startsWith(`${path}/`))
    return { kind, path, files, folder: shipsOnly(search, path, isNotCode) ? path : undefined }
  }

  const files = filesOfDatabase(search.overlay, path, kind)
  // A volume would freeze any other shipped file, such as a fixture.
  const isOwn = (entry: LayerEntry): boolean => files.includes(entry.path) || isPlaceholder(entry.path)
  const folder = shipsOnly(search, parentOf(path), isOwn) ? parentOf(path) : undefined
  return { kind, path, files, folder, isLinkable: layout === 'linkable' && pathInSandbox(path) === undefined }
}

function uploadItem(search: Search, folder: string, files: string[]): FoundItem {
  // Apps sort uploads into folders by date or user, and the volume must also hold the next of those.
  const outer = isNamedUploads(folder) ? [] : enclosingFolders(folder)
  const path = outer.find((above) => shipsOnly(search, above, (file) => isPlaceholder(file.path))) ?? folder
  const kind = isNamedData(folder) ? 'files' : 'uploads'
  return { kind, path, files, folder: shipsOnly(search, path, isNotCode) ? path : undefined }
}

/** A compiled program has no extension. */
function isNotCode({ layer, path }: LayerEntry): boolean {
  return !isCode(path) && !layer.head(path).startsWith('\x7fELF')
}

/** Whether every file that was shipped in a folder passes a test. */
function shipsOnly({ overlay, unknownFolders }: Search, folder: string, test: (file: LayerEntry) => boolean): boolean {
  if (folder === '' || unknownFolders.has(folder)) return false
  // A program's volumes are in its own folder, and no volume should keep all temporary files.
  if (folder === TEMPORARY_ROOT || pathInSandbox(folder) !== undefined || isTemporaryFolder(folder)) return false

  let count = 0
  for (const entry of walk(overlay.lowers, folder, SHIPPED_ENTRIES_MAX)) {
    if (entry.type === 'file' && !test(entry)) return false
    count++
  }
  return count < SHIPPED_ENTRIES_MAX
}

/** Makes one item of all those within the same folder. The first of them names it. */
function mergeNested(items: readonly FoundItem[]): FoundItem[] {
  const folders = new Set(items.map(({ folder }) => folder))
  const outermostOf = ({ path }: FoundItem): string | undefined =>
    [...enclosingFolders(path), path].find((folder) => folders.has(folder))

  const groups = Map.groupBy(items, (item) => outermostOf(item) ?? item)
  return [...groups.values()].map((group) => {
    const first = group[0] as FoundItem
    if (group.length === 1) return first
    return { ...first, isLinkable: false, folder: outermostOf(first), files: group.flatMap(({ files }) => files) }
  })
}

/* Observes what some commands read and write in a build's folder, apart from installed packages. Only the build tool calls these blocking functions. */
import { hash } from 'node:crypto'
import { lstatSync, readdirSync, readFileSync, readlinkSync, type Stats } from 'node:fs'
import { join } from 'node:path'
import { markUnread } from './track-repository-reads.ts'

/** Folders that make the next build faster. Apart from packages, everything else starts afresh, so that no deleted file survives. */
export const CACHE_FOLDERS = [
  '.next/cache',
  '.angular/cache',
  '.parcel-cache',
  'tmp/cache/assets',
  'tmp/cache/bootsnap',
]

/** The `id` of every folder. */
export const FOLDER_ID = 'folder'

export interface TreeFile {
  /** Identifies its content and type. */
  id: string
  ctimeMs: number
}

export interface TreeScan {
  /** By path, parents first. The top has the empty path. */
  files: Map<string, TreeFile>
  /** The files and folders of the earlier scan that have been read, changed or deleted since. Creating a file in a folder does not count. */
  touched: string[]
  /** The `node_modules` folders. */
  packages: string[]
}

/** Lists a tree, and sets its access times to zero. @param earlier the files of the previous scan */
export function scanTree(top: string, earlier: ReadonlyMap<string, TreeFile> = new Map()): TreeScan {
  const files = new Map<string, TreeFile>()
  const touched = new Set(earlier.keys())
  const packages: string[] = []

  const visit = (path: string): void => {
    const absolute = join(top, path)
    const stats = lstatSync(absolute)
    const before = earlier.get(path)
    const isSame = before?.id === FOLDER_ID ? stats.isDirectory() : before?.ctimeMs === stats.ctimeMs
    if (isSame && (stats.atimeMs === 0 || stats.isSymbolicLink())) touched.delete(path)

    const file = { id: before && isSame ? before.id : idOf(absolute, stats), ctimeMs: stats.ctimeMs }
    files.set(path, file)
    for (const name of stats.isDirectory() ? readdirSync(absolute).sort() : []) {
      const child = path === '' ? name : `${path}/${name}`
      if (name === 'node_modules') packages.push(child)
      else if (name !== '.p2p' && !CACHE_FOLDERS.some((each) => `/${child}`.endsWith(`/${each}`))) visit(child)
    }
    if (!stats.isSymbolicLink()) file.ctimeMs = markUnread(absolute).ctimeMs
  }
  visit('')
  return { files, touched: [...touched], packages }
}

function idOf(absolute: string, stats: Stats): string {
  if (stats.isDirectory()) return FOLDER_ID
  if (stats.isSymbolicLink()) return `link ${readlinkSync(absolute)}`
  return stats.isFile() ? `${stats.mode} ${hash('sha256', readFileSync(absolute), 'base64url')}` : 'special'
}

/** Identifies which files exist, and where the links lead. */
export function layoutId(files: ReadonlyMap<string, TreeFile>): string {
  const names = [...files].flatMap(([path, { id }]) =>
    id === FOLDER_ID ? [] : id.startsWith('link ') ? path + id : path,
  )
  return hash('sha256', JSON.stringify(names.sort()))
}

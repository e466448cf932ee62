/*
 * Puts the rest of a repository around a build, and later finds which parts the build has used. Access times show that
 * for every tool, without tracing. These functions block, so only the build tool calls them.
 */
import {
  constants,
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmdirSync,
  rmSync,
  type Stats,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { BUILD_NOTE_PREFIX, INNER_FOLDER } from '../../bundles/contract/build.ts'
import {
  fileListInput,
  REPOSITORY_FOLDER,
  placeInRepository,
  ENTRY_LIST_INPUT,
} from '../../bundles/contract/repository-files.ts'
import { staysInside } from './links.ts'
import { referencedEntries } from './referenced-entries.ts'

const RECORD_NAME = 'outer.json'

/** What the build tool needs in order to restore the rest of a repository. */
export interface OuterSettings {
  /** The source's root within the repository. */
  within: string
  /** Targets by path in the repository. */
  links: Record<string, string>
  /** The units that the service's own files name, or that tools look for by themselves. */
  expected: string[]
}

interface WatchedEntry {
  unit: string
  path: string
  isFolder: boolean
  ctimeMs: number
  mtimeMs: number
}

interface WatchRecord {
  entries: WatchedEntry[]
  links: string[]
  /** The folders that contain the units. */
  parents: string[]
  expected: string[]
  /** For each unit, the units that its files name. */
  named: [string, string[]][]
  showsReads: boolean
  /** Set once the build has ended. */
  used?: string[]
}

/**
 * Moves the outer files of an unpacked source to their places in `work/app`. Call it directly before the build.
 * @param folder the service's folder within the source
 * @param paths all files of the source bundle
 */
export function placeOuterFiles(
  work: string,
  folder: string,
  paths: readonly string[],
  outer: OuterSettings | undefined,
): void {
  rmSync(join(work, RECORD_NAME), { force: true })
  if (!outer) return

  const top = join(work, 'app')
  const root = join(top, outer.within)
  const files = paths.flatMap((inBundle) => {
    const place = placeInRepository(inBundle)
    return place ? { unit: place.entry, path: place.path, inBundle } : []
  })
  const byUnit = Map.groupBy(files, ({ unit }) => unit)
  const units = [...byUnit.keys()]
  const named = Array.from(byUnit, ([unit, own]): [string, string[]] => [
    unit,
    referencedEntries(
      units,
      own.map(({ inBundle }) => join(root, inBundle)),
    ),
  ])

  const unitsByFolder = new Map<string, string>()
  for (const { unit, path, inBundle } of files) {
    const target = join(top, INNER_FOLDER.parse(path))
    mkdirSync(dirname(target), { recursive: true })
    renameSync(join(root, inBundle), target)
    for (let at = path; at !== unit; at = posix.dirname(at)) unitsByFolder.set(posix.dirname(at), unit)
  }
  rmSync(join(root, REPOSITORY_FOLDER), { recursive: true, force: true })

  const links = Object.entries(outer.links).filter(([path, target]) => staysInside(INNER_FOLDER.parse(path), target))
  for (const [path, target] of links) {
    mkdirSync(dirname(join(top, path)), { recursive: true })
    symlinkSync(target, join(top, path))
  }

  const folders = Array.from(unitsByFolder, ([path, unit]) => ({ path, unit }))
  const entries = [...files, ...folders].map(({ unit, path }): WatchedEntry => {
    const stats = markUnread(join(top, path))
    return { unit, path, isFolder: stats.isDirectory(), ctimeMs: stats.ctimeMs, mtimeMs: stats.mtimeMs }
  })

  const parents = [...new Set([...units, posix.join(outer.within, folder)].flatMap(parentsOf))]
  for (const path of parents) markUnread(join(top, path))

  const record: WatchRecord = {
    entries,
    links: links.map(([path]) => path),
    parents,
    expected: outer.expected,
    named,
    showsReads: showsReads(work),
  }
  writeFileSync(join(work, RECORD_NAME), JSON.stringify(record))
  if (!record.showsReads)
    process.stdout.write(
      `${BUILD_NOTE_PREFIX}Any change in the repository will repeat this build, because the node's file system does not record all reads\n`,
    )
}

/**
 * Deletes the outer files after a build, so that none is packed. It can be repeated.
 * @returns the parts that the build has used, or undefined if it had no outer files
 */
export function withdrawOuterFiles(work: string): string[] | undefined {
  const file = join(work, RECORD_NAME)
  if (!existsSync(file)) return undefined

  const top = join(work, 'app')
  const record = JSON.parse(readFileSync(file, 'utf8')) as WatchRecord
  record.used ??= usedParts(top, record)
  writeFileSync(file, JSON.stringify(record))

  for (const path of record.links) if (statsOf(join(top, path))?.isSymbolicLink()) rmSync(join(top, path))

  // What the build has written there is its output. Children come before their folders.
  for (const { path, isFolder, mtimeMs } of record.entries.toSorted((a, b) => b.path.length - a.path.length)) {
    const absolute = join(top, path)
    const stats = statsOf(absolute)
    if (!isFolder && stats?.mtimeMs === mtimeMs) rmSync(absolute)
    else if (isFolder && stats?.isDirectory() && readdirSync(absolute).length === 0) rmdirSync(absolute)
  }
  return record.used
}

function usedParts(top: string, { entries, parents, expected, named, showsReads: isReliable }: WatchRecord): string[] {
  const used = new Set<string>()
  for (const { unit, path, isFolder, ctimeMs } of entries) {
    const stats = statsOf(join(top, path))
    // Moving or linking a file does not read it, but sets its change time.
    const isChanged = stats?.ctimeMs !== ctimeMs
    if (isChanged || !isReliable) used.add(unit)
    else if (stats.atimeMs !== 0) used.add(isFolder ? fileListInput(unit) : unit)
  }

  // An outer file may also name a unit that does not exist yet.
  const read = named.filter(([unit]) => used.has(unit))
  if (read.length > 0 || parents.some((path) => statsOf(join(top, path))?.atimeMs !== 0)) used.add(ENTRY_LIST_INPUT)

  for (const unit of [...expected, ...read.flatMap(([, others]) => others)]) used.add(fileListInput(unit))
  return [...used].sort()
}

/** Returns the folders that contain a path, including the top of the repository. */
function parentsOf(path: string): string[] {
  return path.split('/').map((_, index, names) => names.slice(0, index).join('/'))
}

/** Linux updates an access time that is older than the file's last change, even with `relatime`. */
function markUnread(path: string): Stats {
  utimesSync(path, 0, lstatSync(path).mtime)
  return lstatSync(path)
}

/** It does not with `noatime`, or where a copy shares the blocks of the original, as on Btrfs and XFS. */
function showsReads(work: string): boolean {
  const file = join(work, 'tmp/read-trial')
  const copy = `${file}-copy`
  writeFileSync(file, 'trial')

  const reads = [() => readFileSync(file), () => copyFileSync(file, copy, constants.COPYFILE_FICLONE)]
  const areShown = reads.every((read) => {
    markUnread(file)
    read()
    return lstatSync(file).atimeMs !== 0
  })
  for (const path of [file, copy]) rmSync(path, { force: true })
  return areShown
}

/** The build may have replaced a folder with a file. */
function statsOf(path: string): Stats | undefined {
  try {
    return lstatSync(path)
  } catch {
    return undefined
  }
}

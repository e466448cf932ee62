/*
 * Finds out which files outside a service's folder its build has used, so that a change to any other file needs no new build.
 * bundles/contract/repository-files.ts explains the terms "repository file", "entry" and "input".
 *
 * Before the build, `placeRepositoryFiles` puts the files where they are in the repository, and sets their access times to zero.
 * After the build, `removeRepositoryFiles` sees which of those times have changed. That works for every build tool, without tracing.
 *
 * These functions block, so only the build tool calls them.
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
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { tryOr } from '../../base/try-or.ts'
import { BUILD_NOTE_PREFIX, INNER_FOLDER } from '../../bundles/contract/build.ts'
import {
  fileListInput,
  REPOSITORY_FOLDER,
  placeInRepository,
  ENTRY_LIST_INPUT,
} from '../../bundles/contract/repository-files.ts'
import { staysInside } from './links.ts'
import { referencedEntries } from './referenced-entries.ts'

/** The two functions run in different processes, and share this file. */
const RECORD_NAME = 'watched-files.json'

/** What the build tool needs in order to restore the rest of a repository. */
export interface RepositoryLayout {
  /** The source's root within the repository. */
  within: string
  /** Targets by path in the repository. */
  links: Record<string, string>
  /** The entries that the service's own files mention, or that tools look for by themselves. */
  expected: string[]
  /** The root of the service's workspace in the repository. An entry in there is deployed if the build has read it. */
  workspace?: string | undefined
}

/** A repository file or folder, with its times before the build. */
interface WatchedFile {
  /** The entry that it belongs to. */
  entry: string
  path: string
  isFolder: boolean
  ctimeMs: number
  mtimeMs: number
}

interface WatchRecord {
  files: WatchedFile[]
  links: string[]
  /** The folders that contain the entries. */
  parents: string[]
  expected: string[]
  /** For each entry, the other entries that its files mention. */
  references: [string, string[]][]
  /** Whether the file system updates access times. If not, every entry counts as used. */
  recordsReads: boolean
  workspace: string | undefined
  /** The inputs that its first steps have used, before the times were set again. */
  noted: string[]
  /** The inputs that the build has used. Set once it has ended. */
  used?: string[]
}

/**
 * Moves the repository files of an unpacked source to their places in `work/app`. Call it directly before the build.
 * @param folder the service's folder within the source
 * @param paths all files of the source bundle
 */
export function placeRepositoryFiles(
  work: string,
  folder: string,
  paths: readonly string[],
  layout: RepositoryLayout | undefined,
): void {
  rmSync(join(work, RECORD_NAME), { force: true })
  if (!layout) return

  const top = join(work, 'app')
  const root = join(top, layout.within)
  const files = paths.flatMap((inBundle) => {
    const place = placeInRepository(inBundle)
    return place ? { ...place, inBundle } : []
  })
  const filesByEntry = Map.groupBy(files, ({ entry }) => entry)
  const entries = [...filesByEntry.keys()]
  const references = Array.from(filesByEntry, ([entry, own]): [string, string[]] => [
    entry,
    referencedEntries(
      entries,
      own.map(({ inBundle }) => join(root, inBundle)),
    ),
  ])

  const entryByFolder = new Map<string, string>()
  for (const { entry, path, inBundle } of files) {
    const target = join(top, INNER_FOLDER.parse(path))
    mkdirSync(dirname(target), { recursive: true })
    renameSync(join(root, inBundle), target)
    for (let at = path; at !== entry; at = posix.dirname(at)) entryByFolder.set(posix.dirname(at), entry)
  }
  rmSync(join(root, REPOSITORY_FOLDER), { recursive: true, force: true })

  const links = Object.entries(layout.links).filter(([path, target]) => staysInside(INNER_FOLDER.parse(path), target))
  for (const [path, target] of links) {
    mkdirSync(dirname(join(top, path)), { recursive: true })
    symlinkSync(target, join(top, path))
  }

  const folders = Array.from(entryByFolder, ([path, entry]) => ({ path, entry }))
  const watched = [...files, ...folders].map(({ entry, path }): WatchedFile => {
    const stats = markUnread(join(top, path))
    return { entry, path, isFolder: stats.isDirectory(), ctimeMs: stats.ctimeMs, mtimeMs: stats.mtimeMs }
  })

  const parents = [...new Set([...entries, posix.join(layout.within, folder)].flatMap(parentsOf))]
  for (const path of parents) markUnread(join(top, path))

  const record: WatchRecord = {
    files: watched,
    links: links.map(([path]) => path),
    parents,
    expected: layout.expected,
    references,
    recordsReads: recordsReads(work),
    workspace: layout.workspace,
    noted: [],
  }
  writeFileSync(join(work, RECORD_NAME), JSON.stringify(record))
  if (!record.recordsReads)
    process.stdout.write(
      `${BUILD_NOTE_PREFIX}Any change in the repository will repeat this build, because the node's file system does not record all reads\n`,
    )
}

/**
 * Counts files and folders as used, and nothing else that has happened so far. Call it after setting all access times to zero again.
 * @param paths from the top of the repository
 */
export function noteUsedPaths(work: string, paths: readonly string[]): void {
  const file = join(work, RECORD_NAME)
  if (!existsSync(file)) return

  const record = JSON.parse(readFileSync(file, 'utf8')) as WatchRecord
  const used = new Set(paths)
  const noted = new Set(record.noted)
  for (const each of record.files) {
    if (used.has(each.path)) noted.add(each.isFolder ? fileListInput(each.entry) : each.entry)
    each.ctimeMs = statsOf(join(work, 'app', each.path))?.ctimeMs ?? each.ctimeMs
  }
  if (record.parents.some((path) => used.has(path))) noted.add(ENTRY_LIST_INPUT)

  writeFileSync(file, JSON.stringify({ ...record, noted: [...noted] }))
}

/**
 * Deletes the repository files after a build, so that none is packed, except for the parts of its workspace that it has read. It can be repeated.
 * @returns the inputs that the build has used, or undefined if it had no repository files
 */
export function removeRepositoryFiles(work: string): string[] | undefined {
  const file = join(work, RECORD_NAME)
  if (!existsSync(file)) return undefined

  const top = join(work, 'app')
  const record = JSON.parse(readFileSync(file, 'utf8')) as WatchRecord
  record.used ??= usedInputs(top, record)
  writeFileSync(file, JSON.stringify(record))

  for (const path of record.links) if (statsOf(join(top, path))?.isSymbolicLink()) rmSync(join(top, path))

  const { used, workspace } = record
  const isDeployed = (entry: string): boolean =>
    workspace !== undefined && isAtOrBelow(entry, workspace) && used.includes(entry)
  const unwanted = record.files.filter(({ entry }) => !isDeployed(entry))

  // What the build has written there is its output. Children come before their folders.
  for (const { path, isFolder, mtimeMs } of unwanted.sort((a, b) => b.path.length - a.path.length)) {
    const absolute = join(top, path)
    const stats = statsOf(absolute)
    if (!isFolder && stats?.mtimeMs === mtimeMs) rmSync(absolute)
    else if (isFolder && stats?.isDirectory() && readdirSync(absolute).length === 0) rmdirSync(absolute)
  }
  return record.used
}

function usedInputs(top: string, record: WatchRecord): string[] {
  const { files, parents, expected, references, recordsReads } = record
  const used = new Set(record.noted)
  for (const { entry, path, isFolder, ctimeMs } of files) {
    const stats = statsOf(join(top, path))
    // Moving or linking a file does not read it, but sets its change time.
    const isChanged = stats?.ctimeMs !== ctimeMs
    if (isChanged || !recordsReads) used.add(entry)
    else if (stats.atimeMs !== 0) used.add(isFolder ? fileListInput(entry) : entry)
  }

  // A file that was read may mention an entry that does not exist yet, so a new entry must cause a new build.
  const read = references.filter(([entry]) => used.has(entry))
  if (read.length > 0 || parents.some((path) => statsOf(join(top, path))?.atimeMs !== 0)) used.add(ENTRY_LIST_INPUT)

  // A tool may have looked for a file in a mentioned entry without finding it, which leaves no access time.
  for (const entry of [...expected, ...read.flatMap(([, others]) => others)]) used.add(fileListInput(entry))
  return [...used].sort()
}

/** Returns the folders that contain a path, including the top of the repository. */
function parentsOf(path: string): string[] {
  return path.split('/').map((_, index, names) => names.slice(0, index).join('/'))
}

/** Linux updates an access time that is older than the file's last change, even with `relatime`. */
export function markUnread(path: string): Stats {
  utimesSync(path, 0, lstatSync(path).mtime)
  return lstatSync(path)
}

/** Whether every read changes the access time. That is not so with `noatime`, or where a duplicate shares the blocks of the original, as on Btrfs and XFS. */
export function recordsReads(work: string): boolean {
  const file = join(work, 'tmp/read-probe')
  const duplicate = `${file}-copy`
  writeFileSync(file, 'probe')

  const reads = [() => readFileSync(file), () => copyFileSync(file, duplicate, constants.COPYFILE_FICLONE)]
  const areRecorded = reads.every((read) => {
    markUnread(file)
    read()
    return lstatSync(file).atimeMs !== 0
  })
  for (const path of [file, duplicate]) rmSync(path, { force: true })
  return areRecorded
}

/** The build may have replaced a folder with a file. */
function statsOf(path: string): Stats | undefined {
  return tryOr(() => lstatSync(path), undefined)
}

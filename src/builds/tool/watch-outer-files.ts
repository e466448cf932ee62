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
import { namesPart, OUTER_FOLDER, outerPlace } from '../../bundles/contract/outer-files.ts'
import { staysInside } from './links.ts'

const RECORD_NAME = 'outer.json'
const SEARCHED_BYTES_MAX = 1_024 * 1_024
/** The name after "..", in a path or among the arguments of a function that joins paths. */
const NAME_ABOVE = /\.\.[/\\,+\s"'`]{1,16}(?=([^/\\,;:|&<>()\s"'`]{1,255}))/g
/** A name between quotes or slashes, which may be joined to a path that was computed elsewhere. */
const NAME_IN_PATH = /[/\\"'`]([^/\\\s"'`]{1,255})(?=[/\\"'`\s]|$)/g
/** Stands for the service's own files among the units. */
const OWN = ''

/** What the build tool needs in order to restore the rest of a repository. */
export interface OuterSettings {
  /** The source's root within the repository. */
  within: string
  /** Targets by path in the repository. */
  links: Record<string, string>
  /** The build's commands, which may name outer files too. */
  commands: string[]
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
  /** For each unit, and for {@link OWN}, the units that its files name. */
  named: [string, string[]][]
  showsReads: boolean
  /** Set once the build has ended. */
  used?: string[]
}

/**
 * Moves the outer files of an unpacked source to their places in `work/app`. Call it directly before the build.
 * @param paths all files of the source bundle
 */
export function placeOuterFiles(work: string, paths: readonly string[], outer: OuterSettings | undefined): void {
  rmSync(join(work, RECORD_NAME), { force: true })
  if (!outer) return

  const top = join(work, 'app')
  const root = join(top, outer.within)
  const files = paths.flatMap((inBundle) => {
    const place = outerPlace(inBundle)
    return place ? { ...place, inBundle } : []
  })
  const named = namedUnits(root, paths, outer.commands)

  const unitsByFolder = new Map<string, string>()
  for (const { unit, path, inBundle } of files) {
    const target = join(top, INNER_FOLDER.parse(path))
    mkdirSync(dirname(target), { recursive: true })
    renameSync(join(root, inBundle), target)
    for (let at = path; at !== unit; at = posix.dirname(at)) unitsByFolder.set(posix.dirname(at), unit)
  }
  rmSync(join(root, OUTER_FOLDER), { recursive: true, force: true })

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

  const record: WatchRecord = { entries, links: links.map(([path]) => path), named, showsReads: showsReads(work) }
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

function usedParts(top: string, { entries, named, showsReads: isReliable }: WatchRecord): string[] {
  const used = new Set<string>()
  for (const { unit, path, isFolder, ctimeMs } of entries) {
    const stats = statsOf(join(top, path))
    // Moving or linking a file does not read it, but sets its change time.
    const isChanged = stats?.ctimeMs !== ctimeMs
    if (isChanged || !isReliable) used.add(unit)
    else if (stats.atimeMs !== 0) used.add(isFolder ? namesPart(unit) : unit)
  }

  // A check for whether a file exists leaves no trace, so the paths count wherever code may have looked.
  const looked = named.flatMap(([unit, others]) => (unit === OWN || used.has(unit) ? others : []))
  return [...new Set([...used, ...looked.map(namesPart)])].sort()
}

function namedUnits(root: string, paths: readonly string[], commands: readonly string[]): WatchRecord['named'] {
  const byUnit = Map.groupBy(paths, (path) => outerPlace(path)?.unit ?? OWN)
  const units = [...byUnit.keys()].filter((unit) => unit !== OWN)

  return Array.from(byUnit, ([unit, own]) => {
    const above = new Set<string>()
    const inPaths = new Set<string>()
    const search = (code: string): void => {
      for (const [, name = ''] of code.matchAll(NAME_ABOVE)) above.add(name)
      for (const [, name = ''] of code.matchAll(NAME_IN_PATH)) inPaths.add(name)
    }
    if (unit === OWN) commands.forEach(search)
    for (const path of own) {
      const sizeBytes = statsOf(join(root, path))?.size ?? Infinity
      if (sizeBytes <= SEARCHED_BYTES_MAX) search(readFileSync(join(root, path), 'utf8'))
    }

    const isNamed = (other: string): boolean =>
      inPaths.has(posix.basename(other)) || other.split('/').some((name) => above.has(name))
    return [unit, units.filter(isNamed)]
  })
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

/*
 * Lets a build skip its first steps: the installation, and in a workspace the builds of the packages that the service depends on.
 * After a step has run, `recordStep` stores what it has read and written. A later build, of any service with the same cache,
 * gets the written files from `restoreSteps` if the read ones are the same. See docs/adr/0126-workspaces.md.
 *
 * These functions block, so only the build tool calls them.
 */
import { hash } from 'node:crypto'
import {
  cpSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import { has } from '../detect/project.ts'
import { addedPaths, isToolFile, type PackageStamps, stampPackages } from './package-stamps.ts'
import { FOLDER_ID, layoutId, scanTree, type TreeFile } from './source-tree.ts'
import { noteUsedPaths, recordsReads } from './track-repository-reads.ts'

/** Has a folder for the installation, and one for each other step. All are deleted with the installation. */
const STEPS_FOLDER = 'steps'
const INSTALLATION = 'installation'
const RECORD_NAME = 'record.json'
const WRITTEN_FOLDER = 'written'
/** The state of the current build. Its tasks run in different processes. */
const PROGRESS_NAME = 'step-progress.json'
const RECORDS_MAX = 128

export interface StepPlan {
  /** For each step, a hash of its commands and variables. The first step is the installation. */
  keys: string[]
  /** Set if the first key also covers all files that the installation depends on. */
  knowsInputs: boolean
  /** Unless this is set, the installation is known to write only `node_modules`. */
  isWorkspace: boolean
}

interface StepRecord {
  key: string
  /** The ID that each file or folder that it has used had before. */
  used: Record<string, string>
  /** Parents first. */
  written: string[]
  /** Includes the files that it has replaced. */
  deleted: string[]
  /** Only an installation has these. */
  packages?: { folders: string[]; stamps: PackageStamps }
}

interface Progress extends StepPlan {
  /** The `node_modules` beside each package.json. */
  packageFolders: readonly string[]
  /** The tree before the next step. */
  files: [string, TreeFile][]
}

/**
 * Gives the source in `work/app` the results of as many steps as possible. The previous build must be in `work/previous`.
 * @param keepsToolFiles whether the previous build had the same commands and variables, so that its tools' caches still fit
 * @returns the number of steps that need not run
 */
export function restoreSteps(work: string, plan: Omit<Progress, 'files'>, keepsToolFiles: boolean): number {
  const top = join(work, 'app')
  let files = plan.isWorkspace ? scanTree(top).files : new Map<string, TreeFile>()
  const used: string[] = []

  let count = 0
  for (; count < plan.keys.length; count++) {
    const { key, folder } = placeOf(work, plan, count, files)
    const record = readRecord(folder)
    if (record?.key !== key || Object.entries(record.used).some(([path, id]) => files.get(path)?.id !== id)) break
    if (count === 0 && !restorePackages(work, record, plan.packageFolders, keepsToolFiles)) break

    for (const path of record.deleted) rmSync(join(top, path), { recursive: true, force: true })
    copyPaths(record.written, join(folder, WRITTEN_FOLDER), top)
    if (record.written.length + record.deleted.length > 0) files = scanTree(top, files).files
    used.push(...Object.keys(record.used))
    utimesSync(folder, new Date(), new Date())
  }

  if (count === 0) rmSync(join(work, STEPS_FOLDER), { recursive: true, force: true })
  if (plan.isWorkspace) noteUsedPaths(work, used)
  saveProgress(work, { ...plan, files: [...files] })
  return count
}

/** Stores the result of a step that has just succeeded. */
export function recordStep(work: string, index: number): void {
  const top = join(work, 'app')
  const progress = JSON.parse(readFileSync(join(work, PROGRESS_NAME), 'utf8')) as Progress
  const before = new Map(progress.files)
  const { key, folder } = placeOf(work, progress, index, before)
  const { files, touched, packages } = progress.isWorkspace
    ? scanTree(top, before)
    : { files: before, touched: [], packages: progress.packageFolders.filter((path) => has(top, path)) }

  const used = usedPaths(work, progress, index, before, touched)
  if (progress.isWorkspace) noteUsedPaths(work, used)
  saveProgress(work, { ...progress, files: [...files] })

  const stamps = stampPackages(top, packages)
  if (index > 0 && !isAsInstalled(work, stamps)) return

  const record: StepRecord = {
    key,
    used: Object.fromEntries(used.map((path) => [path, before.get(path)?.id ?? ''])),
    written: [...files].flatMap(([path, { id }]) => (before.get(path)?.id === id ? [] : path)),
    deleted: touched.filter((path) => before.get(path)?.id !== files.get(path)?.id),
    ...(index === 0 && { packages: { folders: packages, stamps } }),
  }
  if (record.written.some((path) => files.get(path)?.id === 'special')) return

  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder, { recursive: true })
  copyPaths(record.written, top, join(folder, WRITTEN_FOLDER))
  // A step without this file is ignored, so it comes last.
  writeFileSync(join(folder, RECORD_NAME), JSON.stringify(record))
  deleteOldRecords(work)
}

/** A check for a file leaves no access time, so a step's key also has the names of all files. */
function placeOf(
  work: string,
  { keys, knowsInputs }: StepPlan,
  index: number,
  files: ReadonlyMap<string, TreeFile>,
): { key: string; folder: string } {
  const key = hash('sha256', JSON.stringify([keys[index], index === 0 && knowsInputs ? '' : layoutId(files)]))
  return { key, folder: join(work, STEPS_FOLDER, index === 0 ? INSTALLATION : key) }
}

function usedPaths(
  work: string,
  { knowsInputs }: StepPlan,
  index: number,
  before: ReadonlyMap<string, TreeFile>,
  touched: readonly string[],
): string[] {
  const isFolder = (path: string): boolean => before.get(path)?.id === FOLDER_ID
  if (index === 0 && knowsInputs) return touched.filter((path) => !isFolder(path))
  if (!recordsReads(work)) return [...before.keys()]

  // The package manager lists these to find the packages.
  return touched.filter((path) => index > 0 || !isFolder(path) || !before.has(posix.join(path, 'package.json')))
}

/** Moves the previous build's packages, without what that has added to them. @returns false if it has changed them */
function restorePackages(
  work: string,
  { packages }: StepRecord,
  usual: readonly string[],
  keepsToolFiles: boolean,
): boolean {
  if (!packages) return false

  const previous = join(work, 'previous')
  // A tool may have created one of the usual folders for its cache.
  const folders = [...new Set([...packages.folders, ...usual])]
  const added = addedPaths(packages.stamps, stampPackages(previous, folders))
  if (!added) return false

  for (const path of added)
    if (!keepsToolFiles || !isToolFile(path)) rmSync(join(previous, path), { recursive: true, force: true })
  for (const path of folders.filter((each) => has(previous, each))) {
    mkdirSync(dirname(join(work, 'app', path)), { recursive: true })
    renameSync(join(previous, path), join(work, 'app', path))
  }
  return true
}

/** What a step writes into the packages is not stored, so such a step has to run in every build. */
function isAsInstalled(work: string, stamps: PackageStamps): boolean {
  const installed = readRecord(join(work, STEPS_FOLDER, INSTALLATION))?.packages?.stamps
  return installed !== undefined && addedPaths(installed, stamps)?.every(isToolFile) === true
}

function copyPaths(paths: readonly string[], from: string, to: string): void {
  for (const path of paths) {
    const isFolder = lstatSync(join(from, path)).isDirectory()
    mkdirSync(isFolder ? join(to, path) : dirname(join(to, path)), { recursive: true })
    if (!isFolder) cpSync(join(from, path), join(to, path), { verbatimSymlinks: true })
  }
}

function deleteOldRecords(work: string): void {
  const folders = readdirSync(join(work, STEPS_FOLDER))
    .filter((name) => name !== INSTALLATION)
    .map((name) => join(work, STEPS_FOLDER, name))
  const oldest = folders.sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs).slice(RECORDS_MAX)
  for (const folder of oldest) rmSync(folder, { recursive: true, force: true })
}

function readRecord(folder: string): StepRecord | undefined {
  return tryOr(() => JSON.parse(readFileSync(join(folder, RECORD_NAME), 'utf8')) as StepRecord, undefined)
}

function saveProgress(work: string, progress: Progress): void {
  writeFileSync(join(work, PROGRESS_NAME), JSON.stringify(progress))
}

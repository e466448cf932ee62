import { existsSync, lstatSync, readdirSync, type Stats } from 'node:fs'
import { lstat, realpath } from 'node:fs/promises'
import { dirname, join, posix, sep } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { utf8 } from '../../base/binary/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import { invalidFolder, tooLargeToPackError } from '../../bundles/archive/bundle-error.ts'
import { BUNDLE_LIMITS } from '../../bundles/archive/bundle-limits.ts'
import { nameFault } from '../../bundles/archive/entry-name.ts'
import { commandsOf, packagesIn, type PlacedPackage, placePackages, readPackageJson } from './installed-packages.ts'
import { isOptional, type PackMode, exclusionOf } from '../../bundles/archive/exclusions.ts'
import { fileOnDisk, firstPart, generatedFile, type PackedFile } from '../../bundles/archive/packed-file.ts'

/** Files that are always included, because they describe the rest of the folder. */
const ALWAYS = ['manifest.json', 'package.json']
/** The entry in "files" that stands for the default selection of files. */
const EVERYTHING = '.'
const PACKAGES = 'node_modules'
const FILES_LISTED_MAX = 1_024

/** The files selected for a service's bundle. */
export interface Selection {
  /** Keyed by path in the bundle. */
  files: Map<string, PackedFile>
  /** Excluded files and folders that the service might need. */
  leftOut: Set<string>
  packages: PlacedPackage[]
  /** Those of the `ignored` paths that were packed without being listed in "files". */
  ignored?: string[]
  /** What the user should know about the files from outside the folder. */
  notes?: string[]
}

export interface SelectOptions {
  /** A package that is already available at run time. */
  provided?: string | undefined
  /** Folders to copy to a second location, as destination → source; the source may be missing. */
  copies?: Readonly<Record<string, string>> | undefined
  /** Paths that git ignores, and whether to leave them out unless "files" lists them. */
  ignored?: { paths: ReadonlySet<string>; isLeftOut: boolean } | undefined
}

/**
 * Selects the files for a service's bundle according to "files" in manifest.json. A file or folder name includes it entirely; `.` includes
 * everything except tests, packages, secrets and tool files; `!name` excludes a path. The default is `.`.
 * @param packages installed packages to include, with their dependencies
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID, P2P_BUNDLE_TOO_LARGE, P2P_BUNDLE_ENTRY_FORBIDDEN
 */
export async function selectFiles(
  folder: string,
  listed: unknown,
  packages: Iterable<string> = [],
  { provided, copies = {}, ignored }: SelectOptions = {},
): Promise<Selection> {
  const { roots, excluded } = readList(listed)
  const root = await realpath(folder)
  const selection: Selection = { files: new Map(), leftOut: new Set(), packages: [] }
  const walk = new FolderWalk(root, { excluded, provided }, selection)
  if (roots.includes(EVERYTHING)) {
    const skipped = ignored?.isLeftOut ? ignored.paths : undefined
    await new FolderWalk(root, { excluded, provided, skipped }, selection).addFolder(root, '', 'usual')
    if (ignored && !ignored.isLeftOut) selection.ignored = packedPaths(selection, ignored.paths, roots)
  }
  const named = await Promise.all(roots.filter((path) => path !== EVERYTHING).map((path) => nameOnDisk(root, path)))
  const alwaysIncluded = ALWAYS.filter((name) => existsSync(join(root, name)))
  for (const path of [...named, ...alwaysIncluded]) {
    selection.leftOut.delete(path)
    await walk.addNamed(path)
  }
  for (const [place, path] of Object.entries(copies)) {
    if (existsSync(join(root, path))) await walk.addFolder(join(root, path), place, 'whole')
  }
  await walk.addPackages(root, '', packages)
  return selection
}

/** Whether "files" in manifest.json only excludes paths from the default selection. */
export function onlyExcludes(listed: unknown): boolean {
  return Array.isArray(listed) && listed.length > 0 && listed.every((item) => String(item).startsWith('!'))
}

/** Returns those of the paths that hold a selected file which is not under one of the `named` paths. */
function packedPaths({ files }: Selection, paths: ReadonlySet<string>, named: readonly string[]): string[] {
  const found = new Set<string>()
  for (const file of paths.size > 0 ? files.keys() : []) {
    const parents = file.split('/').map((_, index, parts) => parts.slice(0, index + 1).join('/'))
    const path = parents.find((parent) => paths.has(parent))
    if (path !== undefined && !parents.some((parent) => named.includes(parent))) found.add(path)
  }
  return [...found]
}

interface PackingRules {
  /** Bundle paths to leave out and report. */
  skipped?: ReadonlySet<string> | undefined
  /** Bundle paths to exclude recursively. */
  excluded: readonly string[]
  /** Name of a package to leave out of the bundle, because the node provides it at run time. */
  provided: string | undefined
}

class FolderWalk {
  readonly #root: string
  readonly #rules: PackingRules
  readonly #selection: Selection

  /** @param root real path; symbolic links must point inside it */
  constructor(root: string, rules: PackingRules, selection: Selection) {
    this.#root = root
    this.#rules = rules
    this.#selection = selection
  }

  async addNamed(path: string): Promise<void> {
    const facts = await lstat(join(this.#root, path)).catch(() => undefined)
    if (!facts)
      throw invalidFolder(
        'missing-file',
        path,
        'does not exist. It is listed under "files" in manifest.json, or was just removed.',
      )
    await this.#add(join(this.#root, path), path, 'whole', facts)
  }

  async addFolder(absolute: string, path: string, packing: PackMode): Promise<void> {
    // Synchronous calls are several times faster for many small files. Yielding once per folder lets signal handlers run.
    await nextTurn()
    const names = readdirSync(absolute)
    const duplicate = names.find((name) => name !== inBundle(name) && names.includes(inBundle(name)))
    if (duplicate !== undefined) {
      const sentence = 'appears twice, in two different Unicode forms. Remove one of them.'
      throw invalidFolder('unicode-form', join(path, duplicate), sentence)
    }
    for (const name of names.sort()) {
      const below = path === '' ? name : `${path}/${name}`
      const why = exclusionOf(below, packing)
      if (why === 'reported') this.#selection.leftOut.add(below)
      if (why !== undefined || (packing === 'package' && name === PACKAGES)) continue
      await this.#addFound(absolute + sep + name, below, packing)
    }
  }

  /**
   * Adds the named packages and their dependencies to the selection.
   * @param at path of the folder in the bundle
   * @param top highest directory to search
   */
  async addPackages(folder: string, at: string, names: Iterable<string>, top?: string): Promise<void> {
    for (const placed of placePackages(folder, at, names, { provided: this.#rules.provided, top })) {
      if (this.#isExcluded(placed.path)) continue
      this.#selection.packages.push(placed)
      const walk = new FolderWalk(placed.folder, this.#rules, this.#selection)
      await walk.addFolder(placed.folder, placed.path, placed.isLinked ? 'usual' : 'package')
      await this.#addCommands(placed)
    }
  }

  /**
   * `npm start` looks for commands in `.bin`, where package managers put symbolic links. Bundles cannot contain links, so each command gets a
   * wrapper script, and a batch file if Windows can run it.
   */
  async #addCommands({ path, folder }: PlacedPackage): Promise<void> {
    const { files } = this.#selection
    const end = path.lastIndexOf(`${PACKAGES}/`) + PACKAGES.length
    for (const [command, program] of commandsOf(readPackageJson(folder))) {
      const target = posix.join('..', path.slice(end + 1), program)
      const place = `${path.slice(0, end)}/.bin/${command}`
      const file = files.get(posix.join(path, program))
      if (!file || nameFault(place) || files.has(place)) continue
      files.set(place, generatedFile(place, utf8(`#!/bin/sh\nexec "$(dirname "$0")/${target}" "$@"\n`), true))
      const batch = `${place}.cmd`
      const text = batchWrapper(target, await firstPart(file))
      if (text !== undefined && !nameFault(batch) && !files.has(batch))
        files.set(batch, generatedFile(batch, utf8(text)))
    }
  }

  /** Adds a file or folder. If the service is unlikely to need it and any part of it cannot be packed, it is skipped entirely. */
  async #addFound(absolute: string, path: string, packing: PackMode): Promise<void> {
    const name = path.slice(path.lastIndexOf('/') + 1)
    const facts = lstatSync(absolute)
    if (packing !== 'package' && !(packing === 'usual' && isOptional(name))) {
      return this.#add(absolute, path, packing, facts)
    }
    const files = new Map<string, PackedFile>()
    const part = new FolderWalk(this.#root, this.#rules, { ...this.#selection, files })
    try {
      // Treat a folder whose name starts with a dot as build output, so that the packages inside it are included.
      await part.#add(absolute, path, name.startsWith('.') && packing === 'usual' ? 'whole' : packing, facts)
      for (const [found, file] of files) this.#selection.files.set(found, file)
    } catch (error) {
      if (!(error instanceof DeployError)) throw error
      this.#selection.leftOut.add(path)
    }
  }

  async #add(absolute: string, pathOnDisk: string, packing: PackMode, facts: Stats): Promise<void> {
    const path = inBundle(pathOnDisk)
    if (this.#isExcluded(path)) return
    if (this.#rules.skipped?.has(path)) return void this.#selection.leftOut.add(path)
    const fault = nameFault(path)
    if (fault)
      throw invalidFolder(fault.reason, path, `${fault.sentence}. Rename it, or exclude it with ${exclusion(path)}.`)
    if (facts.isSymbolicLink()) return this.#addLink(absolute, path, packing)
    if (facts.isDirectory()) return this.#addDirectory(absolute, path, packing)
    if (!facts.isFile()) {
      throw invalidFolder(
        'special-file',
        path,
        `is not a regular file. Remove it, or exclude it with ${exclusion(path)}.`,
      )
    }
    if (facts.size > BUNDLE_LIMITS.fileBytesMax)
      throw tooLargeToPackError(
        'file-too-large',
        path,
        `is ${facts.size} bytes; the limit is ${BUNDLE_LIMITS.fileBytesMax}.`,
      )
    const { files } = this.#selection
    if (files.size >= BUNDLE_LIMITS.fileCountMax && !files.has(path)) {
      const sentence = `exceeds the limit of ${BUNDLE_LIMITS.fileCountMax} files per bundle.`
      throw tooLargeToPackError('too-many-files', path, sentence)
    }
    files.set(path, fileOnDisk(path, absolute, facts))
  }

  async #addDirectory(absolute: string, path: string, packing: PackMode): Promise<void> {
    if (path !== PACKAGES && !path.endsWith(`/${PACKAGES}`)) return this.addFolder(absolute, path, packing)
    if (packing === 'usual') {
      // A linked package's dependencies have already been added to the bundle, so do not report them as excluded.
      if (!path.startsWith(`${PACKAGES}/`)) this.#selection.leftOut.add(path)
      return
    }
    // Include only the packages that are present: builds often omit declared dependencies that are unused.
    const folder = dirname(absolute)
    await this.addPackages(folder, path.slice(0, -PACKAGES.length - 1), packagesIn(folder), folder)
  }

  /** Adds the file that a symbolic link points to, because bundles cannot contain links. The file must be inside the service's folder. */
  async #addLink(absolute: string, path: string, packing: PackMode): Promise<void> {
    const real = await realpath(absolute).catch(() => undefined)
    const facts = real?.startsWith(this.#root + sep) ? await lstat(real) : undefined
    if (real === undefined || !facts?.isFile()) {
      const sentence = `is a symbolic link. Replace it with the file itself, or exclude it with ${exclusion(path)}.`
      throw invalidFolder('symbolic-link', path, sentence)
    }
    await this.#add(real, path, packing, facts)
  }

  #isExcluded(path: string): boolean {
    return this.#rules.excluded.some((excluded) => path === excluded || path.startsWith(`${excluded}/`))
  }
}

/**
 * Returns a batch file that runs a package's command, or undefined if the command is neither a Node.js script nor a Windows program.
 * @param target path of the command, relative to the batch file
 * @param start the first bytes of the command
 */
function batchWrapper(target: string, start: Buffer): string | undefined {
  const [, flags] = /^#!.*[/ ]node\b(.*)/.exec(start.toString('latin1', 0, 256)) ?? []
  if (flags === undefined && !target.endsWith('.exe')) return undefined
  const path = `"%~dp0${target.replaceAll('/', '\\').replaceAll('%', '%%')}"`
  return `@${flags === undefined ? '' : `node${flags} `}${path} %*\r\n`
}

/** Parses "files" from manifest.json. `roots` omits any path that is inside another listed path. */
function readList(listed: unknown): { roots: string[]; excluded: string[] } {
  if (listed === undefined) return { roots: [EVERYTHING], excluded: [] }
  const isList = Array.isArray(listed) && listed.every((item) => typeof item === 'string')
  if (!isList || listed.length > FILES_LISTED_MAX) {
    throw invalidFolder('files-list', 'manifest.json', 'has an invalid "files" field: expected an array of paths.')
  }
  const paths = listed.map((item: string) => {
    const path = item.replace(/^!/, '').replace(/^\.\//, '').replace(/\/$/, '')
    if (path.includes('*')) {
      const sentence = `has the pattern ${JSON.stringify(item)} in "files", which takes no wildcards. List files or folders instead.`
      throw invalidFolder('files-list', 'manifest.json', sentence)
    }

    const fault = path === EVERYTHING ? undefined : nameFault(inBundle(path))
    if (fault)
      throw invalidFolder(
        'files-list',
        'manifest.json',
        `lists ${JSON.stringify(item)} in "files", which ${fault.sentence}.`,
      )
    return { path, isExcluded: item.startsWith('!') }
  })
  const named = paths.filter(({ isExcluded }) => !isExcluded).map(({ path }) => path)
  const roots = named.filter((path) => !named.some((other) => path.startsWith(`${other}/`)))
  const excluded = paths.filter(({ isExcluded }) => isExcluded).map(({ path }) => inBundle(path))
  return { roots: roots.length === 0 && excluded.length > 0 ? [EVERYTHING] : roots, excluded }
}

/** Normalises a name for the bundle. macOS may store "ü" as two characters (normal form D), while other systems use one. */
function inBundle(path: string): string {
  return path.normalize('NFC')
}

/** Returns the name as it is stored on disk, which may use a different Unicode normal form from the manifest. */
async function nameOnDisk(folder: string, path: string): Promise<string> {
  for (const form of [path, path.normalize('NFD'), path.normalize('NFC')]) {
    if (await lstat(join(folder, form)).catch(() => undefined)) return form
  }
  return path
}

function exclusion(path: string): string {
  return `"files": ["!${path}"] in manifest.json`
}

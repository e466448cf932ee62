/* Selects the rest of a service's repository for its build. Nothing in there may make the deploy fail. */
import { accessSync, constants, lstatSync } from 'node:fs'
import { homedir } from 'node:os'
import { join, posix, relative } from 'node:path'
import { formatBytes } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { isAtOrBelow, isWithin } from '../../base/system/is-within.ts'
import { firstNames } from '../../base/text/first-names.ts'
import { BUNDLE_LIMITS } from '../../bundles/archive/bundle-limits.ts'
import { checkNames, nameFault } from '../../bundles/archive/entry-name.ts'
import { fileOnDisk, type PackedFile, readable } from '../../bundles/archive/packed-file.ts'
import { REPOSITORY_ENTRIES_MAX, pathInBundle } from '../../bundles/contract/repository-files.ts'
import { credentialIn } from '../../service/index.ts'
import { text } from '../detect/project.ts'
import { settingOf } from '../detect/settings-files.ts'
import { withheldByIgnoreFiles } from '../languages/generated-context.ts'
import { isLfsPointer } from '../packing/incomplete-checkout.ts'
import { pathIn } from '../packing/reserved-files.ts'
import { repositoryOf } from '../workspaces/repository.ts'
import { findSiblings } from '../workspaces/siblings.ts'
import { innerTarget } from './links.ts'
import { referencedEntries } from './referenced-entries.ts'
import type { RepositoryLayout } from './track-repository-reads.ts'
import { type BuildSourceFiles, findSource, isPackageOf, LOCK_FILES, slashed, workspaceOf } from './source-files.ts'

/** With the source's own files. It is well within the limits of a bundle, even if nothing can be compressed. */
const SOURCE_LIMITS = { bytesMax: BUNDLE_LIMITS.bundleBytesMax / 2, countMax: 20_000 }
const NAMES_SHOWN_MAX = 8
const WORKSPACE_FILES = [...LOCK_FILES, 'pnpm-workspace.yaml', '.yarnrc.yml', 'go.work', 'go.work.sum']

export interface RepositorySelection {
  /** The real path of the repository. */
  top: string
  files: PackedFile[]
  /** Absent if there are no files. */
  settings?: RepositoryLayout
  notes: string[]
}

interface RepositoryRequest {
  /** The files that the source has already. */
  own: readonly PackedFile[]
  /** The build's commands and variables, which may name repository files too. */
  texts: readonly string[]
  /** The absolute paths of files and folders that the project keeps from being uploaded. */
  excluded: readonly string[]
}

interface Entry {
  name: string
  files: PackedFile[]
}

/** @returns no files if the source is its whole repository, or is in none */
export async function selectRepositoryFiles(
  source: BuildSourceFiles,
  { own, texts, excluded }: RepositoryRequest,
): Promise<RepositorySelection> {
  const none = { top: source.root, files: [], notes: [] }
  const top = repositoryOf(source.root)
  // Some users keep their home directory in git, for the sake of a few settings.
  if (top === undefined || isWithin(homedir(), top) || top === join(source.root, source.folder)) return none

  try {
    const { entries, links, withheld } = await listEntries(top, join(source.root, source.folder), excluded)
    const { taken, notes } = await fitEntries(entries, own)
    const files = taken.flatMap((entry) => entry.files)
    if (withheld.length > 0)
      notes.push(`The build does not get ${firstNames(withheld, NAMES_SHOWN_MAX)}, which may be private`)
    if (files.length === 0) return { ...none, notes }

    const named = referencedEntries(
      taken.map(({ name }) => name),
      own.flatMap(({ absolute }) => absolute ?? []),
      texts,
    )
    const expected = taken
      .filter((entry) => named.includes(entry.name) || mayConfigureTools(entry))
      .map(({ name }) => name)
    const settings = { within: slashed(relative(top, source.root)), links, expected: expected.sort() }

    notes.unshift(`The build can read the rest of the repository (${formatBytes(bytesOf(files))})`)
    return { top, files, settings, notes }
  } catch (error) {
    return { ...none, notes: [`Warning: the build does not get the rest of the repository: ${messageOf(error)}`] }
  }
}

async function listEntries(
  top: string,
  folder: string,
  excluded: readonly string[],
): Promise<{ entries: Entry[]; links: RepositoryLayout['links']; withheld: string[] }> {
  const inner = findSiblings(folder, workspaceOf(folder)).needed.map((path) => slashed(relative(top, path)))
  const repository = await findSource(folder, top)
  const { paths, folder: within } = repository
  const unwanted = [
    ...excluded.map((path) => pathIn(top, path)).filter((path) => path !== ''),
    ...excludedByManifests(repository),
  ]
  const ofIgnoreFiles = await withheldByIgnoreFiles(repository)

  const entries = new Map<string, Entry>()
  const links: RepositoryLayout['links'] = {}
  const withheld: string[] = []
  for (const onDisk of paths) {
    const entry = entryOf(onDisk, inner)?.normalize('NFC')
    if (entry === undefined || claimsFolder(top, onDisk, within)) continue

    const path = onDisk.normalize('NFC')
    if (unwanted.some((each) => isAtOrBelow(path, each))) continue

    const stats = lstatSync(join(top, onDisk))
    if (stats.isSymbolicLink()) {
      const target = innerTarget(top, onDisk)
      if (target !== undefined) links[path] = target
      continue
    }

    const file = fileOnDisk(pathInBundle(entry, path), join(top, onDisk), stats)
    if (nameFault(file.path) || !isReadable(join(top, onDisk)) || isLfsPointer(file)) continue

    // Unlike the service's own, a committed .env in another folder is not meant for this build.
    const isPrivate = isCredentialName(posix.basename(path)) || ofIgnoreFiles.has(onDisk)
    if (isPrivate || (await credentialIn(readable(file))) !== undefined) withheld.push(path)
    else if (entries.has(entry)) entries.get(entry)?.files.push(file)
    else entries.set(entry, { name: entry, files: [file] })
  }
  return { entries: [...entries.values()], links, withheld }
}

/** Lists what the services in other folders exclude with "files". */
function excludedByManifests({ root, paths }: BuildSourceFiles): string[] {
  const manifests = paths.filter((path) => posix.basename(path) === 'manifest.json')
  return manifests.flatMap((path) => excludedPaths(settingOf(root, path, 'files'), posix.dirname(path)))
}

/** Returns the paths that a list of "files" excludes, joined to its folder. */
export function excludedPaths(listed: unknown, folder: string): string[] {
  const entries = Array.isArray(listed) ? listed.map(String) : []
  return entries.flatMap((each) => (each.startsWith('!') ? posix.join(folder, each.slice(1)).replace(/\/$/, '') : []))
}

/** Tools search the folders above theirs for files such as tsconfig.json, and for folders such as .cargo. */
function mayConfigureTools({ name, files }: Entry): boolean {
  const isFile = files[0]?.path === pathInBundle(name, name)
  return posix.basename(name).startsWith('.') || (isFile && !name.endsWith('.md'))
}

/** Returns the entry that a path belongs to, or undefined if the path is in `inner`, the folders that the source has already. */
function entryOf(path: string, inner: readonly string[]): string | undefined {
  if (inner.some((each) => isAtOrBelow(path, each))) return undefined

  const prefixes = path.split('/').map((_, index, names) => names.slice(0, index + 1).join('/'))
  return prefixes.find((prefix) => !inner.some((each) => isAtOrBelow(each, prefix)))
}

/**
 * Whether a file would make tools treat the service as a part of a workspace. The service is installed on its own, and
 * its packages would then be missing from its folder.
 */
function claimsFolder(top: string, path: string, folder: string): boolean {
  const { dir: parent, base: name } = posix.parse(path)
  if (!isAtOrBelow(folder, parent)) return false

  if (name === 'package.json') return isPackageOf(join(top, parent), posix.relative(parent, folder))
  if (name === 'pyproject.toml') return text(top, path).includes('tool.uv.workspace')
  return WORKSPACE_FILES.includes(name)
}

function isReadable(path: string): boolean {
  try {
    accessSync(path, constants.R_OK)
    return true
  } catch {
    return false
  }
}

/** Takes whole entries, the smallest first, because a build would rather fail without a folder than use half of it. */
async function fitEntries(entries: Entry[], own: readonly PackedFile[]): Promise<{ taken: Entry[]; notes: string[] }> {
  const taken: Entry[] = []
  const tooLarge: string[] = []
  const notes: string[] = []
  let leftBytes = SOURCE_LIMITS.bytesMax - bytesOf(own)
  let leftCount = SOURCE_LIMITS.countMax - own.length

  const sized = entries.map((entry) => ({ entry, sizeBytes: bytesOf(entry.files) }))
  for (const { entry, sizeBytes } of sized.sort((a, b) => a.sizeBytes - b.sizeBytes)) {
    if (sizeBytes > leftBytes || entry.files.length > leftCount || taken.length === REPOSITORY_ENTRIES_MAX) {
      tooLarge.push(entry.name)
      continue
    }

    // One path of each earlier entry shows whether two entries have the same name on some systems.
    const paths = [...entry.files, ...taken.flatMap(({ files }) => files.slice(0, 1))].map(({ path }) => path)
    const problem = await checkNames(paths.sort()).catch(messageOf)
    if (problem) {
      notes.push(`Warning: the build does not get ${entry.name}. ${problem.replace(/\.$/, '')}`)
      continue
    }

    taken.push(entry)
    leftBytes -= sizeBytes
    leftCount -= entry.files.length
  }

  if (tooLarge.length > 0) {
    const limits = `${formatBytes(SOURCE_LIMITS.bytesMax)}, ${SOURCE_LIMITS.countMax} files or ${REPOSITORY_ENTRIES_MAX} other folders`
    notes.push(
      `Warning: the build does not get ${firstNames(tooLarge, NAMES_SHOWN_MAX)}, because its source would exceed ${limits}`,
    )
  }
  return { taken, notes }
}

function bytesOf(files: readonly PackedFile[]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

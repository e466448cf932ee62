import { hash } from 'node:crypto'
import { lstatSync, readdirSync } from 'node:fs'
import { dirname, join, posix, relative, sep } from 'node:path'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { BUNDLE_MANIFEST_NAME, exclusionOf, PROJECT_FILES } from '../../bundles/archive/exclusions.ts'
import { git, isInCheckout } from '../packing/git.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { has, text } from '../detect/project.ts'
import { findSiblings, type Siblings } from '../workspaces/siblings.ts'

/** What a build starts from. */
export interface BuildSourceFiles {
  /** The real path of the service's folder, or of the folder that also contains its siblings. */
  root: string
  /** The service's folder within `root`. This and the other paths have "/" as the separator. */
  folder: string
  /** The files and symbolic links, sorted. */
  paths: string[]
  /** Files that may hold credentials. */
  leftOut: string[]
  /** The absolute paths that its build files refer to, but that are outside the repository. */
  outside?: string[]
}

export const LOCK_FILES = [
  'package-lock.json',
  'npm-shrinkwrap.json',
  'pnpm-lock.yaml',
  'yarn.lock',
  'bun.lock',
  'bun.lockb',
]
/** What was installed or built on this machine. Within a checkout, git knows better. */
const LOCAL_FOLDER = /(^|\/)(node_modules|\.?venv|\.next|\.nuxt|\.output|\.svelte-kit)(\/|$)/
/** Builds read these, and they often hold no credentials. */
const SETTINGS = /^\.(npmrc|yarnrc\.yml)$/
const LITERAL_TOKEN = /(_auth|_authToken|_password|npmAuth\w+)\s*[=:]\s*(?!["']?\$\{)\S/

/**
 * Lists the files that git does not ignore, or outside a checkout, all but the installed packages.
 * @param absolute a real path
 * @param root the folder to list. By default, the service's own with its workspace and the siblings that it needs
 */
export function findSource(absolute: string, root?: string): Promise<BuildSourceFiles> {
  if (root !== undefined) return sourceWithSiblings(absolute, { root, needed: [root], outside: [] })
  return sourceWithSiblings(absolute, findSiblings(absolute, workspaceOf(absolute)))
}

/** Like {@link findSource}, for siblings that are already known. */
export async function sourceWithSiblings(
  absolute: string,
  { root, needed, outside }: Siblings,
): Promise<BuildSourceFiles> {
  const tops = needed.map((path) => slashed(relative(root, path)))
  const { committed, others } = (await listedByGit(root)) ?? { committed: [], others: walk(root, '', tops) }
  const leftOut: string[] = []
  const isWanted = (path: string, isCommitted: boolean): boolean => {
    if (!tops.some((top) => isAtOrBelow(path, top))) return false

    const names = path.split('/')
    const name = names.at(-1) as string
    if ([...PROJECT_FILES, BUNDLE_MANIFEST_NAME].includes(name) || names.includes('.p2p')) return false
    if (names.includes('node_modules') || (!isCommitted && LOCAL_FOLDER.test(path))) return false
    const stats = lstatSync(join(root, path), { throwIfNoEntry: false })
    if (!stats?.isFile() && !stats?.isSymbolicLink()) return false
    const isPrivate = isPrivateFile(root, path) && !(isCommitted && /^\.env(\.|$)/.test(name))
    if (isPrivate) leftOut.push(path)
    return !isPrivate
  }
  const paths = [...committed.filter((path) => isWanted(path, true)), ...others.filter((path) => isWanted(path, false))]
  return {
    root,
    folder: slashed(relative(root, absolute)),
    paths: [...new Set(paths)].sort(),
    leftOut,
    ...(outside.length > 0 && { outside }),
  }
}

/** @param path within `root` */
export function isPrivateFile(root: string, path: string): boolean {
  return SETTINGS.test(posix.basename(path))
    ? LITERAL_TOKEN.test(text(root, path))
    : path.split('/').some(isCredentialName)
}

/** Lists the files in the service's folder, relative to it. */
export function pathsIn({ folder, paths }: BuildSourceFiles): string[] {
  if (folder === '') return paths
  return paths.filter((path) => isAtOrBelow(path, folder)).map((path) => path.slice(folder.length + 1))
}

/** Narrows a source to what a JavaScript package manager sees: the service's folder, or its workspace. */
export function packageSource(source: BuildSourceFiles): BuildSourceFiles {
  const absolute = join(source.root, source.folder)
  const workspace = slashed(relative(source.root, workspaceOf(absolute) ?? absolute))
  const top = workspace.startsWith('..') ? source.folder : workspace
  if (top === '') return source

  const paths = pathsIn({ ...source, folder: top })
  return { ...source, root: join(source.root, top), folder: posix.relative(top, source.folder), paths }
}

/** Says what a build gets from outside the service's folder, and what it cannot get. */
export function siblingNotes({ root, folder, outside = [] }: BuildSourceFiles): string[] {
  const warnings = outside.map(
    (path) =>
      `Warning: the build does not get ${slashed(relative(join(root, folder), path))}, which is outside the repository. Move it inside, or depend on a published version`,
  )
  return folder === '' ? warnings : [`Packing the workspace ${root}, which ${folder} belongs to`, ...warnings]
}

export function slashed(path: string): string {
  return path.split(sep).join('/')
}

async function listedByGit(root: string): Promise<{ committed: string[]; others: string[] } | undefined> {
  if (!isInCheckout(root) || (await git(root, 'check-ignore', '.').catch(() => ''))) return undefined
  const list = async (...options: string[]): Promise<string[]> =>
    (await git(root, 'ls-files', '-z', ...options)).split('\0').filter((path) => path !== '')
  const [committed, others] = await Promise.all([
    list('--cached', '--recurse-submodules'),
    list('--others', '--exclude-standard'),
  ])
  return { committed, others }
}

function walk(root: string, folder: string, tops: readonly string[]): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = posix.join(folder, entry.name)
    if (!tops.some((top) => isAtOrBelow(path, top) || isAtOrBelow(top, path))) return []

    const isTool = !['.yarn', '.mvn'].includes(entry.name) && exclusionOf(path, 'whole') === 'silent'
    return isTool || LOCAL_FOLDER.test(path) ? [] : entry.isDirectory() ? walk(root, path, tops) : [path]
  })
}

/** Returns the root of the npm, pnpm or Yarn workspace that a folder is a package of. */
export function workspaceOf(absolute: string): string | undefined {
  if (!has(absolute, 'package.json') || LOCK_FILES.some((file) => has(absolute, file))) return undefined
  for (let at = absolute; !has(at, '.git') && at !== dirname(at); ) {
    at = dirname(at)
    if (isPackageOf(at, slashed(relative(at, absolute)))) return at
  }
  return undefined
}

export function isPackageOf(root: string, folder: string): boolean {
  const { workspaces = [] } = readPackageJson(root)
  const ofPnpm = /^packages:((?:.*)(?:\n[\s#-].*|\n$)*)/m.exec(text(root, 'pnpm-workspace.yaml'))?.[1] ?? ''
  const patterns = [
    ...(Array.isArray(workspaces) ? workspaces : (workspaces.packages ?? [])),
    ...(ofPnpm.replaceAll(/#.*/g, '').match(/[^\s"'[\],]+/g) ?? []),
  ]
  return patterns.some((pattern) => posix.matchesGlob(folder, posix.join(pattern, '.').replace(/\/$/, '')))
}

/** Lists the folders of a workspace's packages. */
export function workspacePackages({ root, paths }: BuildSourceFiles): string[] {
  return paths
    .filter((path) => path.endsWith('/package.json'))
    .map((path) => posix.dirname(path))
    .filter((each) => isPackageOf(root, each))
}

/** Returns the service's folder, after those of the workspace's packages that it depends on. */
export function workspaceNeeds(source: BuildSourceFiles): string[] {
  const { root, folder } = source
  const byName = new Map(workspacePackages(source).map((each) => [readPackageJson(join(root, each)).name, each]))
  const seen = new Set<string>()
  const order = [] as string[]
  const visit = (each: string | undefined): void => {
    if (each === undefined || seen.has(each)) return
    seen.add(each)
    const { dependencies, devDependencies } = readPackageJson(join(root, each))
    for (const name of Object.keys({ ...dependencies, ...devDependencies })) visit(byName.get(name))
    order.push(each)
  }
  visit(folder)
  return order
}

const INSTALLATION_FILE = /(^|\/)(package\.json|pnpm-workspace\.yaml|\.npmrc|\.yarnrc|\.pnpmfile\.cjs)$|\.patch$/
/** Signs of an installation that reads other files of the source, or writes outside node_modules. */
const READS_SOURCE =
  /"((pre|post)?install|(pre|post)?prepare|prepublish)"\s*:|"(file|link|portal):|: *"\.\.\/|prisma|"injected"/

/** Lists the files that JavaScript package managers read, and the certificates that their settings may name. */
export function installationFiles({ paths }: BuildSourceFiles): string[] {
  return paths.filter(
    (path) => INSTALLATION_FILE.test(path) || LOCK_FILES.includes(posix.basename(path)) || /\.(pem|crt)$/.test(path),
  )
}

/** Returns a hash of the files that decide what a JavaScript package manager installs, or undefined if others may too. */
export function installationInputs({ root, paths }: BuildSourceFiles): string | undefined {
  const locks = LOCK_FILES.filter((file) => paths.includes(file))
  if (locks.length === 0 || paths.some((path) => /^(\.yarnrc\.yml|bun\.lockb?)$|binding\.gyp$/.test(path)))
    return undefined
  const contents = paths.filter((path) => INSTALLATION_FILE.test(path)).map((path) => `${path}\n${text(root, path)}`)
  const locked = locks.map((file) => text(root, file))
  if (contents.some((each) => READS_SOURCE.test(each)) || locked.some((each) => each.includes('__metadata:')))
    return undefined
  return hash('sha256', JSON.stringify([contents, locked]))
}

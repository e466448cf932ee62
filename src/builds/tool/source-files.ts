import { hash } from 'node:crypto'
import { lstatSync, readdirSync } from 'node:fs'
import { dirname, join, posix, relative, sep } from 'node:path'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { BUNDLE_MANIFEST_NAME, exclusionOf, PROJECT_FILES } from '../../bundles/archive/exclusions.ts'
import { git, isInCheckout } from '../packing/git.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { has, text } from '../detect/project.ts'

/** What a build starts from. */
export interface BuildSourceFiles {
  /** The real path of the service's folder, or of its workspace. */
  root: string
  /** The service's folder within `root`. This and the other paths have "/" as the separator. */
  folder: string
  /** The files and symbolic links, sorted. */
  paths: string[]
  /** Files that may hold credentials. */
  leftOut: string[]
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

/** Lists the files that git does not ignore, or outside a checkout, all but the installed packages. @param absolute a real path */
export async function findSource(
  absolute: string,
  root = workspaceOf(absolute) ?? absolute,
): Promise<BuildSourceFiles> {
  const { committed, others } = (await listedByGit(root)) ?? { committed: [], others: walk(root, '') }
  const leftOut: string[] = []
  const isWanted = (path: string, isCommitted: boolean): boolean => {
    const names = path.split('/')
    const name = names.at(-1) as string
    if ([...PROJECT_FILES, BUNDLE_MANIFEST_NAME].includes(name) || names.includes('.p2p')) return false
    if (names.includes('node_modules') || (!isCommitted && LOCAL_FOLDER.test(path))) return false
    const stats = lstatSync(join(root, path), { throwIfNoEntry: false })
    if (!stats?.isFile() && !stats?.isSymbolicLink()) return false
    const isPrivate = SETTINGS.test(name)
      ? LITERAL_TOKEN.test(text(root, path))
      : names.some(isCredentialName) && !(isCommitted && /^\.env(\.|$)/.test(name))
    if (isPrivate) leftOut.push(path)
    return !isPrivate
  }
  const paths = [...committed.filter((path) => isWanted(path, true)), ...others.filter((path) => isWanted(path, false))]
  return { root, folder: slashed(relative(root, absolute)), paths: [...new Set(paths)].sort(), leftOut }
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

function walk(root: string, folder: string): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = posix.join(folder, entry.name)
    const isTool = entry.name !== '.yarn' && exclusionOf(path, 'whole') === 'silent'
    return isTool || LOCAL_FOLDER.test(path) ? [] : entry.isDirectory() ? walk(root, path) : [path]
  })
}

/** Returns the root of the npm, pnpm or Yarn workspace that a folder is a package of. */
function workspaceOf(absolute: string): string | undefined {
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

/** Returns the service's folder, after those of the workspace's packages that it depends on. */
export function workspaceNeeds({ root, folder, paths }: BuildSourceFiles): string[] {
  const packages = paths
    .filter((path) => path.endsWith('/package.json'))
    .map((path) => posix.dirname(path))
    .filter((each) => isPackageOf(root, each))
  const byName = new Map(packages.map((each) => [readPackageJson(join(root, each)).name, each]))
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
const READS_SOURCE = /"((pre|post)?install|(pre|post)?prepare|prepublish)"\s*:|"(file|link|portal):|prisma|"injected"/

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

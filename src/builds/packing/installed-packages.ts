import { readdirSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, join, sep } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import { isRecord } from '../../base/json/parse-json.ts'

/** The SDK package, which the node provides to services at run time. `exec` programs must bundle it themselves. */
export const SDK_PACKAGE = 'p2p-core'
const FOLDER = 'node_modules'
/** Prisma generates its client into this directory inside `node_modules`. */
const GENERATED: Readonly<Record<string, string>> = { '@prisma/client': '.prisma' }
const TEXT_FIELDS = ['name', 'version', 'main', 'packageManager']
const TABLE_FIELDS = [
  'bin',
  'scripts',
  'engines',
  'dependencies',
  'devDependencies',
  'optionalDependencies',
  'peerDependencies',
]

/** A package to be added to a bundle. */
export interface PlacedPackage {
  /** Path in the bundle, for example `node_modules/a/node_modules/b`. */
  path: string
  /** Real path on this machine. */
  folder: string
  /** Whether the package is outside `node_modules`, such as another package in the same repository. */
  isLinked: boolean
}

interface PackageJson {
  name?: string
  bin?: string | Record<string, string>
  version?: string
  main?: string
  scripts?: Record<string, string>
  packageManager?: string
  devEngines?: { packageManager?: { name?: string; version?: string } }
  workspaces?: string[] | { packages?: string[] }
  engines?: Record<string, string>
  dependencies?: Record<string, string>
  devDependencies?: Record<string, string>
  optionalDependencies?: Record<string, string>
  peerDependencies?: Record<string, string>
}

/**
 * Resolves packages and their transitive dependencies as Node.js would from `folder`. Each package is assigned a path in the bundle where its
 * dependants can find it. The result is the same plain tree whether the packages were installed by npm, pnpm or Yarn, or through workspaces.
 * @param at path of `folder` in the bundle; empty for the root
 * @param names packages to resolve; any that are not installed are skipped
 * @param provided name of a package to skip
 * @param top highest directory to search
 */
export function placePackages(
  folder: string,
  at: string,
  names: Iterable<string>,
  { provided, top }: { provided?: string | undefined; top?: string | undefined } = {},
): PlacedPackage[] {
  const placed = new Map<string, PlacedPackage>()
  const queue = [{ at, folder, names: [...names].sort() }]
  for (const user of queue) {
    for (const name of user.names) {
      const found = findPackage(user.folder, name, top)
      if (found === undefined || name === provided) continue
      const visible = visibleFrom(placed, at, user.at, name)
      if (visible?.folder === found) continue
      const isNested = found === join(user.folder, FOLDER, name)
      const path = join(visible || isNested ? user.at : at, FOLDER, name)
        .split(sep)
        .join('/')
      const isLinked = !found.includes(`${sep}${FOLDER}${sep}`)
      placed.set(path, { path, folder: found, isLinked })
      queue.push({ at: path, folder: found, names: neededBy(name, found, isLinked) })
    }
  }
  return [...placed.values()]
}

/** Resolves a package as Node.js would from `folder`, searching no higher than `top`. @returns the package's real path */
export function findPackage(folder: string, name: string, top?: string): string | undefined {
  for (let at = folder; ; at = dirname(at)) {
    const candidate = join(at, FOLDER, name)
    if (basename(at) !== FOLDER && isFolder(candidate)) return realpathSync(candidate)
    if (at === top || at === dirname(at)) return undefined
  }
}

/** Returns the names of the packages in `folder`'s own `node_modules`. */
export function packagesIn(folder: string): string[] {
  const namesIn = (path: string): string[] =>
    tryOr(() => readdirSync(path).filter((name) => !name.startsWith('.') && isFolder(join(path, name))), [])
  const root = join(folder, FOLDER)
  return namesIn(root).flatMap((name) =>
    name.startsWith('@') ? namesIn(join(root, name)).map((scoped) => `${name}/${scoped}`) : [name],
  )
}

/** Package managers ignore a field of the wrong type, so it is left out. */
export function readPackageJson(folder: string): PackageJson {
  try {
    const written: unknown = JSON.parse(new TextDecoder().decode(readFileSync(join(folder, 'package.json'))))
    const fields = Object.entries(written as object).map(([name, value]) => [name, usableValue(name, value)])
    return Object.fromEntries(fields.filter(([, value]) => value !== undefined)) as PackageJson
  } catch {
    return {}
  }
}

function usableValue(field: string, value: unknown): unknown {
  if (TEXT_FIELDS.includes(field)) return isText(value) ? value : undefined
  if (field === 'bin' && isText(value)) return value

  if (field === 'workspaces') {
    const patterns: unknown = isRecord(value) ? value['packages'] : value
    return Array.isArray(patterns) ? patterns.filter(isText) : undefined
  }

  if (!TABLE_FIELDS.includes(field)) return value ?? undefined
  return isRecord(value) ? Object.fromEntries(Object.entries(value).filter(([, each]) => isText(each))) : undefined
}

function isText(value: unknown): value is string {
  return typeof value === 'string'
}

/** Returns the names of the runtime dependencies in package.json. */
export function dependenciesOf({ dependencies, optionalDependencies, peerDependencies }: PackageJson): string[] {
  return Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies })
}

/** Lists the commands that a package provides. Each pair holds the command's name and its path relative to the package directory. */
export function commandsOf({ name = '', bin = {} }: PackageJson): [command: string, path: string][] {
  if (typeof bin === 'string') return [[basename(name), bin]]
  return Object.entries(bin)
}

function neededBy(name: string, folder: string, isLinked: boolean): string[] {
  const generated = GENERATED[name]
  // A linked package's `node_modules` also contains its development tools, so skip it. For an installed package, that directory contains only
  // run-time dependencies.
  const bundled = isLinked ? [] : packagesIn(folder)
  const names = [...dependenciesOf(readPackageJson(folder)), ...bundled, ...(generated ? [generated] : [])]
  return [...new Set(names)].sort()
}

/** Returns the package that a file at the given bundle path would get by importing `name`. */
function visibleFrom(
  placed: ReadonlyMap<string, PlacedPackage>,
  root: string,
  from: string,
  name: string,
): PlacedPackage | undefined {
  for (let at = from; ; at = at.slice(0, Math.max(root.length, at.lastIndexOf(`/${FOLDER}/`)))) {
    const found = placed.get(join(at, FOLDER, name).split(sep).join('/'))
    if (found || at === root) return found
  }
}

function isFolder(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
}

/* What is special about the source of a service in a JavaScript workspace. See docs/adr/0126-workspaces.md. */
import { join, posix } from 'node:path'
import { isPublicName } from '../../base/text/variables.ts'
import { nameFault } from '../../bundles/archive/entry-name.ts'
import type { PackedFile } from '../../bundles/archive/packed-file.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { pathInBundle, placeInRepository, REPOSITORY_ENTRIES_MAX } from '../../bundles/contract/repository-files.ts'
import { matches, text } from '../detect/project.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { unneededParts } from '../workspaces/needed-parts.ts'
import { installCommands } from './javascript-commands.ts'
import { referencedEntries } from './referenced-entries.ts'
import type { RepositorySelection } from './select-repository-files.ts'
import { type BuildSourceFiles, installationFiles, packageSource, workspaceNeeds } from './source-files.ts'
import type { CommandSettings } from './toolchain.ts'

const INSTALL_SCRIPT = /^((pre|post)?(install|prepare)|prepublish|pnpm:devPreinstall)$/
/** Scripts that set up a developer's checkout or patch packages, and read no variable of an app. */
const KNOWN_SCRIPT = /^(npx (-y |--yes )?)?(husky|lefthook|simple-git-hooks|only-allow|patch-package)( [\w|. -]*)?$/
/** Other ways in which an installation runs the workspace's own code. */
const RUNS_CODE = /(^|\/)(\.pnpmfile\.[cm]js|binding\.gyp|prisma\.config\.\w+)$|\.prisma$|^\.yarn\/plugins\//
/** A command that reads no variable of an app. Bundlers run a configuration file, which may. */
const COMPILER_LINE = /^(tsc|tsgo|rimraf|rm|mkdir|cp)( [\w ./*-]*)?$/
const PACKAGE_MANAGER_SETTINGS = /(^|\/)(\.npmrc|\.yarnrc(\.yml)?|pnpm-workspace\.yaml|bunfig\.toml)$/

/** The commands whose results the services of a workspace share. */
export interface WorkspaceSteps {
  /** The index of the installation's first command. */
  start: number
  /** The installation, and then each package that is built before the service. */
  list: {
    /** The number of its commands. */
    length: number
    /** Unless this is set, it gets only the variables of installers, and those in `variables`. */
    runsOwnCode: boolean
  }[]
  variables: string[]
}

/** @param commands the build's commands. @param start the number of commands that will be put before them */
export function workspaceSteps(
  source: BuildSourceFiles,
  commands: readonly BuildCommand[],
  start: number,
  own: CommandSettings,
): WorkspaceSteps | undefined {
  const workspace = packageSource(source)
  const install = workspace.folder === '' ? [] : installCommands(workspace.root)
  if (install.length === 0 || install.some(({ line }, at) => commands[at]?.line !== line)) return undefined

  const hasOwnScript = installScripts(workspace).some((line) => !KNOWN_SCRIPT.test(line))
  const list = [
    { length: install.length, runsOwnCode: hasOwnScript || workspace.paths.some((path) => RUNS_CODE.test(path)) },
  ]

  const rest = commands.slice(install.length)
  for (const library of workspaceNeeds(workspace).slice(0, -1)) {
    const absolute = join(workspace.root, library)
    const count = rest.findIndex(({ folder }) => join(source.root, folder) !== absolute)
    const { length } = rest.splice(0, count < 0 ? rest.length : count)
    if (length > 0) list.push({ length, runsOwnCode: length > 1 || !onlyCompiles(absolute) })
  }
  return { start, list, variables: namedVariables(workspace, own) }
}

function onlyCompiles(folder: string): boolean {
  const { prebuild, build, postbuild } = readPackageJson(folder).scripts ?? {}
  const lines = [prebuild, postbuild].flatMap((script) => script?.split('&&') ?? [])
  return [...(build ?? '').split('&&'), ...lines].every((line) => COMPILER_LINE.test(line.trim()))
}

function namedVariables({ root, paths }: BuildSourceFiles, { env = {} }: CommandSettings): string[] {
  const settings = paths.filter((path) => PACKAGE_MANAGER_SETTINGS.test(path)).map((path) => text(root, path))
  const ofBuild = Object.keys(env).filter((name) => !isPublicName(name))
  return [...new Set([...matches(settings.join('\n'), /\$\{?(\w+)/g), ...ofBuild])].sort()
}

function installScripts({ root, paths }: BuildSourceFiles): string[] {
  return paths
    .filter((path) => posix.basename(path) === 'package.json')
    .flatMap((path) => Object.entries(readPackageJson(join(root, path, '..')).scripts ?? {}))
    .flatMap(([name, line]) => (INSTALL_SCRIPT.test(name) ? line : []))
}

/**
 * Moves the parts of a workspace that a service does not need from its own files to the repository files, so that they
 * count only if its build reads them. What the package manager reads stays.
 * @param own by path in the source
 * @param texts the build's commands and variables, and what the service runs after its build
 */
export function withWorkspaceParts(
  source: BuildSourceFiles,
  own: Map<string, PackedFile>,
  repository: RepositorySelection,
  texts: { build: readonly string[]; run: readonly string[] },
): RepositorySelection {
  const workspace = packageSource(source)
  if (workspace.folder === '') return repository

  const { within = '', links = {}, expected = [] } = repository.settings ?? {}
  const prefix = source.folder.slice(0, -workspace.folder.length)
  const inSource = (path: string): string => (prefix + path).normalize('NFC')
  const installed = new Set(installationFiles(workspace).map(inSource))
  const entries = new Set(repository.files.map(({ path }) => placeInRepository(path)?.entry))

  const files = [...repository.files]
  const moved: string[] = []
  for (const [part, paths] of unneededParts(workspace, texts.run)) {
    const entry = posix.join(within, inSource(part))
    const placeOf = ({ path }: PackedFile): string => pathInBundle(entry, posix.join(within, path))
    const unneeded = paths.map(inSource).flatMap((path) => (installed.has(path) ? [] : (own.get(path) ?? [])))
    const isFull = entries.size + moved.length >= REPOSITORY_ENTRIES_MAX
    if (unneeded.length === 0 || isFull || unneeded.some((file) => nameFault(placeOf(file)))) continue

    moved.push(entry)
    for (const file of unneeded) {
      own.delete(file.path)
      files.push({ ...file, path: placeOf(file) })
    }
  }
  if (moved.length === 0) return repository

  // Lock files name every package.
  const code = [...own.values()].filter(({ path }) => !installed.has(path) || path.startsWith(`${source.folder}/`))
  const named = referencedEntries(
    moved,
    code.flatMap(({ path, absolute }) => (path.endsWith('.md') ? [] : (absolute ?? []))),
    [...texts.build, ...installScripts(workspace)],
  )
  const hidden = moved.filter((entry) => posix.basename(entry).startsWith('.'))
  const settings = {
    within,
    links,
    expected: [...new Set([...expected, ...named, ...hidden])].sort(),
    workspace: posix.join(within, prefix).replace(/^\.$|\/$/, ''),
  }
  return { ...repository, files, settings }
}

/* Decides whether and how a service of `p2p.yaml` runs in its source folder. */
import { existsSync, realpathSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { dockerfileOf, hasPythonService, usesSdk } from '../../builds/detect/detect-service.ts'
import { developmentServer, installedCommands } from '../../builds/detect/development-server.ts'
import { knownProgram } from '../../builds/detect/known-program.ts'
import { has, isRunnable, text } from '../../builds/detect/project.ts'
import { findPackage, readPackageJson, SDK_PACKAGE } from '../../builds/packing/installed-packages.ts'
import { environmentMismatch } from '../../builds/python/virtual-environment.ts'
import { scriptRunner } from '../../builds/tool/javascript-commands.ts'
import { workspaceOf } from '../../builds/tool/source-files.ts'
import type { Manifest } from '../../service/index.ts'
import { buildSettings } from '../project/build-key.ts'
import type { ServiceKeys } from '../project/service-keys.ts'

export interface SourceService {
  /** With symlinks resolved. */
  folder: string
  /** The directories with the commands of its installed packages. */
  path: string[]
  /** The shell command that replaces the one of production. */
  line: string | undefined
  /** Whether a saved source file restarts it, or patterns of the files that do. */
  watch: boolean | string[]
  /** Its keys, without those that concern builds and images. */
  keys: ServiceKeys
  notes: string[]
  /** Why it cannot start, with the fix. */
  problem: string | undefined
}

/** A `command` that stands for the folder's main program. */
const STARTS_APP = /^(npm|yarn|pnpm|bun)( run)? start$/
const PYTHON_FILES = ['requirements.txt', 'pyproject.toml', 'Pipfile']

/**
 * @param root the real path of the project's folder
 * @param canMount whether this machine can mount a volume inside a program's folder
 * @returns undefined for a database, a bucket or a container, and for a folder that does not exist
 */
export function sourceService(
  root: string,
  key: string,
  written: ServiceKeys,
  canMount: boolean,
): SourceService | undefined {
  if (written.path === undefined || !existsSync(resolve(root, written.path))) return undefined

  const folder = realpathSync(resolve(root, written.path))
  const own = typeof written.dev === 'string' ? { command: written.dev, watch: false } : (written.dev ?? {})
  const isMain = !written.exec && (written.command === undefined || STARTS_APP.test(written.command))
  const isJob = written.once === true || written.cron !== undefined
  const isDetectable = own.command === undefined && isMain && !isJob && !isDescribed(folder)
  const server = isDetectable ? developmentServer(folder) : undefined
  if (own.command === undefined && needsImage(folder, written, server !== undefined)) return undefined

  const line = own.command ?? server?.line
  const installed = installedCommands(folder, root)
  const isPythonService = line === undefined && isMain && hasPythonService(folder)
  const { path, notes: ofEnvironments } = isPythonService
    ? readyEnvironments(key, folder, installed)
    : { path: installed, notes: [] }
  const shown = relative(root, folder) || '.'

  const notes = usesSdk(folder) && line === undefined ? [] : programNotes(key, written, { folder, shown, path, line })
  notes.push(...ofEnvironments)
  if (server) notes.unshift(`${key} runs "${server.line}", because ${server.why} (override with "dev" in p2p.yaml)`)

  const watch = own.watch ?? !server?.reloadsItself
  return {
    folder,
    path,
    line,
    watch: typeof watch === 'boolean' ? watch : [watch].flat(),
    keys: programKeys(key, written, { canMount, hasServer: line !== undefined }, notes),
    notes,
    problem: missingPackages(folder, shown),
  }
}

/** Leaves out each virtual environment that differs from what a deploy installs. Without one, the node installs the packages itself. */
function readyEnvironments(
  key: string,
  folder: string,
  installed: readonly string[],
): Pick<SourceService, 'path' | 'notes'> {
  const notes: string[] = []
  const path = installed.filter((directory) => {
    const environment = dirname(directory)
    const mismatch = has(environment, 'pyvenv.cfg') ? environmentMismatch(folder, environment) : undefined
    if (mismatch !== undefined) notes.push(`${key} does not use ${relative(folder, environment)}, because ${mismatch}`)
    return mismatch === undefined
  })
  return { path, notes }
}

/** Says what a program lacks here, compared with production. */
function programNotes(
  key: string,
  keys: ServiceKeys,
  { folder, shown, path, line }: Pick<SourceService, 'folder' | 'path' | 'line'> & { shown: string },
): string[] {
  const build = buildSettings(keys.build)
  const unused = (['user', 'limits', 'scratch', 'readOnly'] as const).filter((name) => keys[name] !== undefined)
  const hasEnvironment = path.some((directory) => has(dirname(directory), 'pyvenv.cfg'))
  const variables = Object.keys({ ...keys.env, ...keys.secrets })

  const notes: [applies: unknown, text: string][] = [
    [line === undefined && build?.command, `is not built here, so run "${build?.command}" yourself, or set "dev"`],
    [build?.secrets, 'gets nothing from "build.secrets". List what its development server needs under "secrets"'],
    [unused.length > 0, `runs in its folder as you, so these keys do not apply: ${unused.join(', ')}`],
    [
      keys.container || (keys.container !== false && dockerfileOf(folder)),
      'runs without its image, so it uses the tools of this machine and has to listen on PORT',
    ],
    [
      variables.some((name) => name.startsWith('DJANGO_OVERRIDE_')),
      'keeps its own settings, because the DJANGO_OVERRIDE_ variables work only in a build',
    ],
    [
      !hasEnvironment && PYTHON_FILES.some((file) => has(folder, file)),
      `uses the python3 in your PATH. To give it a virtual environment, create ${join(shown, '.venv')} and restart p2p dev`,
    ],
  ]
  return notes.flatMap(([applies, note]) => (applies ? `${key} ${note}` : []))
}

/** Whether the folder says how it runs. */
function isDescribed(folder: string): boolean {
  return usesSdk(folder) || /"exec"\s*:/.test(text(folder, 'manifest.json'))
}

/** An image is built again after every edit, so it is the last resort. */
function needsImage(folder: string, keys: ServiceKeys, hasServer: boolean): boolean {
  if (keys.container === false) return false
  if (keys.container || /"container"\s*:\s*\{/.test(text(folder, 'manifest.json'))) return true
  if (dockerfileOf(folder) === undefined || keys.exec || isDescribed(folder)) return false

  const hasImagePaths = [keys.volumes ?? []].flat().some((volume) => volume.includes(':/'))
  const isKnown = hasServer || developmentServer(folder) !== undefined || isRunnable(knownProgram(folder))
  return hasImagePaths || !isKnown
}

function programKeys(
  key: string,
  written: ServiceKeys,
  { canMount, hasServer }: { canMount: boolean; hasServer: boolean },
  notes: string[],
): ServiceKeys {
  const { build, container, port, volumes = [], ...keys } = written

  const unmounted = [volumes].flat().map((volume) => {
    const [name = '', path] = volume.split(':')
    if (path === undefined || path === '~' || (canMount && !path.startsWith('/'))) return volume

    notes.push(`${key} writes to ${path} itself, because its volume ${name} cannot be mounted there`)
    return name
  })

  // A development server does the build's work too.
  const ofBuild = hasServer ? buildSettings(build)?.env : undefined
  const env = { ...ofBuild, ...(container as Manifest['container'])?.env, ...keys.env }
  return {
    ...keys,
    ...(Object.keys(env).length > 0 && { env }),
    ...(port !== undefined && { web: keys.web ?? {} }),
    ...(unmounted.length > 0 && { volumes: unmounted }),
  }
}

function missingPackages(folder: string, shown: string): string | undefined {
  const listed = readPackageJson(folder)
  const required = Object.keys(listed.dependencies ?? {})
  // Tools such as Vite are listed for development. Some may be missing on purpose, but not all of them.
  const tools = usesSdk(folder) ? [] : Object.keys(listed.devDependencies ?? {})
  const isMissing = (name: string): boolean => name !== SDK_PACKAGE && findPackage(folder, name) === undefined
  const missing = required.find(isMissing) ?? (required.length === 0 && tools.every(isMissing) ? tools[0] : undefined)

  const runner = scriptRunner(workspaceOf(folder) ?? folder)
  // Yarn's Plug'n'Play has no node_modules.
  if (missing === undefined || has(workspaceOf(folder) ?? folder, '.pnp.cjs')) return undefined
  return `the package ${missing} is not installed. Run "${runner} install" in ${shown}, then save any of its files`
}

/* Plans a Python app's installation. A program's build and a generated Dockerfile run the same commands. */
import { realpathSync } from 'node:fs'
import { join, posix, relative } from 'node:path'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { dependencyNames } from '../detect/dependencies.ts'
import { procfileOf } from '../detect/procfile.ts'
import { has, isRunnable, text } from '../detect/project.ts'
import { pythonApp } from '../detect/python-apps.ts'
import { filesOfVariables } from '../tool/download-settings.ts'
import { type BuildSourceFiles, slashed } from '../tool/source-files.ts'
import { type CommandSettings, unusedLocks } from '../tool/toolchain.ts'
import { type Installer, installerOf, type PackageManager } from './installers.ts'
import { pathsInSettings } from './local-files.ts'

interface PythonInstallation {
  /** Undefined if the folder lists no packages. */
  installer: Installer | undefined
  /** The package managers that the build or the service needs. */
  managers: PackageManager[]
  /** The package managers that the running service needs. */
  managersAtRuntime: PackageManager[]
  /** The installer's commands, and one that adds a server which the app does not list. */
  dependencies: string[]
  project: string[]
  /** The paths in the source that `dependencies` reads, or undefined if it may read the app's code. */
  inputs: string[] | undefined
  /** Makes pip use the private index of another tool in this command. */
  withIndex: (line: string) => string
  notes: string[]
}

/** What pip installs for each package manager, as shell words. */
export const MANAGER_PACKAGES: Readonly<Record<PackageManager, string>> = {
  uv: 'uv',
  poetry: "'poetry>=2,<3' poetry-plugin-export",
  pdm: "'pdm>=2,<3'",
  pipenv: 'pipenv',
}

const INDEX_VARIABLES = ['UV_DEFAULT_INDEX', 'UV_INDEX_URL', 'PIP_INDEX_URL', 'PIPENV_PYPI_MIRROR', 'PDM_PYPI_URL']
const OTHER_LOCKS = ['poetry.lock', 'pdm.lock', 'Pipfile.lock', 'pylock.toml']
const SERVER = /\b(gunicorn|uvicorn|hypercorn|daphne|granian|waitress|uwsgi|fastapi)\b/
const FILES_MAX = 64

export function pythonInstallation(source: BuildSourceFiles, service: CommandSettings): PythonInstallation {
  const folder = join(source.root, source.folder)
  const variables = [...(service.variables ?? []), ...(service.secrets ?? [])]
  const index = INDEX_VARIABLES.find((name) => variables.includes(name))
  const needsIndex = index !== undefined && !variables.includes('PIP_INDEX_URL')
  const withIndex = (line: string): string => (needsIndex ? `export PIP_INDEX_URL="$${index}"; ${line}` : line)

  const installer = installerOf(folder, index)
  const { manager, dependencies = [], project = [], reads = [], file = 'pyproject.toml' } = installer ?? {}
  const managersAtRuntime = managersIn(source, [service.start, service.release, text(folder, 'Procfile')])
  const ofBuild = managersIn(source, [service.install, service.command])

  return {
    installer,
    managers: [...new Set([manager ?? [], ofBuild, managersAtRuntime].flat())],
    managersAtRuntime,
    dependencies: [...dependencies, ...serverCommands(folder, service.start, manager)].map(withIndex),
    project: project.map(withIndex),
    inputs: inputsOf(source, reads, service),
    withIndex,
    notes: unusedLocks(folder, OTHER_LOCKS, file),
  }
}

/** A worker gets its folder's server too, so that both services share one build. */
function serverCommands(folder: string, start: string | undefined, manager: PackageManager | undefined): string[] {
  const app = pythonApp(folder)
  const ofFolder = procfileOf(folder).get('web') ?? (isRunnable(app) ? app.exec.command : '')
  const [server = ''] = SERVER.exec(`${start} ${ofFolder}`) ?? []
  if (!/^(gunicorn|uvicorn)$/.test(server) || dependencyNames(folder).includes(server)) return []

  // A node that reaches no index may have its own. Only uv knows the indexes of a uv project.
  const attempts = [`pip install ${server}`, ...(manager === 'uv' ? [`uv pip install ${server}`] : [])]
  return [[...attempts, `command -v ${server}`].join(' || ')]
}

/** Finds the package managers that commands call, directly or through the app's scripts. */
function managersIn(source: BuildSourceFiles, commands: readonly (string | false | undefined)[]): PackageManager[] {
  const paths = new Set(source.paths)
  const texts = new Set(commands.filter((each) => typeof each === 'string'))

  // The loop also visits the scripts that it adds.
  for (const each of texts) {
    for (const word of new Set(each.match(/[\w./-]+/g))) {
      const name = word.replace(/^make$/, 'Makefile').replace(/^(npm|pnpm|yarn)$/, 'package.json')
      const path = posix.join(source.folder, name)
      const isScript = /(^|\/)([\w-]+|.*\.(ba)?sh|package\.json)$/.test(path) && paths.has(path)
      if (isScript && texts.size < FILES_MAX) texts.add(text(source.root, path).replaceAll(/^[ \t]*#(?!!).*/gm, ''))
    }
  }

  const all = [...texts].join('\n')
  const managers = Object.keys(MANAGER_PACKAGES) as PackageManager[]
  return managers.filter((name) => new RegExp(String.raw`(?<![\w./-])${name} +[\w-]`).test(all))
}

function inputsOf(source: BuildSourceFiles, reads: readonly string[], service: CommandSettings): string[] | undefined {
  const ofVariables = filesOfVariables(source, service)
  if (ofVariables === undefined) return undefined

  // The loop also visits the local packages that a local package depends on.
  const all = new Set(reads)
  for (const path of all) {
    const mayReadOutside = /\.\.["'/]|\.parent(s|\.parent)/.test(text(path, 'setup.py'))
    if (mayReadOutside || all.size > FILES_MAX) return undefined

    for (const each of pathsInSettings(path, 'pyproject.toml')) all.add(each)
  }

  const inputs = [...[...all].map((path) => slashed(relative(source.root, path))), ...ofVariables]
  if (inputs.some((input) => input.includes('$') || isAtOrBelow(source.folder, input))) return undefined

  const existing = inputs.filter((input) => has(source.root, input))
  const isPlain = (input: string): boolean =>
    !input.startsWith('..') && realpathSync(join(source.root, input)) === join(source.root, input)
  // A link would be copied without what it points to.
  if (!existing.every(isPlain)) return undefined

  return [...new Set(existing)].filter((input) => source.paths.some((path) => isAtOrBelow(path, input))).sort()
}

export function collectsStatic({ folder, paths }: BuildSourceFiles, absolute: string): boolean {
  const own = paths.map((path) => posix.relative(folder, path))
  return (
    has(absolute, 'manage.py') &&
    own.some((path) => /settings.*\.py$/.test(path) && /^\s*STATIC_ROOT\b/m.test(text(absolute, path)))
  )
}

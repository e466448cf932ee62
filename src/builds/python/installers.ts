/* The commands that install a Python project into the active virtual environment, for each kind of lock file. */
import { join } from 'node:path'
import { quoteForShell, shellWord } from '../../base/text/shell-words.ts'
import { requirementsFile } from '../detect/dependencies.ts'
import { has, matches, text } from '../detect/project.ts'
import { settingOf } from '../detect/settings-files.ts'
import { MANAGER_FILES, pathsInList, pathsInSettings, uvWorkspaceOf } from './local-files.ts'

export type PackageManager = 'uv' | 'poetry' | 'pdm' | 'pipenv'

export interface Installer {
  /** The file that it follows. */
  file: string
  manager?: PackageManager
  /** Installs what does not change with the app's code. */
  dependencies: string[]
  /** The absolute paths of the files and folders that `dependencies` reads. */
  reads: string[]
  /** Installs the app's own packages, which need its code. */
  project: string[]
}

interface Exporter {
  file: string
  manager: PackageManager
  /** Prints the requirements, or fails if the lock file is out of date. */
  line: string
}

const EXPORTERS: readonly Exporter[] = [
  { file: 'poetry.lock', manager: 'poetry', line: 'poetry export --without-hashes --with-credentials' },
  { file: 'pdm.lock', manager: 'pdm', line: 'pdm lock --check >&2 && pdm export --prod --without-hashes' },
  { file: 'Pipfile.lock', manager: 'pipenv', line: 'pipenv verify >&2 && pipenv requirements' },
]

const PYPI = 'https://pypi.org/simple'
/** These patterns are for sed. The first matches the requirement for the project itself, such as `-e .`. */
const OWN_REQUIREMENT = '^(-e +)?(file:)?[.]/?([[ #]|$)'
/** An exported list names the public index, which would override a mirror. */
const PUBLIC_INDEX = '^(-i|--index-url) https://pypi[.](python[.])?org/'
const REGISTRY = /^source = \{ registry = "(.+?)\/?" \}/gm
const LOCAL_PACKAGE = /^name = "(.+)"\n(?:version = .*\n)?source = \{ (?:editable|directory|path) = /gm

/**
 * Decides which of a project's files its installation follows.
 * @param index the variable that names a private index
 */
export function installerOf(folder: string, index: string | undefined): Installer | undefined {
  const root = uvWorkspaceOf(folder) ?? folder
  if (has(root, 'uv.lock')) return fromUvLock(folder, root, index)
  if (has(folder, 'requirements.txt')) return fromList(folder, 'requirements.txt')

  const exporter = EXPORTERS.find(({ file }) => has(folder, file))
  if (exporter) return fromExport(folder, exporter)

  // pip would look for these packages in the public index.
  const sources = JSON.stringify(settingOf(folder, 'pyproject.toml', 'tool.uv.sources') ?? {})
  if (root !== folder || /"(path|workspace)":/.test(sources)) {
    const project = [`${uvWith(index)} sync --no-dev --inexact`]
    return { file: 'pyproject.toml', manager: 'uv', dependencies: [], reads: [], project }
  }
  if (/^\[(project|tool\.poetry)\]/m.test(text(folder, 'pyproject.toml'))) return fromPyproject(folder)

  const list = requirementsFile(folder)
  if (list !== undefined) return fromList(folder, list)

  // Without Pipfile.lock, Pipenv fails and asks for it.
  const pipenv = EXPORTERS.find(({ manager }) => manager === 'pipenv' && has(folder, 'Pipfile'))
  return pipenv && fromExport(folder, pipenv)
}

function uvWith(index: string | undefined): string {
  return index === undefined ? 'uv' : `UV_DEFAULT_INDEX="$${index}" uv`
}

function fromUvLock(folder: string, root: string, index: string | undefined): Installer {
  const lock = text(root, 'uv.lock')
  const registries = [...new Set(matches(lock, REGISTRY))]
  const local = matches(lock, LOCAL_PACKAGE).map(shellWord)
  const withoutLocal = (verb: string): string =>
    [`--frozen --no-dev --no-${verb}-workspace`, ...local.map((name) => `--no-${verb}-package ${name}`)].join(' ')

  const wheelFolders = registries.filter((each) => !/^\/|:/.test(each)).map((each) => join(root, each))
  const reads = [...managerFiles(root), ...managerFiles(folder), ...wheelFolders]
  const common = { file: 'uv.lock', manager: 'uv', reads } as const

  // The lock file has the URL of each download, so a mirror is asked for the same versions and hashes instead.
  if (index !== undefined && registries.every((each) => each === PYPI)) {
    const uv = uvWith(index)
    const install = `${uv} pip install --no-deps -r -`
    return {
      ...common,
      dependencies: [piped(`uv export ${withoutLocal('emit')}`, install)],
      project: [`env -u UV_DEFAULT_INDEX -u UV_INDEX_URL uv lock --check && ${uv} sync --frozen --no-dev --inexact`],
    }
  }

  // uv takes a lock file for outdated if it was written for another index.
  const settings = text(root, 'pyproject.toml') + text(root, 'uv.toml')
  const namesIndex = registries.includes(PYPI) || registries.some((each) => settings.includes(each))
  const uv = uvWith(namesIndex ? undefined : index)
  return {
    ...common,
    dependencies: [`${uv} sync ${withoutLocal('install')} --inexact`],
    project: [`${uv} sync --locked --no-dev --inexact`],
  }
}

function fromList(folder: string, file: string): Installer {
  const install = `pip install -r ${file}`
  const reads = pathsInList(folder, file)
  if (!new RegExp(OWN_REQUIREMENT, 'm').test(text(folder, file)))
    return { file, dependencies: [install], reads, project: [] }

  // The duplicate is beside the list, where the paths of its includes start.
  const duplicate = `${file}.others`
  const others = [
    'pip install -r',
    duplicate,
    ...(text(folder, file).includes('--hash') ? [] : listedDependencies(folder)),
  ]
  return {
    file,
    dependencies: [
      `tr -d '\\r' <${file} | sed -E '\\,${OWN_REQUIREMENT},d' >${duplicate} && ${others.join(' ')} && rm ${duplicate}`,
    ],
    reads: [...reads, ...pathsInSettings(folder, 'pyproject.toml')].filter((path) => path !== folder),
    project: [install],
  }
}

function fromExport(folder: string, { file, manager, line }: Exporter): Installer {
  const local = [file, 'pyproject.toml'].flatMap((each) => pathsInSettings(folder, each))
  const listsItself = manager === 'pipenv' && pathsInSettings(folder, file).includes(folder)
  const filter = `sed -E '\\,${PUBLIC_INDEX}${listsItself ? `|${OWN_REQUIREMENT}` : ''},d'`
  // PDM writes this variable into the paths of local packages.
  const pip = manager === 'pdm' ? 'PROJECT_ROOT="${PWD#/}" pip' : 'pip'

  const project: string[] = []
  if (listsItself) project.push('pip install --no-deps -e .')
  else if (hasOwnPackage(folder)) project.push('pip install --no-deps .')

  return {
    file,
    manager,
    dependencies: [piped(line, `${filter} | ${pip} install --no-deps -r /dev/stdin`)],
    reads: [...managerFiles(folder), ...local.filter((path) => !listsItself || path !== folder)],
    project,
  }
}

/** An app that is not a package, which pip would fail to build, needs only its dependencies. */
function fromPyproject(folder: string): Installer {
  const file = 'pyproject.toml'
  const content = text(folder, file)
  const isBuildable = /^\[build-system\]/m.test(content) || has(folder, 'src')
  const isPackage = isBuildable && !/^package-mode *= *false/m.test(content)
  const hasList = Array.isArray(settingOf(folder, file, 'project.dependencies'))
  const listed = listedDependencies(folder)

  return {
    file,
    dependencies: listed.length === 0 ? [] : [`pip install ${listed.join(' ')}`],
    reads: [join(folder, file), ...pathsInSettings(folder, file)],
    project: isPackage || !hasList ? ['pip install .'] : [],
  }
}

/** Returns the dependencies of pyproject.toml as shell words, unless only its build backend can resolve them. */
function listedDependencies(folder: string): string[] {
  const name = String(settingOf(folder, 'pyproject.toml', 'project.name'))
  const listed = [settingOf(folder, 'pyproject.toml', 'project.dependencies') ?? []].flat().map(String)
  const needsBackend = listed.some((each) => /\{root:|\$\{PROJECT_ROOT/.test(each) || each.startsWith(`${name}[`))
  return needsBackend ? [] : listed.map((each) => quoteForShell(each.replaceAll("'", '"')))
}

/** Unlike a plain pipe, this fails if the first command does. A file would leave an index's password in an image. */
function piped(first: string, second: string): string {
  return `list=$(${first}) && printf '%s\\n' "$list" | ${second}`
}

function managerFiles(folder: string): string[] {
  return MANAGER_FILES.map((file) => join(folder, file))
}

/** Poetry declares a build system even for a folder of scripts, which it cannot build. */
function hasOwnPackage(folder: string): boolean {
  const setting = (path: string): unknown => settingOf(folder, 'pyproject.toml', path)
  const name = setting('project.name') ?? setting('tool.poetry.name')
  const isApp = setting('tool.poetry.package-mode') === false || setting('tool.pdm.distribution') === false
  if (typeof name !== 'string' || isApp || setting('build-system') === undefined) return false

  const module = name.toLowerCase().replaceAll(/[-.]/g, '_')
  const usualPlaces = [module, `${module}.py`, `src/${module}`]
  return setting('tool.poetry.packages') !== undefined || usualPlaces.some((path) => has(folder, path))
}

/* Finds the files and folders of the repository that a Python installation reads. */
import { dirname, matchesGlob, relative, resolve } from 'node:path'
import { requirementsFile } from '../detect/dependencies.ts'
import { has, matches, text } from '../detect/project.ts'
import { settingOf } from '../detect/settings-files.ts'
import { foldersAbove } from '../workspaces/repository.ts'

/** The files that may describe an installation, apart from lists of requirements. */
export const MANAGER_FILES = [
  'pyproject.toml',
  'uv.lock',
  'uv.toml',
  'poetry.lock',
  'poetry.toml',
  'pdm.lock',
  'pdm.toml',
  'Pipfile',
  'Pipfile.lock',
]
/** A member of a workspace that has one of these files is installed on its own. */
const OWN_LISTS = ['uv.lock', 'requirements.txt', 'poetry.lock', 'pdm.lock', 'Pipfile.lock']
const LISTS_MAX = 64

const INCLUDE = /^[ \t]*(?:-[rc]|--requirement|--constraint)[ =]*(\S+)/gm
const LINKS = /(?:^|\s)(?:-f|--find-links)[ =]*(\S+)/gm
const EDITABLE = /^[ \t]*(?:-e|--editable)[ =]*(\S+)/gm
const LOCAL_REQUIREMENT = /^[ \t]*(?:[\w.[\],-]+ *@ *)?(\.\S*|file:\S+|\w\S*(?:\/\S*|\.(?:whl|gz|zip)\b))/gm
/** How the managers' files name a dependency's path. A package's own `path` settings are not in such a place. */
const PATH_SETTINGS = [
  /[{,] *(?:path|file|editable|directory|virtual|registry) *= *["']([^"'\n]+)/g,
  /^type = "(?:directory|file)"\nurl = "(.+)"/gm,
  /^(?:path|readme) = "(\.[^"\n]*)"/gm,
  /"(?:path|file)": "([^"\n]+)"/g,
  /(?:@ *|-e +)((?:file:|\{root:uri\}|\.)[^\s"']*)/g,
]

/** Returns the root of the uv workspace that installs a folder, if that is above it. */
export function uvWorkspaceOf(folder: string): string | undefined {
  if (!has(folder, 'pyproject.toml') || OWN_LISTS.some((file) => has(folder, file))) return undefined

  const lists = (root: string, key: string): boolean => {
    const written = settingOf(root, 'pyproject.toml', `tool.uv.workspace.${key}`)
    const patterns = Array.isArray(written) ? written.map(String) : []
    return patterns.some((pattern) => matchesGlob(relative(root, folder), pattern.replaceAll(/^\.\/|\/$/g, '')))
  }
  return foldersAbove(folder).find((root) => lists(root, 'members') && !lists(root, 'exclude'))
}

/** Returns the absolute paths that a folder's installation refers to. They may be inside it, and need not exist. */
export function pythonSiblings(folder: string): string[] {
  const list = requirementsFile(folder)
  const workspace = uvWorkspaceOf(folder)
  return [
    ...(list === undefined ? [] : pathsInList(folder, list)),
    ...MANAGER_FILES.flatMap((file) => pathsInSettings(folder, file)),
    ...(workspace === undefined ? [] : [workspace]),
  ]
}

/** Returns the absolute paths of a list of requirements, the lists that it includes, and their local packages. */
export function pathsInList(folder: string, file: string): string[] {
  const lists = new Set([resolve(folder, file)])
  const paths: string[] = []

  // The loop also visits the lists that it adds.
  for (const list of lists) {
    const content = text(list, '').replaceAll(/(^|\s)#.*/g, '$1')
    const find = (pattern: RegExp, from: string): string[] => localPaths(from, matches(content, pattern))

    // Includes start at the list and packages at the working directory. pip tries both for links.
    for (const included of find(INCLUDE, dirname(list))) if (lists.size < LISTS_MAX) lists.add(included)
    paths.push(...find(EDITABLE, folder), ...find(LOCAL_REQUIREMENT, folder))
    paths.push(...find(LINKS, folder), ...find(LINKS, dirname(list)))
  }
  return [...lists, ...paths]
}

/** Returns the absolute paths of the local dependencies in one of the {@link MANAGER_FILES}. */
export function pathsInSettings(folder: string, file: string): string[] {
  // Poetry and PDM list the name of every download as a `file`.
  const content = text(folder, file).replaceAll(/^[ \t]*(#|\{file = .*hash = ).*/gm, '')
  const written = PATH_SETTINGS.flatMap((pattern) => matches(content, pattern))
  return localPaths(folder, written)
}

function localPaths(folder: string, written: readonly string[]): string[] {
  return written
    .map((each) => each.replaceAll(/["']|[#[;].*/g, ''))
    .map((each) => each.replace(/^file:\/*\$\{(PROJECT_ROOT|PWD)\}|^\{root:uri\}/, '.').replace(/^file:/, ''))
    .filter((each) => !/^\/|:/.test(each))
    .map((each) => resolve(folder, each))
}

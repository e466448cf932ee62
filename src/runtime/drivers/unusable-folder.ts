import { SITE_PAGE } from '../../service/definition/plain-site.ts'
import { isPythonService, PYTHON_MAIN } from '../../service/definition/python-service.ts'
import { MAIN_FILES } from './main-file.ts'

/** Directories created by tools. Hidden directories are ignored as well. */
const TOOL_FOLDERS: ReadonlySet<string> = new Set(['node_modules', '__pycache__'])
const SCRIPT = /\.[cm]?[jt]sx?$/i
const NO_MAIN = /\.d\.[cm]?ts$|\.(test|spec)\.|\.config\./i
const LIKELY = /^(main|index|service|app|server)\b/i

export interface FolderContents {
  /** Names of the directory's entries. */
  files: readonly string[]
  /** Content of `manifest.json`, if present. */
  manifest: string | undefined
  /** Content of `main.py`, if present. */
  pythonMain?: string | undefined
}

/** Whether a directory contains a service: a main file, an index page, or a manifest with `exec` or `web`. */
export function holdsService({ files, manifest = '', pythonMain = '' }: FolderContents): boolean {
  if (isPythonService(files, pythonMain)) return true
  return [...MAIN_FILES, SITE_PAGE].some((name) => files.includes(name)) || /"(exec|web)"/.test(manifest)
}

export interface UnusableFolder {
  why: string
  remedy: string
}

/**
 * Explains why a directory is not a valid service, and how to fix the problem. Returns undefined for directories that are not meant to be
 * services.
 */
export function whyNoService(folder: string, { files, manifest }: FolderContents): UnusableFolder | undefined {
  if (folder.startsWith('.') || TOOL_FOLDERS.has(folder)) return undefined
  const python = files.find((name) => name === PYTHON_MAIN) ?? files.find((name) => name.endsWith('.py'))
  if (python !== undefined)
    return {
      why: `it has ${python}, but a Python service needs a main.py that imports layers.service, and no "layers" of its own`,
      remedy: 'see docs/reference/python.md, or run it as a program with "exec" in manifest.json',
    }
  const scripts = files.filter((name) => SCRIPT.test(name) && !NO_MAIN.test(name))
  const found = scripts.find((name) => LIKELY.test(name)) ?? scripts[0]
  const expected = MAIN_FILES.join(' or ')
  if (found !== undefined)
    return {
      why: `the entry file must be ${expected}, but found ${found}`,
      remedy: `rename it to main.${/tsx?$/i.test(found) ? 'ts' : 'js'}`,
    }
  if (manifest !== undefined)
    return {
      why: `it has no ${expected}, and its manifest.json has no "exec"`,
      remedy: 'add one of those files, or set "exec": { "command": … }',
    }
  return { why: `it has no ${expected}`, remedy: 'add one of those files, or remove the folder' }
}

import { join, resolve } from 'node:path'
import { filesBelow, has, matches, text } from '../detect/project.ts'
import { foldersAbove } from './repository.ts'

const LOCAL_REPLACEMENT = /=>[ \t]*"?((?:\.|\/)[^\s"]*)/g
const USED_MODULE = /^[ \t]*(?:use[ \t]+)?"?([\w./@-]+)"?[ \t]*$/gm

/** Lists what `replace` and go.work add to the build of a module. */
export function goSiblings(folder: string): string[] {
  if (has(folder, 'vendor/modules.txt')) return []

  const own = [...replacements(folder, 'go.mod'), ...replacements(folder, 'go.work'), ...workspaceModules(folder)]
  if (!has(folder, 'go.mod') || has(folder, 'go.work')) return own

  const root = foldersAbove(folder).find((each) => has(each, 'go.work'))
  if (root === undefined || !needsWorkspace(folder, root)) return own

  // Go loads every module of a workspace, including those that nothing imports.
  const shared = ['go.work', 'go.work.sum', 'vendor'].map((name) => join(root, name))
  return [...own, ...shared, ...workspaceModules(root), ...replacements(root, 'go.work')]
}

export function modulePath(folder: string): string | undefined {
  return /^module\s+"?([\w./~-]+)/m.exec(text(folder, 'go.mod'))?.[1]
}

/** A module that can be built alone is built alone, so that a change to another one does not rebuild it. */
function needsWorkspace(folder: string, root: string): boolean {
  const modules = workspaceModules(root)
  if (!modules.includes(folder)) return false
  if (text(root, 'go.work').includes('=>')) return true

  // Within a workspace, go.mod need not require the modules that the code imports.
  const others = modules.filter((each) => each !== folder).flatMap((each) => modulePath(each) ?? [])
  return filesBelow(folder, /\.go$/).some((path) => {
    const source = text(folder, path)
    return others.some((name) => source.includes(`"${name}"`) || source.includes(`"${name}/`))
  })
}

/** Lists the folders of the modules that a go.work uses. */
export function workspaceModules(root: string): string[] {
  return modulesNamed(root, 'go.work', USED_MODULE)
}

function replacements(folder: string, file: string): string[] {
  return modulesNamed(folder, file, LOCAL_REPLACEMENT)
}

function modulesNamed(folder: string, file: string, pattern: RegExp): string[] {
  return matches(text(folder, file).replaceAll(/\/\/.*/g, ''), pattern)
    .map((path) => resolve(folder, path))
    .filter((path) => has(path, 'go.mod'))
}

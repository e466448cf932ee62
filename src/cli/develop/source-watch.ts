import { existsSync, watch } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { findSource, packageSource, workspaceOf } from '../../builds/tool/source-files.ts'
import { unneededParts } from '../../builds/workspaces/needed-parts.ts'
import { MAIN_FILES, packageFolders } from '../../runtime/index.ts'
import { outsideFilesOf } from '../../service/index.ts'
import { watchFolder } from './watch-folder.ts'

/** Watches a service's folder, and what it uses from outside: files and packages in the same repository. */
export class SourceWatch {
  readonly #folder: string
  readonly #onChange: (path: string) => void
  readonly #unwatchFolder: () => void
  #unwatchImports: () => void = () => {}
  #isClosed = false

  /** @param isIgnored whether to skip a file, or a directory with all that it holds */
  constructor(folder: string, onChange: (path: string) => void, isIgnored?: (path: string) => boolean) {
    this.#folder = folder
    this.#onChange = onChange
    this.#unwatchFolder = watchFolder(folder, onChange, isIgnored)
  }

  /** Call it at the start and after each edit, which may have changed the imports. */
  async followImports(): Promise<void> {
    const unwatch = await watchImports(this.#folder, this.#onChange)
    this.#unwatchImports()
    this.#unwatchImports = unwatch
    if (this.#isClosed) unwatch()
  }

  close(): void {
    this.#isClosed = true
    this.#unwatchFolder()
    this.#unwatchImports()
  }
}

/**
 * Watches files through their directories, because many editors save by replacing the file.
 * @returns a function that stops watching
 */
export function watchFiles(files: readonly string[], onChange: (path: string) => void): () => void {
  const directories = new Set(files.map((file) => dirname(file)).filter(existsSync))
  const watchers = [...directories].map((directory) => {
    const watcher = watch(directory, (_event, name) => {
      if (name !== null && files.includes(join(directory, name))) onChange(join(directory, name))
    })
    return watcher.on('error', () => watcher.close())
  })
  return () => watchers.forEach((watcher) => watcher.close())
}

async function watchImports(folder: string, onChange: (path: string) => void): Promise<() => void> {
  const main = MAIN_FILES.map((name) => join(folder, name)).find(existsSync)
  const shared = main === undefined ? [] : outsideFilesOf(main)
  const linked = (await packageFolders(folder)).filter((path) => basename(path) !== 'node_modules')
  const used = await withoutUnneeded(linked, folder)

  const ends = [watchFiles(shared, onChange), ...used.map((path) => watchFolder(path, onChange))]
  return () => ends.forEach((end) => end())
}

/** Unlike pnpm, npm and Yarn link every package of a workspace, including the other services. */
async function withoutUnneeded(linked: string[], folder: string): Promise<string[]> {
  const root = workspaceOf(folder)
  if (root === undefined || existsSync(join(root, 'pnpm-workspace.yaml'))) return linked

  const parts = unneededParts(packageSource(await findSource(folder)), ['dev'])
  const unneeded = new Set(parts.keys().map((part) => join(root, part)))
  return linked.filter((path) => !unneeded.has(path))
}

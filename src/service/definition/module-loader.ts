import { realpathSync } from 'node:fs'
import { type ModuleHooks, registerHooks } from 'node:module'
import { sep } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import type { Location } from 'esbuild'
import { messageOf } from '../../base/errors.ts'
import { isTypeScriptModule, loadPackage, resolveImport } from './module-resolution.ts'
import { isRelative } from './source-imports.ts'

/** Specifier that services use to import the SDK. It always resolves to the SDK of the running release, not to an installed one. */
const SDK_SPECIFIER = 'p2p-core/service'

export interface ModuleLoaderOptions {
  /** URL that `p2p-core/service` resolves to inside services. */
  sdkUrl: string
  /** Returns JavaScript for the module at a `file:` URL; undefined when Node.js can run the file as it is. */
  translate(url: string): string | undefined
}

/** Loads the modules of services, and transpiles the files that Node.js cannot run itself. Touches no file outside the service directories. */
export class ModuleLoader {
  readonly #options: ModuleLoaderOptions
  /** Number of times each directory was loaded, by URL. */
  readonly #folders = new Map<string, number>()
  /** URLs of imported files that are outside the service directories. */
  readonly #shared = new Set<string>()
  #hooks: ModuleHooks | undefined

  constructor(options: ModuleLoaderOptions) {
    this.#options = options
  }

  /**
   * Loads `main`. From then on, files in its directory are transpiled when they are imported. Loading the same directory again creates fresh
   * modules; Node.js keeps the earlier modules in memory until the process exits.
   * @throws any error that the module throws
   */
  async load(main: string, folder: string): Promise<Record<string, unknown>> {
    this.add(folder)
    return (await import(this.#ofThisLoad(pathToFileURL(realpathSync(main)).href))) as Record<string, unknown>
  }

  /** Treats the files in a directory as a service's own. @param shared files outside it that belong to the service too */
  add(folder: string, shared: readonly string[] = []): void {
    for (const path of shared) this.#shared.add(pathToFileURL(path).href)
    // Node.js resolves symbolic links before it builds a module's URL.
    const folderUrl = `${pathToFileURL(realpathSync(folder)).href}/`
    const load = (this.#folders.get(folderUrl) ?? 0) + 1
    this.#folders.set(folderUrl, load)
    this.#hooks ??= registerHooks({
      resolve: (specifier, context, next) => {
        if (specifier === SDK_SPECIFIER) return { url: this.#options.sdkUrl, shortCircuit: true }
        const isOwn = this.#isOwn(context.parentURL)
        const resolved = resolveImport(specifier, context, next, isOwn)
        if (!isOwn) return resolved
        if (isRelative(specifier) && this.#folderOf(resolved.url) === undefined) this.#shared.add(resolved.url)
        return { ...resolved, url: this.#ofThisLoad(resolved.url) }
      },
      load: (url, context, next) => {
        const isSource = this.#isOwn(url) || isTypeScriptModule(url, context)
        const source = isSource ? this.#options.translate(url) : undefined
        return source === undefined ? loadPackage(url, context, next) : { format: 'module', source, shortCircuit: true }
      },
    })
  }

  close(): void {
    this.#hooks?.deregister()
    this.#hooks = undefined
    this.#folders.clear()
    this.#shared.clear()
  }

  #isOwn(url: string | undefined): boolean {
    return url !== undefined && (this.#shared.has(url) || this.#folderOf(url) !== undefined)
  }

  /** Node.js caches modules by URL, so a different query string forces a reload. */
  #ofThisLoad(url: string): string {
    const folder = this.#folderOf(url)
    const load = folder === undefined ? 1 : (this.#folders.get(folder) ?? 1)
    if (load === 1) return url
    const marked = new URL(url)
    marked.searchParams.set('load', String(load))
    return marked.href
  }

  #folderOf(url: string | undefined): string | undefined {
    if (!url?.startsWith('file:') || url.includes('/node_modules/')) return undefined
    for (const folder of this.#folders.keys()) if (url.startsWith(folder)) return folder
    return undefined
  }
}

/** Returns the error's first source location inside `folder`, such as `main.ts:12:5`. */
export function locationOf(error: unknown, folder: string): string | undefined {
  if (typeof error !== 'object' || error === null) return undefined
  const fromBuild = firstBuildError(error)?.location
  if (fromBuild) return `${relativeTo(folder, fromBuild.file)}:${fromBuild.line}:${fromBuild.column + 1}`
  const real = realPathIfPresent(folder)
  for (const line of String((error as Error).stack).split('\n')) {
    const match = /(file:\/\/\S+?|\/[^\s()]+?|[A-Za-z]:\\[^\s()]+?):(\d+)(?::(\d+))?\)?$/.exec(line.trim())
    if (!match) continue
    const named = match[1] as string
    const path = named.startsWith('file:') ? fileURLToPath(named.replace(/\?.*/, '')) : named.replace(/\?.*/, '')
    // A build installs Python's packages there.
    if (path.startsWith(real + sep + '.p2p' + sep)) continue
    if (path.startsWith(real + sep)) return `${relativeTo(real, path)}:${match[2]}${match[3] ? `:${match[3]}` : ''}`
  }
  return undefined
}

/** Returns the error's message, with its location in the service's own files if there is one. */
export function messageWithLocation(error: unknown, folder: string | undefined): string {
  // esbuild's full message repeats the location, with an absolute path.
  const message = firstBuildError(error)?.text ?? messageOf(error)
  const place = folder === undefined ? undefined : locationOf(error, folder)
  return place === undefined ? message : `${message} (${place})`
}

/** Returns the first error that esbuild reported. */
function firstBuildError(error: unknown): { text?: string; location?: Location | null } | undefined {
  return (error as { errors?: readonly { text?: string; location?: Location | null }[] } | undefined)?.errors?.[0]
}

/** A service may have failed because its folder is gone, and describing that failure must not throw. */
function realPathIfPresent(folder: string): string {
  try {
    return realpathSync(folder)
  } catch {
    return folder
  }
}

function relativeTo(folder: string, path: string): string {
  return path.startsWith(folder + sep) ? path.slice(folder.length + 1) : path
}

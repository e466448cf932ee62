import { createHash } from 'node:crypto'
import { realpathSync, statSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { basename, dirname, join, sep } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { tryOr } from '../../base/try-or.ts'
import type { LoaderIndex } from '../../service/child/child-message.ts'
import { VERSION } from '../../base/version.ts'
import { messageWithLocation } from '../../service/definition/module-loader.ts'
import {
  isModule,
  readSource,
  sharedImports,
  sharedReads,
  typeScriptPackages,
} from '../../service/definition/source-imports.ts'
import { configFor, stopEsbuild, needsTranspiling, transpile } from '../../service/definition/transpile.ts'
import { replaceFile } from '../../platform/os/index.ts'

/** Maximum number of files to transpile. A larger service needs a build step. */
const MODULES_MAX = 2_000

export interface SourceFiles extends LoaderIndex {
  /** The file that holds the rest. It is in the same directory as the transpiled files. */
  index: string
}

/** A run that may use files outside its folder has its own index, because its methods may be listed at the same time. */
const INDEXES = { own: 'index.json', shared: 'index-shared.json' }

/**
 * Maximum search depth. The limit exceeds the depth of any realistic source tree, but stops the recursion if a directory is mounted inside
 * itself.
 */
const DEPTH_MAX = 32

/**
 * Transpiles the files of services and caches the result on disk. Transpiling happens in the node, because esbuild runs as a child process and
 * a service may lack the permission to spawn processes.
 */
export class TranspileCache {
  readonly #files: Files
  readonly #log: Logger
  readonly #directory: string
  #work: Promise<unknown> = Promise.resolve()
  #waiting = 0

  /** @param directory output directory; created on demand */
  constructor(needs: { files: Files; log: Logger }, directory: string) {
    this.#files = needs.files
    this.#log = needs.log
    this.#directory = directory
  }

  /**
   * Transpiles the files in a directory. Directories are processed one at a time, so instances that start together share the result.
   * @param withShared whether to include the files outside the directory that its modules import or read
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED with line and column if `main` cannot be parsed
   */
  of(folder: string, main: string, withShared: boolean): Promise<SourceFiles> {
    this.#waiting++
    const work = async (): Promise<SourceFiles> => {
      try {
        return await this.#transpileAll(realpathSync(folder), realpathSync(main), withShared)
      } finally {
        this.#waiting--
        if (this.#waiting === 0) await stopEsbuild()
      }
    }
    const sources = this.#work.then(work, work)
    this.#work = sources.catch(() => {})
    return sources
  }

  async #transpileAll(root: string, realMain: string, withShared: boolean): Promise<SourceFiles> {
    const directory = join(this.#directory, hash(root).slice(0, 16))
    const translated: Record<string, string> = {}
    const shared = new Set<string>()
    const packages = new Set<string>()
    const paths = await filesBelow(root, { isWanted: isModule, max: MODULES_MAX })
    for (const path of paths) {
      const source = readSource(path)
      const read = withShared ? sharedReads(root, path, source).filter((each) => this.#mayBeShown(each)) : []
      for (const other of withShared ? [...sharedImports(root, path, source), ...read] : []) {
        if (shared.has(other) || paths.length >= MODULES_MAX) continue
        shared.add(other)
        if (isModule(other) && statSync(other).isFile()) paths.push(other)
      }
      for (const folder of typeScriptPackages(path, source)) {
        if (packages.has(folder)) continue
        packages.add(folder)
        paths.push(...(await filesBelow(folder, { isWanted: isTypeScript, max: MODULES_MAX - paths.length })))
      }
      if (!needsTranspiling(path, source)) continue
      const result = join(directory, `${hash(`${VERSION}\n${path}\n${configFor(path)}\n${source}`)}.mjs`)
      if ((await this.#files.facts(result)) || (await this.#transpile(path, source, { root, realMain, result }))) {
        translated[path] = result
      }
    }

    const sources = { folder: root, translated, shared: [...shared] }
    const index = join(directory, withShared ? INDEXES.shared : INDEXES.own)
    await this.#writeIndex(index, utf8(JSON.stringify(sources)))
    const names = Object.values(translated).map((path) => basename(path))
    await this.#removeStale(directory, new Set([...names, ...Object.values(INDEXES)]))
    return { ...sources, index }
  }

  /** An unchanged index is not written again, so that a service can restart while the disk is full. */
  async #writeIndex(path: string, content: Uint8Array): Promise<void> {
    const stored = await this.#files.readFile(path).catch(() => undefined)
    if (stored && Buffer.compare(stored, content) === 0) return

    await this.#files.makeDirectory(dirname(path))
    await replaceFile(this.#files, path, content, { isSynced: false })
  }

  /** A path in the code is no grant for the node's own files, nor for those that a deploy would not pack. */
  #mayBeShown(path: string): boolean {
    const isLink = tryOr(() => realpathSync(path) !== path, true)
    const isOfNode = isWithin(path, dirname(dirname(this.#directory))) || isWithin(this.#directory, path)
    return !isLink && !isOfNode && !path.split(sep).some(isCredentialName)
  }

  /** @returns false if the file cannot be parsed, which is harmless if nothing imports it */
  async #transpile(
    path: string,
    source: string,
    { root, realMain, result }: { root: string; realMain: string; result: string },
  ): Promise<boolean> {
    let code: string
    try {
      code = await transpile(path, source)
    } catch (error) {
      const reason = messageWithLocation(error, root)
      if (path === realMain) throw new RpcError('P2P_SERVICE_LOAD_FAILED', reason, {}, { cause: error })
      this.#log.warning('Failed to parse service source file', { file: path, reason })
      return false
    }
    await this.#files.makeDirectory(dirname(result))
    await replaceFile(this.#files, result, utf8(code), { isSynced: false })
    return true
  }

  async #removeStale(directory: string, retained: ReadonlySet<string>): Promise<void> {
    const existing = await this.#files.list(directory).catch(() => [])
    const others = existing.filter((name) => !retained.has(name))
    await Promise.all(others.map((name) => this.#files.remove(join(directory, name)).catch(() => {})))
  }
}

/** JavaScript in packages runs without transpiling. */
function isTypeScript(name: string): boolean {
  return /(?<!\.d)\.(m?ts|tsx)$/.test(name)
}

function hash(text: string): string {
  return createHash('sha256').update(text).digest('hex')
}

/** Lists up to `max` matching files under a directory. Skips `node_modules` and hidden directories, and does not follow links. */
async function filesBelow(
  directory: string,
  { isWanted, max }: { isWanted: (name: string) => boolean; max: number },
): Promise<string[]> {
  const found: string[] = []
  const look = async (path: string, depth: number): Promise<void> => {
    if (depth > DEPTH_MAX) return
    for (const entry of await readdir(path, { withFileTypes: true })) {
      if (found.length >= max) return
      if (entry.isFile() && isWanted(entry.name)) found.push(join(path, entry.name))
      else if (entry.isDirectory() && entry.name !== 'node_modules' && !entry.name.startsWith('.')) {
        await look(join(path, entry.name), depth + 1)
      }
    }
  }
  await look(directory, 0)
  return found
}

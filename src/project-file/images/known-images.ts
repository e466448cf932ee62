import { hash, randomBytes } from 'node:crypto'
import { mkdir, readdir, readFile, rename, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { cacheDirectory, isPrivate } from '../../client/code-cache.ts'
import type { CliContext } from '../../client/context.ts'

const IMAGES_MAX = 256

/**
 * Remembers the configurations of exported images in the user's cache directory, because an engine reveals their exact bytes only in an export.
 * An image's ID is a digest of its content, so such an entry never goes stale. An update keeps its lookups here too, which
 * the registry confirms before each use. Nothing here rejects.
 */
export class KnownImages {
  readonly #directory: string | undefined

  constructor(environment: CliContext['environment']) {
    const cache = cacheDirectory(environment)
    this.#directory = cache && join(cache, 'images')
  }

  /** @param key the image's ID in the engine or its name in a registry, and the platform */
  async get(key: string): Promise<string | undefined> {
    if (!this.#directory) return undefined
    const path = join(this.#directory, hash('sha256', key))
    try {
      if (!isPrivate(await stat(path))) return undefined
      const now = new Date()
      await utimes(path, now, now).catch(() => {})
      return await readFile(path, 'utf8')
    } catch {
      return undefined
    }
  }

  async remember(key: string, text: string): Promise<void> {
    const directory = this.#directory
    if (!directory) return
    try {
      await mkdir(directory, { recursive: true, mode: 0o700 })
      const names = await readdir(directory)
      if (names.length >= IMAGES_MAX) await evictOlderHalf(names.map((name) => join(directory, name)))
      const temporary = join(directory, randomBytes(8).toString('hex'))
      await writeFile(temporary, text, { mode: 0o600, flag: 'wx' })
      await rename(temporary, join(directory, hash('sha256', key)))
    } catch {
      // The next deploy exports or looks up the image again.
    }
  }
}

/** Evicts by the time of last use, so that many builds do not push out the images in use. */
async function evictOlderHalf(paths: readonly string[]): Promise<void> {
  const entries = await Promise.all(paths.map(async (path) => ({ path, usedMs: (await stat(path)).mtimeMs })))
  for (const { path } of entries.sort((a, b) => b.usedMs - a.usedMs).slice(IMAGES_MAX / 2))
    await rm(path, { force: true })
}

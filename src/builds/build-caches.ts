import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DAY_MS } from '../base/time.ts'
import { largestShare } from '../base/services/fair-share.ts'
import { withoutPreview } from '../base/services/project-index.ts'
import { runChild } from '../platform/os/index.ts'

/** The limits of all build directories on a node, apart from the one in use. */
const CACHE_BYTES_MAX = 10 * 1_024 ** 3
const UNUSED_MS_MAX = 14 * DAY_MS
/** Holds a directory's size. It is written when a build ends. */
const SIZE_FILE = 'size'
/** Holds the name of the project that a directory belongs to. */
const PROJECT_FILE = 'project'

export async function removeCache(directory: string): Promise<void> {
  const remove = (): Promise<void> => rm(directory, { recursive: true, force: true })
  // Go makes its directories read-only.
  await remove().catch(() => runChild('chmod', ['-R', 'u+rwX', directory]).then(remove))
}

export async function removeCachesOf(root: string, project: string): Promise<void> {
  for (const name of await readdir(root).catch(() => [])) {
    const owner = await readFile(join(root, name, PROJECT_FILE), 'utf8').catch(() => undefined)
    if (owner === project) await removeCache(join(root, name))
  }
}

export async function recordOwner(directory: string, project: string): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await writeFile(join(directory, PROJECT_FILE), project)
}

/** @param engineBytes the size of what belongs to the cache in the container engine */
export async function recordSize(directory: string, engineBytes = 0): Promise<void> {
  const { stdout } = await runChild('nice', ['du', '-sk', directory])
  await writeFile(join(directory, SIZE_FILE), String(Number.parseInt(stdout, 10) * 1_024 + engineBytes))
}

/** Postpones the expiry of a directory whose size has not changed. */
export function recordUse(directory: string, nowMs: number): Promise<void> {
  const now = new Date(nowMs)
  return utimes(join(directory, SIZE_FILE), now, now)
}

/**
 * Removes unused directories and those whose first build was interrupted, each with its images. Above the size limit, the project with the most loses
 * the one that it used least recently.
 */
export async function pruneCaches(
  root: string,
  nowMs: number,
  bytesMax = CACHE_BYTES_MAX,
  engine?: { keepOnly(isWanted: (cache: string) => boolean): Promise<void> },
): Promise<void> {
  const measured = async (name: string) => {
    const file = join(root, name, SIZE_FILE)
    const [size, facts] = await Promise.all([readFile(file, 'utf8'), stat(file)]).catch(() => [])
    const project = withoutPreview(await readFile(join(root, name, PROJECT_FILE), 'utf8').catch(() => ''))
    return { directory: join(root, name), project, bytes: Number(size), usedAtMs: facts?.mtimeMs ?? 0 }
  }
  const caches = await Promise.all((await readdir(root).catch(() => [])).map(measured))
  const retained = new Set(
    caches.filter(({ usedAtMs }) => nowMs - usedAtMs < UNUSED_MS_MAX).sort((a, b) => a.usedAtMs - b.usedAtMs),
  )
  for (const cache of retained) if (!(cache.bytes <= bytesMax)) retained.delete(cache)
  while (retained.values().reduce((sum, { bytes }) => sum + bytes, 0) > bytesMax) {
    const [oldest] = largestShare(
      [...retained],
      ({ project }) => [project],
      ({ bytes }) => bytes,
    )
    if (oldest) retained.delete(oldest)
  }
  for (const cache of caches) if (!retained.has(cache)) await removeCache(cache.directory)
  if (!engine || !existsSync(root)) return
  const kept = await readdir(root)
  await engine.keepOnly((cache) => kept.includes(cache))
}

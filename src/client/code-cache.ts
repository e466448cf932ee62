/*
 * Runs a CommonJS bundle with V8's code cache, which saves a tenth of a short command's time. `module.enableCompileCache` is not used because
 * it does not check who wrote a cache file, and a cache file is executable code.
 */
import { createHash } from 'node:crypto'
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
} from 'node:fs'
import { basename, dirname, isAbsolute, join } from 'node:path'
import { Script } from 'node:vm'

const DIGEST_BYTES = 32

/**
 * Runs the bundle, and writes its cache when the process exits successfully, so that the cache includes every function that ran. Any problem
 * with the cache only makes the bundle start more slowly.
 * @param require resolves the bundle's imports
 */
export function runCached(bundle: string, require: (id: string) => unknown): void {
  const source = readFileSync(bundle)
  const directory = cacheDirectory()
  const path = directory && join(directory, `${basename(bundle, '.cjs')}.v8`)
  const cachedData = path ? readCache(path, source) : undefined
  const script = new Script(`(function (require) {${source.toString()}\n})`, {
    filename: bundle,
    ...(cachedData && { cachedData }),
  })
  if (path && (!cachedData || script.cachedDataRejected)) {
    process.once('exit', (code) => {
      if (code === 0) writeCache(path, source, script.createCachedData())
    })
  }
  const run = script.runInThisContext() as (load: typeof require) => void
  run(require)
}

/** Returns undefined on Windows, where the owner of a file cannot be checked, and with P2P_TOKEN, which promises to leave no files. */
export function cacheDirectory(
  environment: Readonly<Record<string, string | undefined>> = process.env,
): string | undefined {
  const { XDG_CACHE_HOME, HOME, P2P_TOKEN } = environment
  if (P2P_TOKEN) return undefined
  const base = XDG_CACHE_HOME || (HOME && join(HOME, '.cache'))
  return process.geteuid && base && isAbsolute(base) ? join(base, 'p2p') : undefined
}

function readCache(path: string, source: Buffer): Buffer | undefined {
  let descriptor: number | undefined
  try {
    descriptor = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    const stats = fstatSync(descriptor)
    if (!stats.isFile() || !isPrivate(stats)) return undefined
    const content = readFileSync(descriptor)
    const data = content.subarray(DIGEST_BYTES)
    return digestOf(source, data).equals(content.subarray(0, DIGEST_BYTES)) ? data : undefined
  } catch {
    return undefined
  } finally {
    if (descriptor !== undefined) closeSync(descriptor)
  }
}

function writeCache(path: string, source: Buffer, data: Buffer): void {
  const directory = dirname(path)
  const partial = `${path}.${process.pid}`
  try {
    // Under sudo, HOME may belong to another user, and root must not leave files there.
    const existing = [directory, dirname(directory), dirname(dirname(directory))].find((each) => existsSync(each))
    if (existing === undefined || statSync(existing).uid !== process.geteuid?.()) return
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    try {
      writeFileSync(partial, Buffer.concat([digestOf(source, data), data]), { mode: 0o600, flag: 'wx' })
      renameSync(partial, path)
    } finally {
      rmSync(partial, { force: true })
    }
  } catch {
    // The directory is read-only or the disk is full.
  }
}

export function isPrivate({ uid, mode }: Stats): boolean {
  return uid === process.geteuid?.() && (mode & 0o077) === 0
}

/** V8 compares only the length of the source, and can crash on corrupt data, so the digest covers both. */
function digestOf(source: Buffer, data: Buffer): Buffer {
  return createHash('sha256').update(`${process.version} ${process.arch}\n`).update(source).update(data).digest()
}

/*
 * Node.js can create a pipe only through mkfifo, and every process start blocks the event loop. Pipes are therefore
 * created in batches. The spare ones exist only as file descriptors, so a crash leaves no files behind.
 */
import { closeSync, openSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runChild } from '../../../platform/os/index.ts'

const BATCH_SIZE = 24
/** Linux's flag for a descriptor that refers to a pipe without counting as its reader or writer. */
const O_PATH = 0o10_000_000

const spareFds: number[] = []
let pendingBatch: Promise<void> | undefined

/**
 * Passes the paths of unused pipes to `open`. They are valid only until it returns.
 * @returns undefined if pipes cannot be created
 */
export async function withPipes<T>(count: number, open: (paths: string[]) => T): Promise<T | undefined> {
  if (process.platform !== 'linux') return undefined

  let fds: number[] = []
  try {
    while (spareFds.length < count) await nextBatch()
    fds = spareFds.splice(0, count)
    return open(fds.map((fd) => `/proc/self/fd/${fd}`))
  } catch {
    // mkfifo is missing or the disk is full. Sockets work too, except that they cannot be opened by path.
    return undefined
  } finally {
    for (const fd of fds) closeSync(fd)
  }
}

function nextBatch(): Promise<void> {
  pendingBatch ??= createBatch().finally(() => {
    pendingBatch = undefined
  })
  return pendingBatch
}

async function createBatch(): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'p2p-core-pipes-'))
  try {
    const paths = Array.from({ length: BATCH_SIZE }, (_, index) => join(directory, String(index)))
    await runChild('mkfifo', ['-m', '600', ...paths])
    for (const path of paths) spareFds.push(openSync(path, O_PATH))
  } finally {
    await rm(directory, { recursive: true, force: true }).catch(() => {})
  }
}

/* The thread that changes one folder. For small files, synchronous calls take a fraction of the CPU time of asynchronous ones. */
import {
  closeSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  rmdirSync,
  rmSync,
  unlinkSync,
  writeSync,
} from 'node:fs'
import { open } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { parentPort, workerData } from 'node:worker_threads'
import { runChild } from '../../../platform/os/index.ts'
import type { BatchResult, FolderBatch } from './messages.ts'

/** Syncing the whole file system also waits for other programs' data, so it pays off only for this many files or more. */
const SYNC_ALL_FILES_MIN = 500
const SYNCS_MAX = 16

const folder = workerData as string
const isWindows = process.platform === 'win32'
const existing = new Set<string>()
const changedDirectories = new Set<string>()
const created: string[] = []
let descriptor: number | undefined

async function apply({ changes, bytes }: FolderBatch): Promise<void> {
  let offset = 0
  for (const change of changes) {
    if (change.type === 'append') {
      const end = offset + change.length
      while (offset < end) offset += writeSync(descriptor as number, bytes, offset, end - offset)
      continue
    }
    if (descriptor !== undefined) closeSync(descriptor)
    descriptor = undefined
    if (change.type === 'create') create(change.path, change.isExecutable)
    else if (change.type === 'remove') remove(change.path)
    else if (change.type === 'remove-all') removeAll(folder)
    else if (change.type === 'check-unchanged') checkUnchanged(folder, change.sinceMs)
    else await sync()
  }
}

function create(path: string, isExecutable: boolean): void {
  const parent = dirname(path)
  if (!existing.has(parent)) {
    mkdirSync(join(folder, parent), { recursive: true, mode: 0o700 })
    existing.add(parent)
    for (let at = parent; !changedDirectories.has(at); at = dirname(at)) changedDirectories.add(at)
  }
  // Windows can neither sync nor replace a read-only file.
  descriptor = openSync(join(folder, path), 'wx', isWindows ? 0o600 : isExecutable ? 0o500 : 0o400)
  created.push(path)
}

function remove(path: string): void {
  unlinkSync(join(folder, path))
  let at = dirname(path)
  for (; at !== '.' && removeIfEmpty(at); at = dirname(at)) {
    existing.delete(at)
    changedDirectories.delete(at)
  }
  for (; !changedDirectories.has(at); at = dirname(at)) changedDirectories.add(at)
}

function removeIfEmpty(directory: string): boolean {
  try {
    rmdirSync(join(folder, directory))
    return true
  } catch (error) {
    if (['ENOTEMPTY', 'EEXIST'].includes((error as NodeJS.ErrnoException).code ?? '')) return false
    throw error
  }
}

/** Unlike a single recursive call, this can be interrupted when the node stops. */
function removeAll(path: string): void {
  if (lstatSync(path).isDirectory()) {
    for (const entry of readdirSync(path, { withFileTypes: true })) {
      if (entry.isDirectory()) removeAll(join(path, entry.name))
    }
  }
  rmSync(path, { recursive: true, force: true })
}

function checkUnchanged(path: string, sinceMs: number): void {
  const facts = lstatSync(path)
  // No program can set the status change time, but renaming the folder itself updates it.
  if ((path === folder ? facts.mtimeMs : facts.ctimeMs) > sinceMs) throw new Error(`${path} has changed`)
  if (facts.isDirectory()) for (const name of readdirSync(path)) checkUnchanged(`${path}/${name}`, sinceMs)
}

async function sync(): Promise<void> {
  if (created.length >= SYNC_ALL_FILES_MIN && (await syncFileSystem())) return
  // Windows cannot sync a directory. NTFS journals directory entries itself.
  const paths = [...created, ...(isWindows ? [] : changedDirectories)].values()
  const syncRest = async (): Promise<void> => {
    for (const path of paths) {
      const file = await open(join(folder, path), isWindows ? 'r+' : 'r')
      await file.sync().finally(() => file.close())
    }
  }
  await Promise.all(Array.from({ length: SYNCS_MAX }, syncRest))
}

/** Calls syncfs(2), which Node.js has no binding for. @returns false if that is not possible or fails */
function syncFileSystem(): Promise<boolean> | boolean {
  if (process.platform !== 'linux') return false
  return runChild('sync', ['-f', folder]).then(
    () => true,
    () => false,
  )
}

let last = Promise.resolve()
parentPort?.on('message', (batch: FolderBatch) => {
  // After a failure, every later batch fails in the same way without being applied.
  last = last.then(() => apply(batch))
  last.then(
    () => respond({}),
    ({ message, code }: NodeJS.ErrnoException) => respond({ failure: { message, code } }),
  )
})

function respond(result: BatchResult): void {
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a worker thread is not a window
  parentPort?.postMessage(result)
}

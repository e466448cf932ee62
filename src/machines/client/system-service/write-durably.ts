import { closeSync, fsyncSync, mkdirSync, openSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'

/** Replaces a file. Readers see the old text or the new one, whole, even after a power failure. */
export function writeDurably(path: string, text: string, mode: number): void {
  const draft = `${path}.new`
  mkdirSync(dirname(path), { recursive: true, mode: 0o755 })
  rmSync(draft, { force: true })
  writeFileSync(draft, text, { mode, flag: 'wx', flush: true })
  renameSync(draft, path)
  syncDirectory(dirname(path))
}

export function syncDirectory(path: string): void {
  const directory = openSync(path, 'r')
  try {
    fsyncSync(directory)
  } finally {
    closeSync(directory)
  }
}

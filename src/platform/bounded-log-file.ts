import { closeSync, fstatSync, openSync, readSync, renameSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import type { Clock, Timer } from '../base/time.ts'

/** Maximum size of the log file and of the rotated one. Small enough to copy within milliseconds. */
const FILE_BYTES_MAX = 4 * 1_024 * 1_024
const CHECK_INTERVAL_MS = 1_000
const STANDARD_OUTPUT = 1

/**
 * Limits the size of the log file that receives this process's standard output. When the file is full, its last lines are copied to `<file>.1`
 * and the file is emptied. Lines could be lost if another process also writes to the file. Does nothing while standard output goes elsewhere.
 */
export function boundLogFile(clock: Clock, file: string): Timer {
  const check = (): void => {
    try {
      if (isStandardOutput(file)) truncateWhenFull(file)
    } catch {
      // The disk is full or unavailable. The next check retries.
    }
  }
  check()
  return clock.every(CHECK_INTERVAL_MS, check, { coalesce: true })
}

function isStandardOutput(file: string): boolean {
  const own = fstatSync(STANDARD_OUTPUT)
  const named = statSync(file, { throwIfNoEntry: false })
  return named !== undefined && own.isFile() && own.ino === named.ino && own.dev === named.dev
}

function truncateWhenFull(file: string): void {
  const { size } = statSync(file)
  if (size < FILE_BYTES_MAX) return
  const older = `${file}.1`
  writeFileSync(`${older}.new`, lastLines(file, size), { mode: 0o600 })
  renameSync(`${older}.new`, older)
  // Standard output was opened in append mode, so writing continues at the start of the emptied file.
  truncateSync(file)
}

/** Reads whole lines from the end of the file, at most {@link FILE_BYTES_MAX} bytes. */
function lastLines(file: string, size: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(Math.min(size, FILE_BYTES_MAX))
  const descriptor = openSync(file, 'r')
  try {
    const length = readSync(descriptor, bytes, 0, bytes.length, size - bytes.length)
    const isCut = size > length
    return bytes.subarray(isCut ? bytes.indexOf('\n') + 1 : 0, length)
  } finally {
    closeSync(descriptor)
  }
}

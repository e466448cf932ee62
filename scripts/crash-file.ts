/* The file in which the processes of one test job report their crashes (src/platform/os/report-crash.ts). */
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'

/** A line reports a crash, or holds a regular expression for crashes that the test causes on purpose (test/support/crashes.ts). */
interface Line {
  crash?: string
  expected?: string
  flags?: string
}

/** Test machines that have a root directory of their own still share this one. */
const SHARED_DIRECTORY = '/dev/shm'

/** Creates an empty file that every user can write to, because nodes also run as other users. */
export function createCrashFile(): string {
  const parent = existsSync(SHARED_DIRECTORY) ? SHARED_DIRECTORY : tmpdir()
  const directory = mkdtempSync(join(parent, 'p2p-test-crashes-'))
  chmodSync(directory, 0o711)

  const file = join(directory, 'crashes.jsonl')
  writeFileSync(file, '')
  chmodSync(file, 0o622)
  return file
}

/** Removes the file, and returns its distinct crashes that the test did not expect. */
export function takeUnexpectedCrashes(file: string): string[] {
  const text = readFileSync(file, 'utf8')
  rmSync(dirname(file), { recursive: true })

  const lines = text.split('\n').filter(Boolean).map(parseLine)
  const patterns = lines.flatMap(({ expected, flags }) => (expected === undefined ? [] : new RegExp(expected, flags)))
  const crashes = new Set(lines.flatMap(({ crash }) => crash ?? []))
  return [...crashes].filter((crash) => !patterns.some((pattern) => crash.match(pattern)))
}

function parseLine(text: string): Line {
  try {
    return JSON.parse(text) as Line
  } catch {
    // A process was killed while it reported its crash.
    return { crash: text }
  }
}

import { join } from 'node:path'
import type { Files } from '../base/files.ts'
import type { AuditKey } from './audit-line.ts'

const NAME = /^audit-(\d{6})\.log$/
const CHUNK_BYTES = 64 * 1_024

/** A directory of audit log files. */
export interface AuditDirectory {
  files: Files
  directory: string
}

/** The location of an audit log and the HMAC key used to chain its lines. */
export interface AuditLocation extends AuditDirectory {
  key: AuditKey
}

/** One audit log file. */
export interface AuditFile {
  number: number
  path: string
}

export function auditFile(directory: string, number: number): AuditFile {
  return { number, path: join(directory, `audit-${String(number).padStart(6, '0')}.log`) }
}

/** Lists the audit log files, oldest first. */
export async function listAuditFiles({ files, directory }: AuditDirectory): Promise<AuditFile[]> {
  return (await files.list(directory))
    .map((name) => NAME.exec(name)?.[1])
    .filter((digits) => digits !== undefined)
    .map((digits) => auditFile(directory, Number(digits)))
    .sort((a, b) => a.number - b.number)
}

/** One line of a file, without its line feed. `end` is the offset just after the line. `isWhole` is false for an unfinished last line. */
export interface ReadLine {
  text: string
  end: number
  isWhole: boolean
}

/** Reads a file from its end, in chunks. Yields the lines of each chunk in the file's order. */
export async function* readChunksBackwards(files: Files, path: string): AsyncGenerator<string[]> {
  const file = await files.open(path, 'r')
  try {
    let rest = Buffer.alloc(0)
    for (let end = await file.size(); end > 0; end -= CHUNK_BYTES) {
      const start = Math.max(0, end - CHUNK_BYTES)
      const bytes = Buffer.concat([await file.read(start, end - start), rest])

      // The first line may begin in the previous chunk.
      const firstEnd = start === 0 ? 0 : bytes.indexOf(10)
      rest = firstEnd < 0 ? bytes : bytes.subarray(0, firstEnd)
      if (firstEnd >= 0) yield bytes.toString('utf8', start === 0 ? 0 : firstEnd + 1).split('\n')
    }
  } finally {
    await file.close()
  }
}

/** Reads a file line by line, in chunks, to avoid blocking the event loop. */
export async function* readLines(files: Files, path: string): AsyncGenerator<ReadLine> {
  const file = await files.open(path, 'r')
  try {
    let rest = Buffer.alloc(0)
    let offset = 0
    for (;;) {
      const chunk = await file.read(offset + rest.length, CHUNK_BYTES)
      if (chunk.length === 0) break
      rest = Buffer.concat([rest, chunk])
      let start = 0
      for (let at = rest.indexOf(10); at >= 0; at = rest.indexOf(10, start)) {
        yield { text: rest.toString('utf8', start, at), end: offset + at + 1, isWhole: true }
        start = at + 1
      }
      offset += start
      rest = rest.subarray(start)
    }
    if (rest.length > 0) yield { text: rest.toString('utf8'), end: offset + rest.length, isWhole: false }
  } finally {
    await file.close()
  }
}

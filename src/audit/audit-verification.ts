import type { AuditRecord, AuditVerdict } from '../base/logging/audit.ts'
import { type AuditLocation, listAuditFiles, readLines } from './audit-files.ts'
import { decodeLine, FIRST_MAC } from './audit-line.ts'

interface WrittenState {
  /** Number of the last record. */
  lastSeq: number
  /** Whether a file is still being written, in which case its last line may be incomplete. */
  isBeingWritten: (path: string) => boolean
  signal?: AbortSignal | undefined
}

/** Checks that all records are present, in order and unmodified. */
export async function verifyRecords(
  place: AuditLocation,
  { lastSeq, isBeingWritten, signal }: WrittenState,
): Promise<AuditVerdict> {
  const verdict: AuditVerdict = { records: 0, firstSeq: undefined, lastSeq: undefined, problems: [] }
  let mac: string | undefined
  for (const { path } of await listAuditFiles(place)) {
    let line = 0
    for await (const { text, isWhole } of readLines(place.files, path)) {
      signal?.throwIfAborted()
      if (!isWhole && isBeingWritten(path)) break
      line++
      const decoded = isWhole
        ? decodeLine(text, line === 1 || mac === undefined ? FIRST_MAC : mac, place.key)
        : undefined
      const problem = decoded ? problemOf(decoded, line, mac, verdict.lastSeq) : 'this line is not a valid record'
      if (problem !== undefined) verdict.problems.push({ file: path, line, problem })
      if (!decoded) continue
      const { seq } = decoded.record
      verdict.firstSeq ??= seq
      verdict.lastSeq = seq
      verdict.records++
      mac = decoded.mac
    }
  }
  if ((verdict.lastSeq ?? 0) < lastSeq) {
    const problem = `the records up to ${lastSeq} are missing`
    verdict.problems.push({ file: place.directory, line: 0, problem })
  }
  return verdict
}

/** Returns the integrity problem of a record at this position, or undefined. */
function problemOf(
  { record, isChained }: { record: AuditRecord; isChained: boolean },
  line: number,
  previousMac: string | undefined,
  lastSeq: number | undefined,
): string | undefined {
  const { seq, previous } = record
  if (!isChained) return `record ${seq} was changed, or does not follow the previous record`
  if (line === 1 && previousMac !== undefined && previous !== previousMac)
    return `the records before record ${seq} were changed`
  if (lastSeq !== undefined && seq !== lastSeq + 1) return `expected record ${lastSeq + 1}, found record ${seq}`
  return undefined
}

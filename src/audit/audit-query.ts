import type { AuditQuery, AuditRecord } from '../base/logging/audit.ts'
import { type AuditDirectory, listAuditFiles, readLines } from './audit-files.ts'

/** Parses a line. Returns undefined if the line is malformed. */
type Decode = (text: string) => AuditRecord | undefined

/** Finds records, newest first. Does not verify their integrity. */
export async function findRecords(place: AuditDirectory, query: AuditQuery, decode: Decode): Promise<AuditRecord[]> {
  const matches = matcher(query)
  const found: AuditRecord[] = []
  const all = await listAuditFiles(place)
  for (const { path } of all.reverse()) {
    if (query.before !== undefined && (await firstSeq(place, path, decode)) >= query.before) continue
    const local: AuditRecord[] = []
    for await (const record of recordsOf(place, path, decode)) {
      if (!matches(record)) continue
      local.push(record)
      if (local.length > query.limit) local.shift()
    }
    found.push(...local.reverse())
    if (found.length >= query.limit) break
  }
  return found.slice(0, query.limit)
}

/** Returns the sequence number of a file's first readable record, or 0 if there is none. */
async function firstSeq(place: AuditDirectory, path: string, decode: Decode): Promise<number> {
  for await (const { seq } of recordsOf(place, path, decode)) return seq
  return 0
}

async function* recordsOf({ files }: AuditDirectory, path: string, decode: Decode): AsyncGenerator<AuditRecord> {
  for await (const { text } of readLines(files, path)) {
    const record = decode(text)
    if (record) yield record
  }
}

function matcher({ sinceMs, untilMs, who, act, before }: AuditQuery): (record: AuditRecord) => boolean {
  const whoPart = who?.toLowerCase()
  const actionPart = act?.toLowerCase()
  return (record) => {
    if (before !== undefined && record.seq >= before) return false
    const timeMs = Date.parse(record.time)
    if (sinceMs !== undefined && timeMs < sinceMs) return false
    if (untilMs !== undefined && timeMs > untilMs) return false
    if (whoPart !== undefined && !record.who.toLowerCase().includes(whoPart)) return false
    return actionPart === undefined || record.act.toLowerCase().includes(actionPart)
  }
}

import { tryParseJson } from '../base/json/parse-json.ts'
import type { AuditQuery, AuditRecord } from '../base/logging/audit.ts'
import { type AuditDirectory, listAuditFiles, readChunksBackwards, readLines } from './audit-files.ts'

type StoredRecord = AuditRecord & { mac?: string }

/** Finds records, newest first, and reads no further back than the last of them. Does not verify their integrity. */
export async function findRecords(place: AuditDirectory, query: AuditQuery): Promise<AuditRecord[]> {
  const matches = matcher(query)
  const isTooNew = (record: AuditRecord | undefined): boolean => (record?.seq ?? 0) >= (query.before ?? Infinity)
  const found: AuditRecord[] = []

  for (const { path } of (await listAuditFiles(place)).reverse()) {
    if (query.before !== undefined && isTooNew(await firstRecord(place, path))) continue

    for await (const lines of readChunksBackwards(place.files, path)) {
      if (isTooNew(parseRecord(lines[0] ?? ''))) continue

      for (const text of lines.reverse()) {
        const record = parseRecord(text)
        if (!record || !matches(record)) continue

        delete record.mac
        if (found.push(record) >= query.limit) return found
      }
    }
  }
  return found
}

async function firstRecord({ files }: AuditDirectory, path: string): Promise<AuditRecord | undefined> {
  for await (const { text } of readLines(files, path)) return parseRecord(text)
  return undefined
}

/** Returns undefined if the line is malformed. */
function parseRecord(text: string): StoredRecord | undefined {
  const record = tryParseJson(text) as StoredRecord | null | undefined
  return record && Number.isSafeInteger(record.seq) && typeof record.act === 'string' ? record : undefined
}

function matcher({ sinceMs, untilMs, who, act, before }: AuditQuery): (record: AuditRecord) => boolean {
  const whoPart = who?.toLowerCase()
  const actionPart = act?.toLowerCase()
  return (record) => {
    if (before !== undefined && record.seq >= before) return false
    if (sinceMs !== undefined && Date.parse(record.time) < sinceMs) return false
    if (untilMs !== undefined && Date.parse(record.time) > untilMs) return false
    if (whoPart !== undefined && !record.who.toLowerCase().includes(whoPart)) return false
    return actionPart === undefined || record.act.toLowerCase().includes(actionPart)
  }
}

import { createHmac, type KeyObject, timingSafeEqual } from 'node:crypto'
import type { AuditRecord } from '../base/logging/audit.ts'

/** Maximum line length accepted when reading. Written lines are much shorter, because their strings are truncated. */
export const LINE_BYTES_MAX = 8_192
const TEXT_LENGTH_MAX = 512
/** The MAC that starts the chain in each file. It is a constant, so that a file can still be verified after the previous file has been removed. */
export const FIRST_MAC = ''

const LINE = /^(\{[^]*),"mac":"([A-Za-z0-9_-]{43})"\}$/

/** A `KeyObject` makes each MAC a quarter cheaper. */
export type AuditKey = KeyObject | Uint8Array

/** One audit log line and its MAC. The next line is chained to this MAC. */
export interface AuditLine {
  /** Ends with a line feed. */
  text: string
  mac: string
}

/**
 * Encodes a record as a JSON line that ends with a MAC. The MAC is an HMAC-SHA256 over the previous line's MAC and this record. Without the
 * key, nobody can modify, remove, insert or reorder lines without being detected.
 */
export function encodeLine(record: AuditRecord, previousMac: string, key: AuditKey): AuditLine {
  const whole = JSON.stringify(record)
  const json = whole.length <= TEXT_LENGTH_MAX ? whole : JSON.stringify(record, cut)
  const mac = macOf(json, previousMac, key)
  return { text: `${json.slice(0, -1)},"mac":"${mac}"}\n`, mac }
}

/** Decodes a line and checks its MAC. Returns undefined if the line is malformed. */
export function decodeLine(
  text: string,
  previousMac: string,
  key: AuditKey,
): { record: AuditRecord; mac: string; isChained: boolean } | undefined {
  const match = LINE.exec(text)
  if (!match) return undefined
  const [, head = '', mac = ''] = match
  const json = `${head}}`
  try {
    const record = JSON.parse(json) as AuditRecord
    if (!Number.isSafeInteger(record.seq) || typeof record.act !== 'string') return undefined
    const expected = Buffer.from(macOf(json, previousMac, key))
    return { record, mac, isChained: timingSafeEqual(expected, Buffer.from(mac)) }
  } catch {
    return undefined
  }
}

function macOf(json: string, previousMac: string, key: AuditKey): string {
  return createHmac('sha256', key).update(`${previousMac}\n${json}`).digest('base64url')
}

/** Truncates an untrusted string. JSON encoding escapes its control characters. */
function cut(_name: string, value: unknown): unknown {
  return typeof value === 'string' && value.length > TEXT_LENGTH_MAX ? `${value.slice(0, TEXT_LENGTH_MAX)}…` : value
}

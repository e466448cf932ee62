import type { Entry, StoreWrite } from '../../base/store/control-store.ts'
import { ByteReader } from './byte-reader.ts'
import { ByteWriter } from './byte-writer.ts'

/** Kinds of records: the beginning of a snapshot, a part of its entries, or a group of commits. */
export const RECORD_KINDS = { snapshot: 1, entries: 2, commits: 3 } as const
export type RecordKind = keyof typeof RECORD_KINDS

/*
 * The format has room for leases, which no release has ever granted: a list in the snapshot head, an ID after each value, and two change
 * types. They are written empty and skipped when read.
 */
const NO_LEASE = ''

/** Changes that happen together, at one revision. */
export interface Commit {
  revision: number
  changes: StoreWrite[]
}

/** The first record of every file. It declares how many entries follow. */
export interface SnapshotHead {
  revision: number
  entryCount: number
}

const CHANGE_TYPES = { put: 1, delete: 2, grantLease: 3, endLease: 4 } as const
/** Maximum on-disk overhead of a change beyond its key and value: type, two lengths and lease ID. */
const CHANGE_OVERHEAD_BYTES = 64

/** Returns an upper bound on the encoded size of a change. */
export function changeBytes(change: StoreWrite): number {
  return CHANGE_OVERHEAD_BYTES + 3 * change.key.length + (change.type === 'put' ? change.value.byteLength : 0)
}

export function encodeCommits(commits: readonly Commit[]): Uint8Array {
  const writer = new ByteWriter().u32(commits.length)
  for (const commit of commits) {
    writer.u64(commit.revision).u16(commit.changes.length)
    for (const change of commit.changes) writeChange(writer, change)
  }
  return writer.take()
}

/** @throws {RangeError} if the bytes are not valid {@link encodeCommits} output */
export function decodeCommits(bytes: Uint8Array): Commit[] {
  const reader = new ByteReader(bytes)
  const commits = readList(reader, reader.u32(), () => ({
    revision: reader.u64(),
    changes: readList(reader, reader.u16(), () => readChange(reader)).filter((change) => change !== undefined),
  }))
  expectEnd(reader)
  return commits
}

export function encodeSnapshotHead(head: SnapshotHead): Uint8Array {
  const leaseCount = 0
  return new ByteWriter().u64(head.revision).u32(head.entryCount).u32(leaseCount).take()
}

/** @throws {RangeError} if the bytes are not valid {@link encodeSnapshotHead} output */
export function decodeSnapshotHead(bytes: Uint8Array): SnapshotHead {
  const reader = new ByteReader(bytes)
  const revision = reader.u64()
  const entryCount = reader.u32()
  readList(reader, reader.u32(), () => skipLease(reader))
  expectEnd(reader)
  return { revision, entryCount }
}

export function writeEntry(writer: ByteWriter, entry: Entry): void {
  writer.text(entry.key).bytes(entry.value)
  writer.u64(entry.createRevision).u64(entry.revision).u64(entry.version)
  writer.text(NO_LEASE)
}

/** @throws {RangeError} if the bytes are not valid {@link writeEntry} output */
export function decodeEntries(bytes: Uint8Array): Entry[] {
  const reader = new ByteReader(bytes)
  const entries: Entry[] = []
  while (reader.remaining > 0) entries.push(readEntry(reader))
  return entries
}

function readEntry(reader: ByteReader): Entry {
  const entry: Entry = {
    key: reader.text(),
    value: reader.bytes(),
    createRevision: reader.u64(),
    revision: reader.u64(),
    version: reader.u64(),
  }
  reader.text() // Lease ID
  return entry
}

function writeChange(writer: ByteWriter, change: StoreWrite): void {
  writer.u8(CHANGE_TYPES[change.type]).text(change.key)
  if (change.type === 'put') writer.bytes(change.value).text(NO_LEASE)
}

function readChange(reader: ByteReader): StoreWrite | undefined {
  const type = reader.u8()
  switch (type) {
    case CHANGE_TYPES.put: {
      const change: StoreWrite = { type: 'put', key: reader.text(), value: reader.bytes() }
      reader.text() // Lease ID
      return change
    }
    case CHANGE_TYPES.delete:
      return { type: 'delete', key: reader.text() }
    case CHANGE_TYPES.grantLease:
      skipLease(reader)
      return undefined
    case CHANGE_TYPES.endLease:
      reader.text() // Lease ID
      return undefined
    default:
      throw new RangeError(`unknown change type ${type}`)
  }
}

/** Skips the ID and the TTL of a lease. */
function skipLease(reader: ByteReader): void {
  reader.text()
  reader.u64()
}

/**
 * Reads a list without trusting its declared item count. Nothing is preallocated, and a count that is too high causes an error at the end of
 * the input.
 */
function readList<T>(reader: ByteReader, count: number, read: () => T): T[] {
  const items: T[] = []
  while (items.length < count) {
    if (reader.remaining === 0) throw new RangeError(`expected ${count} items, found ${items.length}`)
    items.push(read())
  }
  return items
}

function expectEnd(reader: ByteReader): void {
  if (reader.remaining > 0) throw new RangeError(`${reader.remaining} unexpected trailing bytes`)
}

/*
 * A large bundle is a series of gzip members, called segments, so that two versions share most of their bytes. A patch is a bundle in which
 * ranges of a stored bundle are replaced by references. See docs/internals/bundle.md.
 */
import { createHash, hash } from 'node:crypto'
import type { BundleSegment } from '../contract/artifact-uploads.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { damagedError, tooLargeError } from './bundle-error.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'
import type { BundleFile } from './bundle-manifest.ts'
import { ByteStreamReader } from './byte-reader.ts'

/** Stands for a range of a stored bundle in a patch. */
export interface Reference {
  bundle: ArtifactDigest
  offset: number
  sizeBytes: number
}

/** A segment's place in its file, and the SHA-256 of its compressed bytes. */
export interface ListedSegment extends BundleSegment {
  offset: number
  digest: string
}

/** A gzip header without name or time, whose extra field has one subfield of 40 bytes (RFC 1952 section 2.3.1.1). */
const headerStart = (subfield: string): Buffer => Buffer.from(`1f8b08040000000000ff2c00${subfield}2800`, 'hex')
const SEGMENT = headerStart('5053')
const REFERENCE = headerStart('5052')
export const SEGMENT_HEADER_BYTES = SEGMENT.byteLength + 40

export function encodeHeader(part: BundleSegment | Reference): Buffer {
  const [start, number, digest] =
    'bundle' in part ? [REFERENCE, part.offset, part.bundle] : [SEGMENT, part.fileCount, part.id]
  const header = Buffer.concat([start], SEGMENT_HEADER_BYTES)
  header.writeUInt32LE(part.sizeBytes, 16)
  header.writeUInt32LE(number, 20)
  header.write(digest, 24, 'hex')
  return header
}

/** Reads the next header without consuming it. @returns undefined if neither a segment nor a reference comes next */
export async function peekHeader(reader: ByteStreamReader): Promise<BundleSegment | Reference | undefined> {
  const header = Buffer.from(await reader.peek(SEGMENT_HEADER_BYTES))
  if (header.byteLength < SEGMENT_HEADER_BYTES) return undefined
  const start = header.subarray(0, 16)
  const digest = header.toString('hex', 24)
  const sizeBytes = header.readUInt32LE(16)
  const number = header.readUInt32LE(20)
  if (start.equals(REFERENCE)) return { bundle: digest, offset: number, sizeBytes }
  const isSegment = start.equals(SEGMENT) && sizeBytes > SEGMENT_HEADER_BYTES
  return isSegment ? { id: digest, fileCount: number, sizeBytes } : undefined
}

/** Returns the ID of the segment that holds these files. Their entries determine its uncompressed bytes. */
export function idOfFiles(files: readonly BundleFile[]): string {
  return hash('sha256', JSON.stringify(files))
}

/**
 * Lists the segments and references of a bundle or patch without decompressing it.
 * @returns an empty list for a bundle that is a single gzip stream
 * @throws {DeployError} P2P_BUNDLE_DAMAGED, P2P_BUNDLE_TOO_LARGE
 */
export async function listParts(source: AsyncIterable<Uint8Array>): Promise<(ListedSegment | Reference)[]> {
  await using reader = new ByteStreamReader(source)
  const parts: (ListedSegment | Reference)[] = []
  let offset = 0
  for (let part = await peekHeader(reader); part; part = await peekHeader(reader)) {
    checkSegmentCount(parts.length + 1)
    const length = 'bundle' in part ? SEGMENT_HEADER_BYTES : part.sizeBytes
    const digest = createHash('sha256')
    for await (const bytes of reader.stream(length, undefined)) digest.update(bytes)
    parts.push('bundle' in part ? part : { ...part, offset, digest: digest.digest('hex') })
    offset += length
  }
  if (parts.length > 0 && !(await reader.isAtEnd())) throw notASegment()
  return parts
}

export function isSegment(part: ListedSegment | Reference): part is ListedSegment {
  return !('bundle' in part)
}

export function checkSegmentCount(count: number): void {
  if (count <= BUNDLE_LIMITS.segmentCountMax) return
  throw tooLargeError('too-many-segments', undefined, `has more than ${BUNDLE_LIMITS.segmentCountMax} segments.`)
}

export function notASegment(): Error {
  return damagedError('segment-header', undefined, 'has a missing or corrupted segment.')
}

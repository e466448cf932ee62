import { type FileHandle, open } from 'node:fs/promises'
import type { ApiUpload } from '../../api/types.ts'
import { codeOf, messageOf, P2PError } from '../../base/errors.ts'
import type { Session } from './connect.ts'

/**
 * The size of each uploaded part is adjusted within these bounds so that sending it takes about a second. This keeps the progress display
 * smooth and each request well under the 60 s timeout.
 */
const PART_BYTES_MIN = 64 * 1024
const PART_BYTES_MAX = 4 * 1024 * 1024
const PART_BYTES_FIRST = 512 * 1024
const PART_MS_SHORT = 1_000
const PART_MS_LONG = 5_000

const FAILURES_MAX = 5
const RETRY_MS = 2_000
/** The coordinator decompresses the whole layer before it responds to the last part. */
const VERIFY_LAYER_MS_MAX = 15 * 60_000

export interface BundleUpload {
  file: string
  digest: string
  sizeBytes: number
  /** Marks the file as an image layer. */
  diffId?: string
  /** Aborts the upload. Parts already sent are kept, so a later upload can resume. */
  signal: AbortSignal
  pause: (durationMs: number, signal: AbortSignal) => Promise<void>
  wallMs: () => number
  onProgress: (sentBytes: number) => void
  /** Called when a part fails and is about to be retried. */
  onLost: (why: string) => void
}

export interface UploadResult {
  /** Digest of the stored artifact. After a patch, this is not the digest of the uploaded file. */
  digest: string
  /** False if the coordinator already had it. */
  wasSent: boolean
}

/**
 * Uploads a bundle to the coordinator, resuming any earlier attempt and retrying transient failures.
 * @throws {P2PError} if the coordinator rejects it or the retries run out; the signal's reason
 */
export async function uploadBundle(session: Session, upload: BundleUpload): Promise<UploadResult> {
  const started = await begin(session, upload).catch((error: unknown) => {
    if (!isContested(upload, error)) throw error
    return undefined
  })
  if (started?.artifact ?? started?.layer) return { digest: upload.digest, wasSent: false }
  await using file = await open(upload.file, 'r')
  const { artifact } = await sendFrom(session, file, upload, started)
  return { digest: artifact?.digest ?? upload.digest, wasSent: true }
}

/** Starts an upload. If an upload of this bundle has already begun, returns its offset instead; this works even after a coordinator restart. */
function begin(session: Session, { digest, sizeBytes, diffId, signal }: BundleUpload): Promise<ApiUpload> {
  const body = { digest, size_bytes: sizeBytes, ...(diffId && { diff_id: diffId }) }
  return session.call('POST /api/artifacts', { body, signal })
}

async function sendFrom(
  session: Session,
  file: FileHandle,
  upload: BundleUpload,
  started: ApiUpload | undefined,
): Promise<ApiUpload> {
  const { signal, wallMs } = upload
  let partBytes = PART_BYTES_FIRST
  let failures = 0
  let status = started
  let progress = { offset: -1, atMs: wallMs() }
  for (;;) {
    const { url } = session
    try {
      status ??= await begin(session, upload)
      if (status.offset > progress.offset) progress = { offset: status.offset, atMs: wallMs() }
      upload.onProgress(status.offset)
      if (status.artifact ?? status.layer) return status
      const startedMs = wallMs()
      status = await sendPart(session, file, upload, { offset: status.offset, partBytes })
      failures = 0
      partBytes = nextPartBytes(partBytes, wallMs() - startedMs)
    } catch (error) {
      // A new leader knows nothing of the upload, so it starts again.
      const hasMoved = session.url !== url
      const isShared = isContested(upload, error) && wallMs() - progress.atMs < VERIFY_LAYER_MS_MAX
      if (signal.aborted) throw error
      if (!isShared) {
        if (!(hasMoved || isRetryable(error)) || ++failures >= FAILURES_MAX) throw error
        upload.onLost(messageOf(error))
      }
      await upload.pause(RETRY_MS, signal)
      partBytes = PART_BYTES_MIN
      // The part may have partially arrived, so request the offset again.
      status = undefined
    }
  }
}

async function sendPart(
  session: Session,
  file: FileHandle,
  { digest, sizeBytes, diffId, signal }: BundleUpload,
  { offset, partBytes }: { offset: number; partBytes: number },
): Promise<ApiUpload> {
  const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(partBytes), position: offset })
  return session.call('PUT /api/artifacts/{digest}', {
    params: { digest },
    query: { offset: String(offset) },
    bytes: buffer.subarray(0, bytesRead),
    ...(diffId && offset + bytesRead === sizeBytes && { timeoutMs: VERIFY_LAYER_MS_MAX }),
    signal,
  })
}

/**
 * Whether to retry a part that failed to upload. An offset mismatch is retried: when we asked for the offset, the coordinator may still have
 * been receiving an interrupted part.
 */
function isRetryable(error: unknown): boolean {
  return error instanceof P2PError && (error.facts.retryable || error.code === 'P2P_ARTIFACT_OFFSET_MISMATCH')
}

/** Whether another deploy is uploading, or has just uploaded, the same layer. Images that are built on the same base share layers. */
function isContested({ diffId }: BundleUpload, error: unknown): boolean {
  return diffId !== undefined && /^P2P_ARTIFACT_(BUSY|OFFSET_MISMATCH|UNKNOWN)$/.test(codeOf(error) ?? '')
}

function nextPartBytes(partBytes: number, tookMs: number): number {
  if (tookMs < PART_MS_SHORT) return Math.min(PART_BYTES_MAX, partBytes * 2)
  if (tookMs > PART_MS_LONG) return Math.max(PART_BYTES_MIN, Math.floor(partBytes / 2))
  return partBytes
}

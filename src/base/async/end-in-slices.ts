/** One TLS record. It takes two seconds at 64 kbit/s. */
const SLICE_BYTES = 16 * 1024

/** The subset of an HTTP request that {@link endInSlices} needs. */
interface BodySink {
  write(bytes: Uint8Array, done: (error?: Error | null) => void): unknown
  end(bytes?: Uint8Array): unknown
}

/**
 * Sends a request's body one slice at a time. A socket's idle timeout restarts only when a write completes, so a body in a single write would
 * time out on a slow link although it is making progress. The caller must set `content-length`.
 */
export function endInSlices(request: BodySink, body: Uint8Array | undefined, onProgress?: () => void): void {
  if (body === undefined || body.length <= SLICE_BYTES) {
    request.end(body)
    return
  }
  request.write(body.subarray(0, SLICE_BYTES), (error) => {
    if (error) return
    onProgress?.()
    endInSlices(request, body.subarray(SLICE_BYTES), onProgress)
  })
}

import { once } from 'node:events'
import { connect, type IncomingHttpHeaders } from 'node:http2'
import { connectLocally } from '../../platform/os/index.ts'

/** A `HealthCheckResponse` with the status SERVING, after the five-byte gRPC frame header. */
const SERVING = Buffer.of(0, 0, 0, 0, 2, 0x08, 1)

/**
 * Calls `grpc.health.v1.Health/Check` on a local port.
 * @param service name to check, shorter than 128 bytes; empty for the whole server
 * @throws if the server is not serving or the signal is aborted
 */
export async function checkGrpcHealth(port: number, service: string, signal: AbortSignal): Promise<void> {
  const socket = await connectLocally(port)
  const session = connect(`http://127.0.0.1:${port}`, { createConnection: () => socket }).on('error', () => {})
  try {
    const stream = session.request({
      ':method': 'POST',
      ':path': '/grpc.health.v1.Health/Check',
      'content-type': 'application/grpc',
      te: 'trailers',
    })
    let status: string | undefined
    let message = Buffer.alloc(0)
    const onHeaders = (headers: IncomingHttpHeaders): void => void (status = headers['grpc-status']?.toString())
    stream
      .on('response', onHeaders)
      .on('trailers', onHeaders)
      .on('error', () => {})
    stream.on('data', (chunk: Buffer) => (message = Buffer.concat([message, chunk]).subarray(0, SERVING.length)))
    const name = Buffer.from(service)
    stream.end(Buffer.of(0, 0, 0, 0, name.length + 2, 0x0a, name.length, ...name))
    await once(stream, 'close', { signal })
    if (status !== '0') throw new Error(`grpc.health.v1.Health/Check failed with gRPC status ${status ?? 'none'}`)
    if (!message.equals(SERVING)) throw new Error('grpc.health.v1.Health/Check did not return SERVING')
  } catch (error) {
    throw signal.aborted ? signal.reason : error
  } finally {
    session.destroy()
  }
}

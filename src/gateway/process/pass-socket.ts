import { type IncomingMessage, request as httpRequest } from 'node:http'
import type { Duplex } from 'node:stream'
import { messageOf } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import type { Host } from '../contract/gateway-admin.ts'
import type { Affinity } from './affinity.ts'
import { socketRefusal, withHostHeaders } from './host-headers.ts'
import { refusalText } from './response-page.ts'
import { RESPONSE_HEAD_BYTES_MAX } from './instance-client.ts'
import { CLIENT_GONE } from './pass-response.ts'
import { FIRST_BYTE_MS_MAX } from './pass-request.ts'
import { failureOf, ResponseTimeout } from './refusals.ts'
import type { Traffic } from './traffic.ts'
import type { Tunnels } from './tunnels.ts'

/** Time allowed for a client to read the last bytes of a closing connection. */
const CLOSING_MS_MAX = 30_000

/** A WebSocket being proxied to a service. */
export interface ProxiedSocket {
  /** The service name, followed by a port name if the host specifies a port. See `targetOf`. */
  service: string
  host: Host
  socket: Duplex
  /** Bytes that the client sent after its request headers. */
  head: Buffer
  /** Headers for the instance, as alternating names and values. */
  headers: readonly string[]
  /** Path and query for the instance. */
  path: string
  /** Set if the host uses sticky sessions. */
  affinity: Affinity | undefined
}

/** Proxies a WebSocket over a dedicated tunnel once an instance has accepted it. Never rejects. */
export async function passSocket(
  { tunnels, traffic, clock }: { tunnels: Tunnels; traffic: Traffic; clock: Clock },
  { service, host, socket, head, headers, path, affinity }: ProxiedSocket,
): Promise<void> {
  const gone = new AbortController()
  const onClientEnd = (): void => void socket.destroy()
  socket.once('close', () => gone.abort(CLIENT_GONE)).once('end', onClientEnd)
  const close = (): void => {
    if (socket.destroyed) return
    const timer = clock.after(CLOSING_MS_MAX, () => socket.destroy())
    socket.once('close', () => timer.cancel())
    socket.resume().end(() => socket.destroy())
  }
  try {
    const onWait = (): void => traffic.waits(socket)
    const tunnel = await tunnels.take(service, gone.signal, { isNew: true, onWait, affinity })
    tunnels.allowCut(service, tunnel)
    tunnel.stream.once('close', () => tunnels.release(service, tunnel, false))
    const closeTunnel = (): void => tunnel.stream.resume().close()
    if (socket.destroyed) {
      closeTunnel()
      return
    }
    socket.once('close', closeTunnel)
    const passed = ['connection', 'Upgrade', 'upgrade', 'websocket', ...headers]
    traffic.forwarded(socket, tunnel.nodeId, tunnel.silence)
    const { timeoutMs = FIRST_BYTE_MS_MAX } = host
    tunnel.silence?.requested(timeoutMs)
    const stopWatching = tunnels.abandonIfSilent(service, tunnel)
    const response = await handshake(clock, tunnel.stream, { path, headers: passed }, timeoutMs).finally(stopWatching)
    traffic.responded(socket, response.statusCode as number)
    const sent = withHostHeaders(pairsOf(response), host)
    if (response.statusCode === 101) {
      // A TLS socket would otherwise stop sending as soon as the client does.
      socket.allowHalfOpen = true
      socket.off('end', onClientEnd).write(headText(response, sent), 'latin1')
      if (head.length > 0) tunnel.stream.write(head)
      tunnel.stream.once('close', close).pipe(socket).pipe(tunnel.stream)
    } else {
      // Node.js has already removed the chunked encoding, so the end of the body is signalled by closing the connection.
      const retained = sent.filter(([name]) => !/^(?:connection|keep-alive|transfer-encoding)$/i.test(name))
      socket.write(headText(response, [...retained, ['connection', 'close']]), 'latin1')
      // `pipeline` would add more listeners than a TLS socket allows without a warning.
      response.once('error', () => socket.destroy()).once('end', close)
      response.pipe(socket.resume(), { end: false })
    }
  } catch (error) {
    if (socket.destroyed) return
    const refusal = failureOf(error)
    traffic.failed(socket, messageOf(error))
    traffic.responded(socket, refusal.status)
    socket.write(refusalText(socketRefusal(refusal, host)))
    close()
  }
}

/** Sends the upgrade request. After a 101 response, the tunnel carries the WebSocket's bytes. */
function handshake(
  clock: Clock,
  tunnel: Duplex,
  request: { path: string; headers: string[] },
  timeoutMs: number,
): Promise<IncomingMessage> {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>()
  httpRequest({ ...request, createConnection: () => tunnel, maxHeaderSize: RESPONSE_HEAD_BYTES_MAX })
    .on('error', reject)
    .once('response', resolve)
    .once('upgrade', (response, _tunnel, rest) => {
      if (rest.length > 0) tunnel.unshift(rest)
      resolve(response)
    })
    .end()
  const timer = clock.after(timeoutMs, () => reject(new ResponseTimeout()))
  return promise.finally(() => timer.cancel())
}

function pairsOf({ rawHeaders }: IncomingMessage): [name: string, value: string][] {
  return rawHeaders.flatMap((name, at): [string, string][] =>
    at % 2 === 0 ? [[name, rawHeaders[at + 1] as string]] : [],
  )
}

/** Formats the response headers with the instance's status line. */
function headText({ statusCode, statusMessage }: IncomingMessage, headers: readonly [string, string][]): string {
  const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`)
  return `HTTP/1.1 ${statusCode} ${statusMessage}\r\n${lines.join('')}\r\n`
}

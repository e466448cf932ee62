import { mayBeNamedByContent } from '../../base/services/hashed-name.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { targetOf } from '../tunnel/tunnel-target.ts'
import type { Affinity } from './affinity.ts'
import { AssetRequest } from './assets/asset-request.ts'
import type { RetainedAssets } from './assets/retained-assets.ts'
import { closeEmitter, type Response } from './response-page.ts'
import type { Compression } from './compression.ts'
import { applyHostHeaders, type GatewayRequest } from './host-headers.ts'
import { CLIENT_GONE, passResponse, type ResponseInspector } from './pass-response.ts'
import { passHttp2 } from './pass-http2.ts'
import { BodyError, isTimeout } from './refusals.ts'
import { RequestBody } from './request-body.ts'
import type { ResponseFilter, ResponseHead } from './response-relay.ts'
import type { Traffic } from './traffic.ts'
import type { Tunnel } from './tunnel.ts'
import { STREAM_GRACE_MS, type Tunnels } from './tunnels.ts'

/**
 * Safe methods (RFC 9110 section 9.2.1). A request with one of these methods is retried on another instance if the first instance exits before
 * responding.
 */
const SAFE_METHODS: readonly string[] = ['GET', 'HEAD', 'OPTIONS']

/** A request is retried only once, because it may be what makes instances crash. */
const ATTEMPTS_MAX = 2
/** A silent connection is not the request's fault, and several nodes can fall silent together. */
const SILENT_ATTEMPTS_MAX = 4

/** Default time limit for the first byte of a response. */
export const FIRST_BYTE_MS_MAX = 60_000

/** Maximum number of nodes tried for a script or stylesheet. During a rollout, only a few nodes may run the page's version. */
const ASSET_NODES_MAX = 4

/** An unfinished upload, or a safe request without a response, is cut once it has kept others waiting for this long. */
const PENDING_GRACE_MS = 10_000

interface Needs {
  tunnels: Tunnels
  traffic: Traffic
  compression: Compression
  assets: RetainedAssets
  clock: Clock
}

/** A request being proxied to its host's service. */
export interface ProxiedRequest {
  host: Host
  request: GatewayRequest
  response: Response
  /** Headers for the instance, as alternating names and values. */
  headers: string[]
  /** Path and query for the instance. Defaults to the request's own. */
  path?: string
  /** Set if the host uses sticky sessions. */
  affinity?: Affinity | undefined
  /** Changes the instance's status and headers, before the host's own headers apply. */
  adjust?: (head: ResponseHead) => void
  /** Sees each chunk of the body before the instance does. */
  hasTooManyFields?: ((chunk: Buffer) => boolean) | undefined
}

/**
 * Proxies a request to an instance.
 * @throws {BodyError} if the client's body could not be forwarded completely
 * @throws {Error} if no instance responded or the response was incomplete
 */
export async function passRequest(needs: Needs, incoming: ProxiedRequest): Promise<void> {
  const { host, request, response, affinity } = incoming
  const { tunnels, traffic, clock } = needs
  const { bodyBytesMax, grpc: isHttp2 } = host
  if (Number(request.headers['content-length'] ?? 0) > (bodyBytesMax ?? Infinity)) throw new BodyError('too-large')
  const gone = new AbortController()
  closeEmitter(response).on('close', () => {
    if (!response.writableEnded) gone.abort(CLIENT_GONE)
  })
  const service = targetOf(host)
  const mayRetry = SAFE_METHODS.includes(request.method ?? 'GET')
  const onWait = (): void => traffic.waits(response)
  const bodyBytes = hasBody(request) ? Number(request.headers['content-length']) || Infinity : 0
  const path = isRead(request) && !isHttp2 ? (incoming.path ?? request.url) : undefined
  const options = { isNonIdempotent: !mayRetry, isHttp2, bodyBytes, onWait, affinity, path }
  let tunnel = await tunnels.take(service, gone.signal, options)
  if (hasBody(request)) {
    // A streaming call may be idle for a long time.
    const silenceMsMax = isHttp2 && isGrpcCall(request) ? Infinity : undefined
    const body = new RequestBody(clock, bodyBytesMax, silenceMsMax, incoming.hasTooManyFields)
    await passWithBody(needs, incoming, tunnel, body)
    return
  }
  for (let attempt = 1; ; attempt++) {
    try {
      // An upload may have a hash in its name too, but must be gone once it is deleted.
      if (isAsset(request) && !tunnel.isForFiles && !host.bucket)
        await passAsset(needs, incoming, tunnel, attempt === 1 ? ASSET_NODES_MAX : 1)
      else await exchange(needs, incoming, tunnel)
      return
    } catch (error) {
      if (!mayRetry || response.headersSent || gone.signal.aborted || isTimeout(error)) throw error
      if (attempt >= (tunnel.connection.watch.isSilent ? SILENT_ATTEMPTS_MAX : ATTEMPTS_MAX)) throw error
      tunnel = await tunnels
        .take(service, gone.signal, { failed: tunnel.nodeId, isHttp2, affinity, path })
        .catch(() => {
          throw error
        })
    }
  }
}

async function passWithBody(needs: Needs, incoming: ProxiedRequest, tunnel: Tunnel, body: RequestBody): Promise<void> {
  const { request, response } = incoming
  needs.traffic.passesBody(response, body)
  try {
    request.pipe(body)
    tunnel.silence?.listenToUpload(request)
    request.once('close', () => {
      // Over HTTP/2, Node.js marks even an aborted request as complete.
      if (!request.complete || request.aborted) body.destroy()
    })
    await exchange(needs, incoming, tunnel, { body })
  } catch (error) {
    throw body.fault ? new BodyError(body.fault) : error
  } finally {
    // Discard the rest of the upload, or the client would block trying to send it.
    request.unpipe(body).resume()
    body.destroy()
  }
}

/**
 * Passes a request for a file with a hash in its name. The page that refers to it may come from another version, so a
 * missing file is taken from the gateway's retained files, or else from other nodes, which may run that version.
 */
async function passAsset(needs: Needs, request: ProxiedRequest, first: Tunnel, nodesMax: number): Promise<void> {
  const { tunnels } = needs
  const service = targetOf(request.host)
  const nodes: NodeId[] = []
  const asset = new AssetRequest(needs.assets, request)
  try {
    for (let tunnel = first; ; ) {
      nodes.push(tunnel.nodeId)
      const next = nodes.length < nodesMax ? tunnels.pickOtherNode(service, nodes) : undefined
      const inspector = asset.inspector(tunnel.generation, next !== undefined)

      const isPassed = await exchange(needs, request, tunnel, { inspector })
      if (isPassed) return asset.retain()

      const isSent = await asset.sendRetained()
      if (isSent || !next) return
      tunnel = await tunnels.open(service, next)
    }
  } finally {
    asset.close()
  }
}

/**
 * Sends the request to one instance and releases its tunnel.
 * @returns whether the response was forwarded to the client
 */
async function exchange(
  { tunnels, traffic, compression, clock }: Needs,
  { host, request, response, headers, path = request.url ?? '/', affinity, adjust }: ProxiedRequest,
  tunnel: Tunnel,
  { body, inspector }: { body?: RequestBody; inspector?: ResponseInspector } = {},
): Promise<boolean> {
  let isComplete = false
  traffic.forwarded(response, tunnel.nodeId, tunnel.silence)
  const dispatched = {
    method: request.method ?? 'GET',
    path,
    headers,
    body: body ?? null,
    headersTimeout: host.timeoutMs ?? FIRST_BYTE_MS_MAX,
  }
  tunnel.silence?.requested(dispatched.headersTimeout)
  let respondedMs: number | undefined
  tunnels.allowCut(targetOf(host), tunnel, (waitedMs) => {
    if (respondedMs !== undefined) return clock.nowMs() - respondedMs >= STREAM_GRACE_MS
    // A complete request with side effects is never cut, because its client could not tell whether it took effect.
    return waitedMs >= PENDING_GRACE_MS && (body ? !body.writableEnded : SAFE_METHODS.includes(dispatched.method))
  })
  const filter: ResponseFilter = (head) => {
    respondedMs = clock.nowMs()
    // An HTTP/2 session reads its socket without passing through the stream.
    if (host.grpc) tunnel.silence?.heard()
    adjust?.(head)
    applyHostHeaders(head.headers, host)
    if (tunnel.sticky) affinity?.pin(tunnel.sticky, head.headers)
    return host.compress ? compression.encoderFor(host.name, response, head) : undefined
  }
  const mayRepeat = (): boolean => !body && SAFE_METHODS.includes(dispatched.method) && !response.headersSent
  const stopWatching = tunnels.abandonIfSilent(targetOf(host), tunnel, mayRepeat)
  try {
    const options = { inspector, filter }
    const isPassed = await (host.grpc
      ? passHttp2(clock, tunnel, dispatched, response, options)
      : passResponse(tunnel, dispatched, response, options))
    isComplete = true
    return isPassed
  } finally {
    stopWatching()
    tunnels.release(targetOf(host), tunnel, isComplete)
  }
}

function hasBody(request: GatewayRequest): boolean {
  if ('stream' in request) return !request.stream.endAfterHeaders
  const { 'content-length': length = '0', 'transfer-encoding': encoding } = request.headers
  return encoding !== undefined || length !== '0'
}

function isGrpcCall({ headers }: GatewayRequest): boolean {
  return headers['content-type']?.startsWith('application/grpc') ?? false
}

function isRead({ method }: GatewayRequest): boolean {
  return method === 'GET' || method === 'HEAD'
}

function isAsset(request: GatewayRequest): boolean {
  const [path = ''] = (request.url ?? '').split('?', 1)
  return isRead(request) && mayBeNamedByContent(path)
}

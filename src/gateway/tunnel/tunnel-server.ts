import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { z } from 'zod'
import type { Component } from '../../base/component.ts'
import type { Credentials, RevocationList } from '../../base/secrets/credentials.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { acceptStream } from '../../base/net/accept-stream.ts'
import { isServedPath } from '../../base/services/served-paths.ts'
import type { Clock } from '../../base/time.ts'
import type { NodeVerifier } from '../../deploy/index.ts'
import type { InstanceFacts, ServiceHost } from '../../runtime/index.ts'
import { connectToGateway, raceAddresses, type Transport, type UpgradeHandler } from '../../transport/index.ts'
import { DASHBOARD } from '../dashboard-host.ts'
import { isPermitted } from '../permit.ts'
import type { OpenTunnels } from './open-tunnels.ts'
import {
  CLIENT_TAG_HEADER,
  DIRECT_HEADER,
  DRAINING_PATH,
  GATEWAY_SERVER_NAME,
  GENERATION_HEADER,
  INSTANCE_HEADER,
  PATH_HEADER,
  PAUSED_HEADER,
  PERMIT_HEADER,
  PINNED_HEADER,
  PORT_HEADER,
  SERVED_PATHS_HEADER,
  SERVICE_HEADER,
  SILENCE_HEADER,
  type SilenceReply,
  TOKEN_HEADER,
  TUNNELS_PROTOCOL,
} from './tunnel-protocol.ts'
import { parseTarget, stickyOrder } from './tunnel-target.ts'
import { acceptTunnels, serveTunnels, upgradeToTunnels } from './upgrade-to-tunnels.ts'

const DIAL_MS_MAX = 5_000
/** Delay before the gateway's next address is tried in parallel. */
const HEAD_START_MS = 250
/** Maximum number of verified permits to cache. */
const PERMITS_MAX = 2_000

const SILENCE_REPORT = z.object({
  target: z.string(),
  instance: z.string(),
  silentMs: z.number().min(0),
  timeoutMs: z.number().min(0),
  doOthersRespond: z.boolean(),
})

export interface TunnelServerNeeds {
  transport: Pick<Transport, 'onUpgrade' | 'facts' | 'serve'>
  services: Pick<
    ServiceHost,
    'stateOf' | 'openWeb' | 'webPortOf' | 'servedPathsOf' | 'openFiles' | 'isBlocked' | 'reportSilence'
  >
  verifier: NodeVerifier
  open: OpenTunnels
  trust: { credentials: Credentials; revocations: RevocationList }
  clock: Clock
  log: Logger
}

type TunnelServerOptions = Pick<NodeIdentity, 'cluster' | 'nodeId'>

/** Accepts tunnels from gateways to this node's services. A service can be reached only if some host routes to it. */
export class TunnelServer implements Component {
  readonly name = 'tunnels'
  readonly #needs: TunnelServerNeeds
  readonly #cluster: string
  readonly #self: NodeId
  readonly #permits = new Set<string>()
  /** Running services that have already triggered a warning because they do not serve HTTP. */
  readonly #warnedNoHttp = new Set<string>()
  readonly #connections = new Set<Duplex>()
  /** Connections that this node has dialled, each with the serial numbers of the gateway's certificates. */
  readonly #dialled = new Map<Duplex, readonly string[]>()
  #unsubscribe: (() => void) | undefined

  constructor(needs: TunnelServerNeeds, { cluster, nodeId }: TunnelServerOptions) {
    this.#needs = needs
    this.#self = nodeId
    this.#cluster = cluster
  }

  async start(): Promise<void> {
    const { transport, trust } = this.#needs
    transport.onUpgrade(this.#onUpgrade, TUNNELS_PROTOCOL)
    this.#unsubscribe = trust.revocations.onChange(() => {
      for (const [socket, serials] of this.#dialled) {
        if (serials.some((serial) => trust.revocations.isRevoked(serial))) socket.destroy()
      }
    })
  }

  /**
   * Dials the gateway on another node. The gateway then opens tunnels over the connection as if it had dialled this node.
   * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, P2P_TRANSPORT_IDENTITY_MISMATCH
   */
  async dial(
    nodeId: NodeId,
    { addresses, token }: { addresses: readonly string[]; token: string },
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, trust } = this.#needs
    const expected = { cluster: this.#cluster, nodeId }
    const { socket, serials } = await raceAddresses(
      clock,
      addresses,
      HEAD_START_MS,
      (address, until) => connectToGateway(address, expected, GATEWAY_SERVER_NAME, trust, until),
      (late) => late.socket.destroy(),
      AbortSignal.any([signal, AbortSignal.timeout(DIAL_MS_MAX)]),
    )
    this.#dialled.set(socket, serials)
    socket.once('close', () => this.#dialled.delete(socket))
    const endsMs = socket.getPeerX509Certificate()?.validToDate.getTime() ?? 0
    const headers = { host: GATEWAY_SERVER_NAME, [TOKEN_HEADER]: token }
    this.#serve(await upgradeToTunnels(socket, headers, signal), nodeId, () => clock.wallMs() < endsMs)
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    for (const connection of this.#connections) connection.destroy()
  }

  readonly #onUpgrade: UpgradeHandler = (request, socket) => {
    const { transport } = this.#needs
    const facts = transport.facts(request)
    const { gateway } = facts
    if (gateway === undefined) {
      socket.end('HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n')
      return
    }
    acceptTunnels(socket, () => this.#serve(socket, gateway, () => facts.gateway !== undefined))
  }

  /** @param isTrusted whether the gateway's certificate is still valid; revoking it also closes the connection */
  #serve(socket: Duplex, gateway: NodeId, isTrusted: () => boolean): void {
    this.#connections.add(socket)
    socket.once('close', () => this.#connections.delete(socket))
    const session = serveTunnels(socket, this.#needs.clock)
    const { log } = this.#needs
    session.on('error', (error) => log.debug('Gateway connection failed', { reason: messageOf(error) }))
    session.on('stream', (stream, headers) => {
      if (!acceptStream(stream)) return
      if (!isTrusted()) socket.destroy()
      else if (headers[':path'] === DRAINING_PATH) this.#reportDraining(stream)
      else if (SILENCE_HEADER in headers) this.#onSilence(stream, headers).catch(() => stream.close())
      else void this.#onTunnel(stream, headers, gateway)
    })
  }

  #reportDraining(stream: ServerHttp2Stream): void {
    stream.respond({ ':status': 200 })
    const unsubscribe = this.#needs.open.onDraining((instance) => stream.write(`${instance}\n`))
    stream.once('close', unsubscribe)
  }

  /** @throws if the report is malformed, or the gateway has closed the stream */
  async #onSilence(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): Promise<void> {
    const { target, instance, ...report } = SILENCE_REPORT.parse(JSON.parse(String(headers[SILENCE_HEADER])))
    const { service, port } = parseTarget(target)
    stream.resume()
    if (!instance.startsWith(`${service}#`) || !this.#isPermitted(target, String(headers[PERMIT_HEADER] ?? ''))) {
      stream.respond({ ':status': 403 }, { endStream: true })
      return
    }

    // An app may wait for a service that has been paused on purpose.
    const { services } = this.#needs
    if (!services.isBlocked(service)) await services.reportSilence(instance, report, port)
    stream.respond({ ':status': 200, [SILENCE_HEADER]: this.#silenceOf(service, instance) }, { endStream: true })
  }

  #silenceOf(service: string, instance: string): SilenceReply {
    const running = this.#running(service)
    const avoided = running.filter(({ isSilent, health }) => isSilent || health !== 'healthy')
    if (!avoided.some(({ id }) => id === instance)) return 'responsive'
    return avoided.length < running.length ? 'silent' : 'all-silent'
  }

  #running(service: string): InstanceFacts[] {
    const state = this.#needs.services.stateOf(service)
    return state?.instances.filter((instance) => instance.state === 'running') ?? []
  }

  /** Handles a gateway's request to open a tunnel. Never rejects. */
  async #onTunnel(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, gateway: NodeId): Promise<void> {
    const target = String(headers[SERVICE_HEADER] ?? '')
    const { service, port } = parseTarget(target)
    if (!this.#isPermitted(target, String(headers[PERMIT_HEADER] ?? ''))) {
      stream.respond({ ':status': 403 }, { endStream: true })
      return
    }
    if (service === DASHBOARD) {
      stream.respond({ ':status': 200, [INSTANCE_HEADER]: service })
      this.#needs.transport.serve(stream)
      return
    }
    if (this.#needs.services.isBlocked(service)) {
      stream.respond({ ':status': 503, [PAUSED_HEADER]: '1' }, { endStream: true })
      return
    }
    const client = headers[CLIENT_TAG_HEADER]?.toString()
    const { id: instance, generation } = this.#pick(target, client, headers[PINNED_HEADER]?.toString()) ?? {}
    if (instance === undefined) {
      stream.respond({ ':status': 503 }, { endStream: true })
      return
    }
    const { open, services } = this.#needs
    open.opened(instance)
    const servedPaths = port === undefined ? services.servedPathsOf(instance) : []
    const accepted = {
      ':status': 200,
      [INSTANCE_HEADER]: instance,
      ...(generation !== undefined && { [GENERATION_HEADER]: generation }),
      ...(client !== undefined && { [CLIENT_TAG_HEADER]: client }),
      ...(servedPaths.length > 0 && { [SERVED_PATHS_HEADER]: servedPaths.join(' ') }),
    }
    if (isServedPath(servedPaths, headers[PATH_HEADER]?.toString()))
      return this.#relay(stream, instance, accepted, services.openFiles(instance, stream))

    const isDirect = gateway === this.#self && DIRECT_HEADER in headers
    const directPort = isDirect ? services.webPortOf(instance, port) : undefined
    if (directPort !== undefined) {
      stream.resume().once('close', () => open.closed(instance))
      if (!stream.closed) stream.respond({ ...accepted, [PORT_HEADER]: directPort, [DIRECT_HEADER]: '1' })
      return
    }
    return this.#relay(stream, instance, accepted, services.openWeb(instance, stream, port))
  }

  /** Accepts a tunnel once its connection is open, and closes each with the other. Never rejects. */
  async #relay(
    stream: ServerHttp2Stream,
    instance: string,
    accepted: OutgoingHttpHeaders,
    opening: Promise<Duplex>,
  ): Promise<void> {
    const { open } = this.#needs
    const connection = await opening.catch(() => undefined)
    if (!connection) {
      open.closed(instance)
      if (!stream.closed) stream.respond({ ':status': 503 }, { endStream: true })
      return
    }
    connection.on('error', () => {})
    connection.once('close', () => {
      open.closed(instance)
      stream.close()
    })
    stream.once('close', () => connection.destroy())
    if (stream.closed) {
      connection.destroy()
      return
    }
    const { remotePort } = connection as Partial<Socket>
    stream.respond({ ...accepted, ...(remotePort && { [PORT_HEADER]: remotePort }) })
    stream.pipe(connection)
  }

  #isPermitted(service: string, permit: string): boolean {
    const key = `${service} ${permit}`
    if (this.#permits.has(key)) return true
    if (!isPermitted(this.#needs.verifier, this.#cluster, service, permit)) return false
    if (this.#permits.size >= PERMITS_MAX) this.#permits.clear()
    this.#permits.add(key)
    return true
  }

  /**
   * Picks a running instance, preferring healthy ones that respond. A client with a sticky session gets its own instance. Any other client gets the
   * instance with the fewest tunnels.
   */
  #pick(target: string, client: string | undefined, pinned: string | undefined): InstanceFacts | undefined {
    const { service, port } = parseTarget(target)
    const all = this.#running(service)
    const running = all.filter(({ isWeb, ports = {} }) => (port === undefined ? isWeb : Object.hasOwn(ports, port)))
    if (all.length > 0 && running.length === 0) this.#warnNoHttp(target)
    const ordered = client === undefined ? running : stickyOrder(running, ({ id }) => id, client, pinned)
    const rank = ({ id, health, isSilent }: InstanceFacts): number =>
      (client === undefined ? this.#needs.open.count(id) : 0) + (health === 'healthy' && !isSilent ? 0 : 1_000_000)
    return ordered.toSorted((a, b) => rank(a) - rank(b))[0]
  }

  /** Logs a warning, once per service, if a service cannot serve HTTP. Unlike a service that is still starting, it will never become available. */
  #warnNoHttp(target: string): void {
    if (this.#warnedNoHttp.has(target)) return
    this.#warnedNoHttp.add(target)
    const { service, port } = parseTarget(target)
    const problem =
      port === undefined
        ? 'does not serve HTTP: give it fetch, files or a port (docs/guides/web-apps.md)'
        : `has no port named ${port}: add it to "ports" in its manifest, or change the host's --port`
    this.#needs.log.warning(`Host routes to ${service}, which ${problem}`)
  }
}

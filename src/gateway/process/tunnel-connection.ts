import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2'
import { createInterface } from 'node:readline'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { messageOf, TransportError } from '../../base/errors.ts'
import type { NodeId } from '../../base/identity.ts'
import type { Clock } from '../../base/time.ts'
import { connectToPeer, raceAddresses, SessionProbe, TimedPings } from '../../transport/index.ts'
import type { GatewaySettings, ServiceNode } from '../contract/gateway-settings.ts'
import {
  CLIENT_TAG_HEADER,
  DRAINING_PATH,
  FORWARD_PROTOCOL,
  INSTANCE_HEADER,
  NODE_HEADER,
  PERMIT_HEADER,
  PINNED_HEADER,
  PORT_HEADER,
  SERVICE_HEADER,
  TUNNEL_PATH,
} from '../tunnel/tunnel-protocol.ts'
import { watchLinkRate } from '../tunnel/slow-link-window.ts'
import { parseTarget } from '../tunnel/tunnel-target.ts'
import { connectTunnels, upgradeToTunnels } from '../tunnel/upgrade-to-tunnels.ts'
import type { Affinity } from './affinity.ts'
import { LivenessCheck } from './liveness-check.ts'
import { TunnelWindows, WIDE_WINDOW_BYTES } from './tunnel-windows.ts'

const DIAL_MS_MAX = 5_000
/** Head start of dialling over dial-back, and of dial-back over forwarding. */
const NEXT_ROUTE_DELAY_MS = 1_000
/** How often a forwarded connection is checked for a direct alternative. */
const DIRECT_RETRY_MS = 60_000
const NEVER = new AbortController().signal
/** Delay before the node's next address is tried in parallel. */
const HEAD_START_MS = 250
const CHECK_MS = 1_000
/**
 * Keepalive thresholds, measured in `CHECK_MS` intervals. They detect a hung or disconnected machine soon enough to retry the request on
 * another node.
 */
const KEEPALIVE = { idleChecks: 1, responseChecks: 3 }

/** Asks a node to dial this gateway. */
export type DialBack = (nodeId: NodeId, addresses: readonly string[], signal: AbortSignal) => Promise<Duplex>

interface OpenTunnel {
  stream: ClientHttp2Stream
  instance: string
  port: string | undefined
  /**
   * Whether the node took the client's sticky session into account when it chose the instance. Nodes that run older releases ignore sticky
   * sessions.
   */
  isSticky: boolean
  pulse: LivenessCheck
}

interface DialResult {
  session: ClientHttp2Session
  /** Whether the connection runs through the gateway's own node. */
  isForwarded: boolean
}

interface OpenConnection {
  session: ClientHttp2Session
  pulse: LivenessCheck
  windows: TunnelWindows
}

/** The connection to one node, dialled on first use. Each of its streams is a tunnel to a service. */
export class TunnelConnection {
  readonly #clock: Clock
  readonly #node: ServiceNode
  readonly #onDraining: (instance: string) => void
  #connection: Promise<OpenConnection> | undefined

  readonly #dialBack: DialBack

  /** @param onDraining called with the ID of an instance that is about to stop */
  constructor(clock: Clock, node: ServiceNode, callBack: DialBack, onDraining: (instance: string) => void) {
    this.#dialBack = callBack
    this.#clock = clock
    this.#node = node
    this.#onDraining = onDraining
  }

  /**
   * Opens a tunnel to an instance of the service.
   * @returns the tunnel, with a liveness check for the node
   * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, in which case nothing was sent to any instance
   */
  async open(service: string, settings: GatewaySettings, affinity?: Affinity): Promise<OpenTunnel> {
    const { session, pulse, windows } = await this.#connected(settings)
    const tunnel = session.request({
      ':method': 'POST',
      ':path': TUNNEL_PATH,
      [SERVICE_HEADER]: service,
      [PERMIT_HEADER]: settings.plan.permits[service] ?? '',
      ...(affinity && { [CLIENT_TAG_HEADER]: affinity.client, [PINNED_HEADER]: affinity.instance }),
    })
    windows.add(tunnel)
    return new Promise((resolve, reject) => {
      let isOpen = false
      const fail = (reason: unknown): void => {
        if (!isOpen) reject(noTunnel(this.#node, reason))
      }
      // This listener stays attached. Once the tunnel is open, the caller detects failures through the 'close' event.
      tunnel.on('error', fail)
      tunnel.once('close', () => fail('the connection closed'))
      tunnel.once('response', (headers) => {
        const { ':status': status, [INSTANCE_HEADER]: instance, [PORT_HEADER]: port } = headers
        const isSticky = CLIENT_TAG_HEADER in headers
        isOpen = status === 200
        if (isOpen) resolve({ stream: tunnel, instance: String(instance), port: port?.toString(), isSticky, pulse })
        else {
          const hint =
            parseTarget(service).port === undefined
              ? ''
              : '; a named port must be declared in the manifest and requires an upgraded node'
          fail(`no instance of ${service} is accepting requests (${status})${hint}`)
          tunnel.close()
        }
      })
    })
  }

  /** Closes the connection once its last tunnel has closed. */
  close(): void {
    this.#connection?.then(({ session }) => session.close()).catch(() => {})
    this.#connection = undefined
  }

  #connected(settings: GatewaySettings): Promise<OpenConnection> {
    return this.#connection ?? this.#use(this.#dial(settings, true), settings)
  }

  #use(dialling: Promise<DialResult>, settings: GatewaySettings): Promise<OpenConnection> {
    const connection = dialling.then(({ session }) => {
      const windows = new TunnelWindows(session)
      watchLinkRate(session, this.#clock, (limitBytes) => windows.limit(limitBytes))
      return { session, pulse: new LivenessCheck(session), windows }
    })
    this.#connection = connection
    const forget = (): void => {
      if (this.#connection === connection) this.#connection = undefined
    }
    dialling.then(({ session, isForwarded }) => {
      session.once('close', forget)
      session.once('goaway', forget)
      this.#watch(session)
      const draining = this.#watchDraining(session)
      if (!isForwarded) return
      const isCurrent = (): boolean => this.#connection === connection
      const tryDirect = async (): Promise<void> => {
        const direct = isCurrent() ? await this.#dial(settings, false).catch(() => undefined) : undefined
        if (!direct || !isCurrent()) return direct?.session.close()
        void this.#use(Promise.resolve(direct), settings)
        // Open tunnels finish on the old connection.
        draining.close()
        session.close()
      }
      const retry = this.#clock.every(DIRECT_RETRY_MS, () => void tryDirect())
      session.once('close', () => retry.cancel())
    }, forget)
    return connection
  }

  /** Destroys the connection and all its tunnels if the node stops responding. */
  #watch(session: ClientHttp2Session): void {
    const pings = new TimedPings(session, this.#clock)
    const probe = new SessionProbe(pings, KEEPALIVE)
    const timer = this.#clock.every(CHECK_MS, () => {
      if (!probe.check(false, Math.floor(pings.graceMs / CHECK_MS)))
        session.destroy(noTunnel(this.#node, 'the node stopped responding'))
    })
    session.once('close', () => timer.cancel())
  }

  #watchDraining(session: ClientHttp2Session): ClientHttp2Stream {
    const stream = session.request({ ':method': 'GET', ':path': DRAINING_PATH })
    stream.on('error', () => {})
    const lines = createInterface({ input: stream })
    // readline re-emits the stream's errors, and an unhandled error would crash the process.
    lines.on('error', () => {})
    lines.on('line', this.#onDraining)
    return stream
  }

  /**
   * Dials the node. A node that does not respond may be behind NAT, so the gateway also asks it to dial back, and finally goes through its own
   * node. Whichever connection is established first is used.
   */
  async #dial(settings: GatewaySettings, mayForward: boolean): Promise<DialResult> {
    const { nodeId } = this.#node
    const { addresses = [], ownNodeAddress, plan } = settings
    const routes = new Map<string, (signal: AbortSignal) => Promise<Duplex>>([
      ['', (signal) => this.#dialAddresses(settings, signal)],
      ['dial-back failed: ', (signal) => this.#dialBack(nodeId, addresses, signal)],
    ])
    const forward = (signal: AbortSignal): Promise<Duplex> => this.#dialThrough(ownNodeAddress ?? '', settings, signal)
    if (mayForward && ownNodeAddress && nodeId !== plan.gateway.nodeId) routes.set('relaying failed: ', forward)
    try {
      return await raceAddresses<DialResult, typeof forward>(
        this.#clock,
        [...routes.values()],
        NEXT_ROUTE_DELAY_MS,
        async (route, signal) => ({
          session: connectTunnels(await route(signal), WIDE_WINDOW_BYTES),
          isForwarded: route === forward,
        }),
        (late) => late.session.close(),
        NEVER,
      )
    } catch (error) {
      const { errors } = error as AggregateError
      throw noTunnel(this.#node, [...routes.keys()].map((label, at) => label + messageOf(errors[at])).join('; '))
    }
  }

  async #dialAddresses(settings: GatewaySettings, ended: AbortSignal): Promise<Duplex> {
    try {
      return await raceAddresses(
        this.#clock,
        this.#node.addresses,
        HEAD_START_MS,
        async (address, signal) => {
          const inTime = AbortSignal.any([signal, AbortSignal.timeout(DIAL_MS_MAX)])
          return upgradeToTunnels(
            await connectTo(this.#node.nodeId, address, settings, inTime),
            { host: address },
            inTime,
          )
        },
        (late) => late.destroy(),
        ended,
      )
    } catch (error) {
      throw error instanceof AggregateError ? new Error(error.errors.map(messageOf).join('; ')) : error
    }
  }

  async #dialThrough(address: string, settings: GatewaySettings, signal: AbortSignal): Promise<Duplex> {
    const { nodeId } = this.#node
    const inTime = AbortSignal.any([signal, AbortSignal.timeout(2 * DIAL_MS_MAX)])
    const own = await connectTo(settings.plan.gateway.nodeId, address, settings, inTime)
    const stream = await upgradeToTunnels(
      own,
      { host: address, [NODE_HEADER]: nodeId },
      inTime,
      FORWARD_PROTOCOL,
    ).catch(() => {
      throw new Error(
        `no path to the node was found. To see why, run: p2p ping ${nodeId} --from ${settings.plan.gateway.nodeId}`,
      )
    })
    try {
      return await upgradeToTunnels(
        await connectTo(nodeId, nodeId, settings, inTime, stream),
        { host: address },
        inTime,
      )
    } catch (error) {
      stream.destroy()
      throw error
    }
  }
}

async function connectTo(
  nodeId: NodeId,
  address: string,
  { cluster, plan: { identity } }: GatewaySettings,
  signal: AbortSignal,
  stream?: Duplex,
): Promise<TLSSocket> {
  // No revocation check is needed here: the gateway's node has already removed revoked nodes from the settings.
  const trust = { credentials: { current: () => identity }, revocations: { isRevoked: () => false } }
  const expected = { cluster, nodeId, self: undefined }
  return (await connectToPeer(address, expected, trust, signal, ['http/1.1'], stream)).socket
}

function noTunnel({ nodeId }: ServiceNode, reason: unknown): TransportError {
  return new TransportError('P2P_TRANSPORT_UNREACHABLE', `Cannot open a tunnel to ${nodeId}: ${messageOf(reason)}`, {
    nodeId,
  })
}

import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import { connectToPeer, raceAddresses } from '../../transport/index.ts'
import type { GatewaySettings, ServiceNode } from '../contract/gateway-settings.ts'
import type { Dialled } from '../tunnel/tunnel-pool.ts'
import { FORWARD_PROTOCOL, NODE_HEADER } from '../tunnel/tunnel-protocol.ts'
import { upgradeToTunnels } from '../tunnel/upgrade-to-tunnels.ts'

const DIAL_MS_MAX = 5_000
/** Head start of dialling over dial-back, and of dial-back over forwarding. */
const NEXT_ROUTE_DELAY_MS = 1_000
const NEVER = new AbortController().signal
/** Delay before the node's next address is tried in parallel. */
const HEAD_START_MS = 250

/** Asks a node to dial this gateway. */
export type DialBack = (nodeId: NodeId, addresses: readonly string[], signal: AbortSignal) => Promise<Duplex>

/**
 * Dials the node. A node that does not respond may be behind NAT, so the gateway also asks it to dial back, and finally goes through its own
 * node. Whichever connection is established first is used.
 * @throws {Error} with the reason for each route
 */
export async function dialNode(
  { clock, dialBack }: { clock: Clock; dialBack: DialBack },
  node: ServiceNode,
  settings: GatewaySettings,
  mayForward: boolean,
): Promise<Dialled> {
  const { nodeId } = node
  const { addresses = [], ownNodeAddress, plan } = settings
  const routes = new Map<string, (signal: AbortSignal) => Promise<Duplex>>([
    ['', (signal) => dialAddresses(clock, node, settings, signal)],
    ['dial-back failed: ', (signal) => dialBack(nodeId, addresses, signal)],
  ])
  const forward = (signal: AbortSignal): Promise<Duplex> => dialThrough(nodeId, ownNodeAddress ?? '', settings, signal)
  if (mayForward && ownNodeAddress && nodeId !== plan.gateway.nodeId) routes.set('relaying failed: ', forward)
  try {
    return await raceAddresses<Dialled, typeof forward>(
      clock,
      [...routes.values()],
      NEXT_ROUTE_DELAY_MS,
      async (route, signal) => ({ socket: await route(signal), detours: route === forward ? 1 : 0 }),
      (late) => late.socket.destroy(),
      NEVER,
    )
  } catch (error) {
    const { errors } = error as AggregateError
    throw new Error([...routes.keys()].map((label, at) => label + messageOf(errors[at])).join('; '), { cause: error })
  }
}

async function dialAddresses(
  clock: Clock,
  node: ServiceNode,
  settings: GatewaySettings,
  ended: AbortSignal,
): Promise<Duplex> {
  try {
    return await raceAddresses(
      clock,
      node.addresses,
      HEAD_START_MS,
      async (address, signal) => {
        const inTime = AbortSignal.any([signal, AbortSignal.timeout(DIAL_MS_MAX)])
        return upgradeToTunnels(await connectTo(node.nodeId, address, settings, inTime), { host: address }, inTime)
      },
      (late) => late.destroy(),
      ended,
    )
  } catch (error) {
    throw error instanceof AggregateError ? new Error(error.errors.map(messageOf).join('; ')) : error
  }
}

async function dialThrough(
  nodeId: NodeId,
  address: string,
  settings: GatewaySettings,
  signal: AbortSignal,
): Promise<Duplex> {
  const inTime = AbortSignal.any([signal, AbortSignal.timeout(2 * DIAL_MS_MAX)])
  const own = await connectTo(settings.plan.gateway.nodeId, address, settings, inTime)
  const stream = await upgradeToTunnels(own, { host: address, [NODE_HEADER]: nodeId }, inTime, FORWARD_PROTOCOL).catch(
    () => {
      throw new Error(
        `no path to the node was found. To see why, run: p2p ping ${nodeId} --from ${settings.plan.gateway.nodeId}`,
      )
    },
  )
  try {
    return await upgradeToTunnels(await connectTo(nodeId, nodeId, settings, inTime, stream), { host: address }, inTime)
  } catch (error) {
    stream.destroy()
    throw error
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

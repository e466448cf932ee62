import { z } from 'zod'
import { messageOf, NetworkError, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { PeerChannel, PeerTarget } from '../../base/cluster/peer.ts'
import { PING_COUNT_MAX, PING_RESULT, type PingResult } from '../../network/contract/ping.ts'
import { roundTo } from '../../base/text/rounded.ts'
import { abortAfter, type Clock } from '../../base/time.ts'
import type { Gossip } from '../../network/index.ts'
import { method } from '../../service/index.ts'
import { type ChannelRegistry, parseHostPort, respondsToSmallRequest } from '../../transport/index.ts'

export interface PingNeeds {
  clock: Clock
  gossip: Pick<Gossip, 'self' | 'targetOf'>
  peers: Pick<ChannelRegistry, 'open' | 'move' | 'ping' | 'paths'>
}

const REPLY_MS_MAX = 2_000
const DIAL_MS_MAX = 4_000
const ADDRESSES_MAX = 8

/** Defines the `ping_node` method. */
export function pingMethod(needs: PingNeeds) {
  return method({
    description: 'Measures the path from this node to another node, and tests each address of that node',
    public: true,
    requiredRole: 'viewer',
    timeoutMs: 60_000,
    params: z.strictObject({ node: z.string().max(128), count: z.int().min(1).max(PING_COUNT_MAX).default(3) }),
    result: PING_RESULT,
    async handler({ node, count }, { signal }): Promise<PingResult> {
      const from = needs.gossip.self().record.nodeId
      if (node === from) {
        const message = `Node ${from} cannot ping itself. Choose another source: p2p ping ${node} --from NODE`
        throw new RpcError('P2P_RPC_INVALID_PARAMS', message)
      }
      const target = needs.gossip.targetOf(node)
      if (!target) {
        throw new NetworkError('P2P_NETWORK_NODE_UNKNOWN', `Node ${node} is unknown to ${from}. List nodes: p2p nodes`)
      }
      const testing = target.addresses
        .slice(0, ADDRESSES_MAX)
        .map((address) => testAddress(needs, node, address, signal))
      const addresses = await Promise.all(testing)
      const canDial = addresses.some(({ error }) => error === undefined)
      return { from, node_id: node, ...(await pingChannel(needs, target, { count, canDial }, signal)), addresses }
    },
  })
}

async function pingChannel(
  { clock, peers }: PingNeeds,
  target: PeerTarget,
  { count, canDial }: { count: number; canDial: boolean },
  signal: AbortSignal,
): Promise<Omit<PingResult, 'from' | 'node_id' | 'addresses'>> {
  let channel: PeerChannel
  try {
    const open = await peers.open(target, signal)
    const canMove = canDial && open.relay !== undefined
    channel = canMove ? await peers.move(open, target.addresses, signal).catch(() => open) : open
  } catch (error) {
    return { path: 'unreachable', error: messageOf(error), round_trips_ms: [] }
  }
  const times: (number | null)[] = []
  while (times.length < count && !signal.aborted) {
    const startedMs = clock.nowMs()
    times.push((await peers.ping(channel, REPLY_MS_MAX)) ? roundTo(clock.nowMs() - startedMs) : null)
  }
  if (channel.relay !== undefined) return { path: 'relayed', relay: channel.relay, round_trips_ms: times }
  return {
    path: canDial || channel.dialled ? 'direct' : 'inbound',
    address: addressOf(channel, target.addresses),
    round_trips_ms: times,
  }
}

/** Returns the node's address on a direct channel. If the node opened the channel, the socket's remote port is only a temporary source port. */
export function addressOf(
  { dialled, remoteAddress }: Pick<PeerChannel, 'dialled' | 'remoteAddress'>,
  addresses: readonly string[],
): string {
  const host = parseHostPort(remoteAddress)?.host
  if (dialled || host === undefined) return remoteAddress
  return addresses.find((address) => parseHostPort(address)?.host === host) ?? host
}

/** Uses new connections, because a lost large packet would stall every call on the channel. Never rejects. */
async function testAddress(
  { clock, peers }: PingNeeds,
  nodeId: NodeId,
  address: string,
  signal: AbortSignal,
): Promise<PingResult['addresses'][number]> {
  const timeout = new Error('the connection timed out')
  const inTime = <T>(task: (signal: AbortSignal) => Promise<T>): Promise<T> =>
    abortAfter(clock, DIAL_MS_MAX, { signal, late: () => timeout }, task)
  const small = inTime((ended) => respondsToSmallRequest(address, ended))
  try {
    const { socket } = await inTime((ended) => peers.paths.direct({ nodeId, addresses: [address] }, ['h2'], ended))
    socket.destroy()
    return { address }
  } catch (error) {
    if (error !== timeout || !(await small)) return { address, error: messageOf(error) }
    return { address, error: 'small packets arrive, but the TLS handshake timed out', loses_large_packets: true }
  }
}

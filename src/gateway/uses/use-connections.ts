import { type ClientHttp2Stream, constants } from 'node:http2'
import type { RevocationList } from '../../base/secrets/credentials.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { PeerChannel, PeerTarget } from '../../base/cluster/peer.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import type { ChannelRegistry } from '../../transport/index.ts'
import { type Dialled, TunnelPool } from '../tunnel/tunnel-pool.ts'
import { SERVICE_HEADER } from '../tunnel/tunnel-protocol.ts'
import { upgradeToTunnels } from '../tunnel/upgrade-to-tunnels.ts'
import { USE_STATUS, USES_PROTOCOL } from './use-protocol.ts'

/** Time limit for dialling a node, and separately for opening a tunnel to it. The next node is tried afterwards. */
const STEP_MS_MAX = 5_000
const PROTOCOLS = ['http/1.1']
const DETOURS = { direct: 0, insideChannel: 1, relayed: 2 }

export interface UseConnectionsNeeds {
  clock: Clock
  revocations: RevocationList
  peers: Pick<ChannelRegistry, 'connect' | 'paths' | 'get' | 'onOpen'>
  targetOf: (nodeId: NodeId) => PeerTarget
}

interface VerifiedPath extends Dialled {
  serial: string
  notAfterMs: number
}

/** Opens the tunnels of `uses` to other nodes. */
export class UseConnections {
  readonly #needs: UseConnectionsNeeds
  readonly #pool: TunnelPool<VerifiedPath>
  readonly #stopping = new AbortController()
  #unsubscribe: (() => void)[] = []

  constructor(needs: UseConnectionsNeeds) {
    this.#needs = needs
    this.#pool = new TunnelPool({ clock: needs.clock, dial: (nodeId, detoursMax) => this.#dial(nodeId, detoursMax) })
  }

  start(): void {
    const { revocations, peers } = this.#needs
    this.#unsubscribe = [
      revocations.onChange(() =>
        this.#pool.cut('its certificate was revoked', ({ path }) => revocations.isRevoked(path.serial)),
      ),
      peers.onOpen((channel) => isDirect(channel) && void this.#pool.shortenPath(channel.peer.nodeId)),
    ]
  }

  stop(): void {
    for (const unsubscribe of this.#unsubscribe) unsubscribe()
    this.#stopping.abort(new Error('this node is stopping'))
    this.#pool.cut('this node is stopping')
  }

  isSilent(nodeId: NodeId): boolean {
    return this.#pool.isSilent(nodeId)
  }

  /**
   * @param method `HEAD` only checks that a tunnel could be opened
   * @throws {Error} with the reason as a clause; no data has reached an instance
   */
  async open(nodeId: NodeId, target: string, method: 'POST' | 'HEAD'): Promise<ClientHttp2Stream> {
    const { connection, path } = await this.#pool.connect(nodeId)
    if (this.#needs.clock.wallMs() > path.notAfterMs) {
      connection.retire()
      throw new Error('its certificate has expired')
    }
    const request = { ':method': method, [SERVICE_HEADER]: target }
    const { stream, status } = await this.#step((signal) => connection.open(request, signal))
    if (status === USE_STATUS.open) return stream
    stream.resume().close(constants.NGHTTP2_CANCEL)
    if (status === USE_STATUS.expired) connection.retire()
    throw new Error(REFUSALS[status] ?? `it responded with status ${status}`)
  }

  async #dial(nodeId: NodeId, detoursMax: number): Promise<VerifiedPath> {
    const { peers, targetOf } = this.#needs
    const target = targetOf(nodeId)
    const dialWith = (connect: ChannelRegistry['connect']): Promise<VerifiedPath> =>
      this.#step(async (signal) => {
        const { socket, serial, notAfterMs, via } = await connect(target, PROTOCOLS, signal)
        const carried = via?.peer.nodeId === nodeId ? DETOURS.insideChannel : DETOURS.relayed
        const upgraded = await upgradeToTunnels(socket, { host: nodeId }, signal, USES_PROTOCOL)
        return { socket: upgraded, detours: via ? carried : DETOURS.direct, serial, notAfterMs }
      })
    const anyPath = (): Promise<VerifiedPath> => dialWith((...args) => peers.connect(...args))
    if (detoursMax >= DETOURS.relayed) return anyPath()
    // A relay could win a race against a direct path that works.
    return dialWith((...args) => peers.paths.direct(...args)).catch((error: unknown) => {
      if (detoursMax >= DETOURS.insideChannel && isDirect(peers.get(nodeId))) return anyPath()
      throw error
    })
  }

  #step<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const late = (): Error => new Error(`it did not respond within ${STEP_MS_MAX / 1_000} s`)
    return withDeadline(this.#needs.clock, STEP_MS_MAX, { signal: this.#stopping.signal, late }, work)
  }
}

function isDirect(channel: PeerChannel | undefined): boolean {
  return channel !== undefined && channel.relay === undefined
}

const REFUSALS: Readonly<Record<number, string>> = {
  [USE_STATUS.expired]: 'it no longer accepts the certificate of this node',
  [USE_STATUS.forbidden]: 'its plan does not permit this use',
  [USE_STATUS.unavailable]: 'no instance accepts connections on that port',
}

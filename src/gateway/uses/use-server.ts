import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import { leaderOf } from '../../base/cluster/leader.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { acceptStream } from '../../base/net/accept-stream.ts'
import type { Clock } from '../../base/time.ts'
import { parseUse, type ReplicaRoutes, type UsePermit } from '../../base/services/uses.ts'
import { closeGracefully } from '../../platform/os/index.ts'
import { spliceTcp } from '../../runtime/index.ts'
import type { Transport, UpgradeHandler } from '../../transport/index.ts'
import { SERVICE_HEADER } from '../tunnel/tunnel-protocol.ts'
import { acceptTunnels, serveTunnels } from '../tunnel/upgrade-to-tunnels.ts'
import type { LocalTargets } from './local-target.ts'
import type { UseConnectionsNeeds } from './use-connections.ts'
import { USE_STATUS, USES_PROTOCOL } from './use-protocol.ts'
import type { RevocableConnections } from './revocable-connections.ts'

/** Commits wait behind a standby's log, to which each physical backup of PostgreSQL adds up to two whole segments. */
const STANDBY_READ_AHEAD_BYTES = 2 * 1024 * 1024
const REJOIN_GRACE_MS_MAX = 15_000

export interface UseServerNeeds extends Pick<UseConnectionsNeeds, 'peers' | 'targetOf'> {
  clock: Clock
  transport: Pick<Transport, 'onUpgrade' | 'facts'>
  membership: Pick<Membership, 'get' | 'members' | 'onChange'>
  local: LocalTargets
  /** Also reaches a primary that is not open to apps yet. */
  localCopies: LocalTargets
  revocable: RevocableConnections
  routesOf?: (service: string) => ReplicaRoutes | undefined
  permit(target: string): UsePermit | undefined
}

/** Accepts tunnels from other nodes to this node's instances. This node's plan lists the ports that each node may reach. */
export class UseServer {
  readonly #needs: UseServerNeeds
  readonly #sessions = new Set<ServerHttp2Session>()
  #cutOffAtMs: number | undefined
  #graceEndMs = 0
  #unsubscribe: (() => void) | undefined

  constructor(needs: UseServerNeeds) {
    this.#needs = needs
  }

  start(): void {
    this.#needs.transport.onUpgrade(this.#onUpgrade, USES_PROTOCOL)
    this.#unsubscribe = this.#needs.membership.onChange(({ member }) => {
      if (member.record.role === 'coordinator') this.#trackOutage()
    })
  }

  stop(): void {
    this.#unsubscribe?.()
    for (const session of this.#sessions) session.destroy(new Error('the node is stopping'))
  }

  readonly #onUpgrade: UpgradeHandler = (request, socket) => {
    const facts = this.#needs.transport.facts(request)
    socket.on('error', () => {})
    if (!facts.identity) {
      socket.end('HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n')
      return
    }
    const { nodeId } = facts.identity
    // The client cannot close its connections through a dead relay, and they may hold database locks.
    this.#needs.peers.paths.watchRelay(socket, facts.via, this.#needs.targetOf(nodeId))

    const take = (): void => {
      const session = serveTunnels(socket, this.#needs.clock, () => this.#isDead(nodeId))
      this.#sessions.add(session)
      session.once('close', () => this.#sessions.delete(session))
      session.on('stream', (stream, headers) => {
        if (acceptStream(stream)) void this.#onTunnel(stream, headers, facts.identity)
      })
    }
    acceptTunnels(socket, take, USES_PROTOCOL)
  }

  /** A dead client's connections hold database locks. A node that is itself cut off sees all clients as dead, and keeps waiting for them. */
  #isDead(nodeId: NodeId): boolean {
    const { clock, membership } = this.#needs
    return !isOnline(membership.get(nodeId)) && !this.#isCutOff() && clock.nowMs() >= this.#graceEndMs
  }

  #isCutOff(): boolean {
    const coordinators = this.#needs.membership.members().filter(({ record }) => record.role === 'coordinator')
    const alive = coordinators.filter(({ status }) => status === 'alive')
    return leaderOf({ members: () => alive }) === undefined && 2 * alive.length <= coordinators.length
  }

  /** A node that rejoins may hear from a coordinator before it hears from its clients, so they get a grace period as long as the outage. */
  #trackOutage(): void {
    const nowMs = this.#needs.clock.nowMs()
    if (this.#isCutOff()) this.#cutOffAtMs ??= nowMs
    else if (this.#cutOffAtMs !== undefined) {
      const graceMs = Math.min(nowMs - this.#cutOffAtMs, REJOIN_GRACE_MS_MAX)
      this.#graceEndMs = Math.max(this.#graceEndMs, nowMs + graceMs)
      this.#cutOffAtMs = undefined
    }
  }

  /** Never rejects. @param from undefined if the caller's certificate has expired since the handshake */
  async #onTunnel(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    from: NodeIdentity | undefined,
  ): Promise<void> {
    const finish = (status: number): void => {
      if (!stream.closed && !stream.destroyed) stream.respond({ ':status': status }, { endStream: true })
    }
    const target = String(headers[SERVICE_HEADER] ?? '')
    if (from === undefined) return finish(USE_STATUS.expired)
    const [, , ticket] = target.split(':')
    // A coordinator writes the permits, so it needs none. It connects for `p2p forward`.
    if (ticket === undefined && from.role !== 'coordinator' && !this.#needs.permit(target)?.from.includes(from.nodeId))
      return finish(USE_STATUS.forbidden)
    const socket = await (ticket === undefined
      ? this.#needs.local.connect(target)
      : this.#connectStandby(target, from.nodeId, Number(ticket)))
    if (!socket) return finish(USE_STATUS.unavailable)
    if (stream.closed || stream.destroyed || headers[':method'] === 'HEAD') {
      closeGracefully(socket)
      return finish(USE_STATUS.open)
    }
    stream.respond({ ':status': USE_STATUS.open })
    spliceTcp(stream, socket, ticket === undefined ? 0 : STANDBY_READ_AHEAD_BYTES)
  }

  async #connectStandby(target: string, nodeId: NodeId, ticket: number): Promise<Socket | undefined> {
    const { localCopies, revocable, routesOf } = this.#needs
    const routes = (): ReplicaRoutes | undefined => routesOf?.(parseUse(target).service)
    const socket = routes()?.admitsStandby(nodeId, ticket) ? await localCopies.connect(target) : undefined
    return socket && revocable.add(socket, () => routes()?.hasTicket(nodeId, ticket) === true) ? socket : undefined
  }
}

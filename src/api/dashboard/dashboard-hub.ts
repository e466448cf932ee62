import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { principalLabel } from '../../base/cluster/identity.ts'
import { Rights } from '../../access/rights/rights.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { DashboardAudience } from './dashboard-audience.ts'
import type { SocketOpener } from './dashboard-socket.ts'
import { SocketAcceptor } from './socket-acceptor.ts'

/** Accepts a coordinator's dashboards, and groups those that can share their messages. */
export class DashboardHub {
  readonly #needs: RouteNeeds
  readonly #acceptor: SocketAcceptor
  readonly #audiences = new Map<string, DashboardAudience>()

  constructor(needs: RouteNeeds) {
    this.#needs = needs
    this.#acceptor = new SocketAcceptor(needs)
  }

  /** Opens a WebSocket or sends an error response. Never rejects. */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    const isCompact = new URLSearchParams(request.url?.split('?')[1]).has('compact')
    return this.#acceptor.upgrade(request, { socket, head }, (webSocket, opener) =>
      this.#audienceOf(opener).open({ webSocket, stream: socket, opener }, isCompact),
    )
  }

  stop(): void {
    this.#acceptor.close()
    for (const audience of this.#audiences.values()) audience.stop()
  }

  #audienceOf({ caller }: SocketOpener): DashboardAudience {
    const rights = new Rights(this.#needs, caller)
    const { projects = [], views = [], creates } = rights.grant ?? {}
    // The projects of a user who creates more can change while the socket is open, and a token's grant lists none.
    const hasOwnView = creates === true || !rights.isMember
    const key = rights.seesAll ? '*' : hasOwnView ? principalLabel(caller) : [...projects, ...views].sort().join()
    const audience: DashboardAudience =
      this.#audiences.get(key) ??
      new DashboardAudience({ ...this.#needs, ...sourcesFor(this.#needs, rights) }, () => {
        this.#audiences.delete(key)
        audience.stop()
      })
    this.#audiences.set(key, audience)
    return audience
  }
}

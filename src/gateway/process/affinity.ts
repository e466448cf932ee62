import type { IncomingHttpHeaders } from 'node:http'
import type { NodeId } from '../../base/cluster/identity.ts'
import { tagOf } from '../tunnel/tunnel-target.ts'
import type { Client } from './request-headers.ts'
import type { ResponseHeaders } from './response-headers.ts'

/**
 * Selects the instance that serves a client when the host uses sticky sessions. The choice is based on the client's cookie or, if there is no
 * cookie, on the client's address.
 */
export class Affinity {
  /** Short hash (see `tagOf`) of the client's address. */
  readonly client: string
  /** Short hashes of the node and instance IDs, taken from the client's cookie. */
  readonly node: string | undefined
  readonly instance: string | undefined
  readonly #cookieName: string
  readonly #isSecure: boolean

  constructor(service: string, { cookie = '' }: IncomingHttpHeaders, { address, protocol }: Client) {
    this.#cookieName = `p2p_sticky_${tagOf(service)}`
    this.#isSecure = protocol === 'https'
    this.client = tagOf(address)
    const cookies = cookie.matchAll(/(?:^|;) *(p2p_sticky_\w+)=([\da-f]{12})\.([\da-f]{12})/g)
    const [, , node, instance] = cookies.find(([, name]) => name === this.#cookieName) ?? []
    this.node = node
    this.instance = instance
  }

  /** Whether an idle tunnel goes to this client's instance. */
  accepts({ sticky }: { sticky?: StickyTunnel | undefined }): boolean {
    if (!sticky) return false
    if (this.node === undefined) return sticky.client === this.client
    return sticky.node === this.node && sticky.instance === this.instance
  }

  /** Describes a tunnel that was opened for this client. */
  describe(nodeId: NodeId, instance: string): StickyTunnel {
    return { node: tagOf(nodeId), instance: tagOf(instance), client: this.node === undefined ? this.client : undefined }
  }

  /** Adds the cookie that pins the client to a tunnel's instance, unless the client already has that cookie. */
  pin({ node, instance }: StickyTunnel, headers: ResponseHeaders): void {
    if (node === this.node && instance === this.instance) return
    const cookie = `${this.#cookieName}=${node}.${instance}; Path=/; HttpOnly; SameSite=Lax${this.#isSecure ? '; Secure' : ''}`
    headers.set('set-cookie', [headers.get('set-cookie') ?? [], cookie].flat())
  }
}

/** Short hashes (see `tagOf`) that identify a tunnel's node and instance, and the client address for which they were selected. */
export interface StickyTunnel {
  node: string
  instance: string
  client: string | undefined
}

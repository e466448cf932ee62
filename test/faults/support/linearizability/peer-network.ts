import { once } from 'node:events'
import type { Socket } from 'node:net'
import { connect, createServer } from 'node:tls'

/** Members listen on the usual loopback address, and advertise the same port on this one. */
export const PROXY_HOST = '127.0.0.2'

interface Link {
  /** etcd's IDs of the members at both ends, in hex. Only connections that carry Raft messages name their source. */
  ids: (string | undefined)[]
  sockets: Socket[]
}

/** Carries the traffic between etcd members, and can cut one off. As on a real network, data that was held up may arrive after the cut heals. */
export class PeerNetwork {
  readonly #links = new Set<Link>()
  #isolated: string | undefined

  /** Forwards a member's peer port. @returns a function that closes the port */
  async forward(
    port: number,
    id: () => string | undefined,
    tls: { caPem: string; certificatePem: string; keyPem: string },
  ): Promise<() => void> {
    const credentials = { ca: tls.caPem, cert: tls.certificatePem, key: tls.keyPem }
    const server = createServer(credentials, (near) => {
      const far = connect({ host: '127.0.0.1', port, ...credentials, checkServerIdentity: () => undefined })
      const link: Link = { ids: [], sockets: [near, far] }
      this.#links.add(link)
      near.once('data', (head: Buffer) => {
        link.ids = [/^X-Server-From: (\w+)/im.exec(head.toString('latin1'))?.[1], id()]
        if (this.#isCut(link)) this.#hold(link)
      })
      this.#join(link, near, far)
      this.#join(link, far, near)
    })
    await once(server.listen(port, PROXY_HOST), 'listening')
    return () => void server.close()
  }

  /** Cuts the member with this ID off from the others, or heals the cut. */
  isolate(id: string | undefined): void {
    const before = [...this.#links].filter((link) => this.#isCut(link))
    this.#isolated = id
    for (const { sockets } of before) for (const socket of sockets) socket.uncork()
    for (const link of this.#links) if (this.#isCut(link)) this.#hold(link)
  }

  #isCut(link: Link): boolean {
    return this.#isolated !== undefined && link.ids.includes(this.#isolated)
  }

  #hold({ sockets }: Link): void {
    for (const socket of sockets) socket.cork()
  }

  #join(link: Link, from: Socket, to: Socket): void {
    from.setNoDelay().pipe(to)
    from.on('error', () => {})
    from.once('close', () => {
      this.#links.delete(link)
      to.destroy()
    })
  }
}

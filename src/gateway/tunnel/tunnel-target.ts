import { hash } from 'node:crypto'
import type { Host } from '../contract/gateway-admin.ts'

/**
 * Returns the target of a host's tunnels: `service`, or `service:port` for a named port. Permits are signed for this string, so each permit
 * covers one port.
 */
export function targetOf({ service = '', port }: Pick<Host, 'service' | 'port'>): string {
  return port === undefined ? service : `${service}:${port}`
}

/** The port at which a public bucket serves its objects without signatures. */
export const PUBLIC_OBJECTS_PORT = 'website'

export function parseTarget(target: string): { service: string; port: string | undefined } {
  const [service = '', port] = target.split(':')
  return { service, port }
}

/** Returns a short digest that identifies a node, instance or client without revealing its name. */
export function tagOf(name: string): string {
  return hash('sha256', name, 'hex').slice(0, 12)
}

/**
 * Orders nodes or instances for a client of a sticky host. The node or instance that the client is pinned to comes first. The rest are ordered
 * by rendezvous hashing, so that every gateway makes the same choice for a client without a cookie.
 * @param pinned short hash (see `tagOf`) of the ID that the client is pinned to
 */
export function stickyOrder<Item>(
  items: readonly Item[],
  idOf: (item: Item) => string,
  client: string,
  pinned: string | undefined,
): Item[] {
  const rankOf = (id: string): string => (tagOf(id) === pinned ? '' : tagOf(`${client} ${id}`))
  return items
    .map((item) => ({ item, rank: rankOf(idOf(item)) }))
    .sort((a, b) => (a.rank < b.rank ? -1 : 1))
    .map(({ item }) => item)
}

import { isLoopback } from '../../base/net/is-loopback.ts'
import type { Member, Membership, Seed } from '../../base/cluster/member.ts'
import { formatHostPort } from '../../transport/index.ts'

/** Maximum number of addresses that a node announces only because other members reported them. */
const REPORTED_MAX = 2
/** A reported address ends up in shell commands that users copy, so it may only contain the characters of a hostname or an IP address. */
const HOST_PORT = /^(?:[a-z0-9][a-z0-9.-]*|\[[0-9a-f:.]+\]):\d{1,5}$/i

export interface PublicAddressFacts {
  /** The `HOST:PORT` addresses that this node announces anyway. */
  local: readonly string[]
  /** The IP addresses of all of this machine's interfaces, including those that are not announced. */
  interfaces: readonly string[]
  /** The IP addresses in this node's certificate. */
  certified: readonly string[]
  /** The key `public_address`. */
  configured?: string | undefined
  port: number
}

/**
 * Returns the addresses that reach this node although they are not on its interfaces, as in most clouds. Unless one is configured, a worker
 * learns it from the challenge, and a coordinator from the workers that dial it. No source grants any trust: every dial verifies the node's identity.
 */
export function publicAddresses(membership: Pick<Membership, 'self' | 'members'>, facts: PublicAddressFacts): string[] {
  const { local, interfaces, certified, configured, port } = facts
  const own = new Set([...local, ...interfaces.map((address) => formatHostPort(address, port))])
  const isPublic = (address: string): boolean => !own.has(address) && isRoutable(address)
  const known = (configured === undefined ? certified : [configured, ...certified])
    .map((address) => formatHostPort(address, port))
    .filter(isPublic)
  const { nodeId } = membership.self().record
  const reports = membership
    .members()
    .flatMap(({ record }) => record.seeds ?? [])
    .filter((seed) => seed.nodeId === nodeId && isPublic(seed.address))
  const reported = [...Map.groupBy(reports, ({ address }) => address)]
    .sort(([, a], [, b]) => b.length - a.length)
    .slice(0, REPORTED_MAX)
    .map(([address]) => address)
  return [...new Set([...known, ...reported])]
}

/** Returns the seed addresses that are not on the interfaces of the node that they reach. On one LAN, there are none. */
export function seedsToReport(seeds: readonly Seed[], get: (nodeId: string) => Member | undefined): Seed[] {
  return seeds.filter(({ nodeId, address }) => {
    const record = get(nodeId)?.record
    if (!record || !isRoutable(address)) return false
    return !record.addresses.includes(address) || record.publicAddresses?.includes(address) === true
  })
}

function isRoutable(address: string): boolean {
  return HOST_PORT.test(address) && !isLoopback(address.replace(/:\d+$/, ''))
}

import { readFile } from 'node:fs/promises'
import { endianness, networkInterfaces } from 'node:os'

/** Addresses that Docker hands to networks, in blocks with the prefix length `Size`. */
export interface AddressPool {
  Base: string
  Size: number
}

/** Docker does not report its built-in pools. */
export const DOCKER_POOLS: readonly AddressPool[] = [
  ...['172.17.0.0/16', '172.18.0.0/15', '172.20.0.0/14', '172.24.0.0/13'].map((Base) => ({ Base, Size: 16 })),
  { Base: '192.168.0.0/16', Size: 20 },
]

/** A shorter prefix is a default route, or a part of one that a VPN has added. */
const ROUTE_PREFIX_MIN = 8

/** The IPv4 addresses from `start` up to, but excluding, `end`. */
interface Range {
  start: number
  end: number
}

/**
 * Returns the lowest free subnet of the pools. It divides only blocks that the engine itself would hand out, and fills one block before it
 * begins the next, so that the others stay available to the machine's users.
 * @param taken `own` are the subnets of nodes' networks; `other` may repeat those, because each has a route
 */
export function freeSubnet(
  pools: readonly AddressPool[],
  prefixLength: number,
  taken: { own: readonly string[]; other: readonly string[] },
): string | undefined {
  const own = taken.own.flatMap(rangeOf)
  const other = taken.other
    .flatMap(rangeOf)
    .filter((range) => !own.some(({ start, end }) => start <= range.start && range.end <= end))
  for (const { Base, Size } of pools) {
    const length = Math.max(prefixLength, Size)
    const size = sizeOf(length)
    const block = sizeOf(Size)
    const blocked = [...own, ...other.map((range) => widenRange(range, block))].sort((a, b) => a.start - b.start)
    for (const pool of rangeOf(Base)) {
      let next = pool.start
      for (const { start, end } of blocked) if (start < next + size && next < end) next = Math.ceil(end / size) * size
      if (next + size <= pool.end) return `${addressText(next)}/${length}`
    }
  }
  return undefined
}

/** Returns the subnets that this machine reaches without its default route, and its name servers. */
export async function machineSubnets(): Promise<string[]> {
  const read = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '')
  const routes = [...(await read('/proc/net/route')).matchAll(/^\S+\t([\dA-F]{8})\t(?:\S+\t){5}([\dA-F]{8})\t/gm)]
  const servers = [...(await read('/etc/resolv.conf')).matchAll(/^nameserver\s+(\S+)/gm)]
  return [
    ...routes.flatMap(([, destination = '', mask = '']) => {
      const bytes = Buffer.from(destination, 'hex')
      const length = Number.parseInt(mask, 16).toString(2).replaceAll('0', '').length
      return length < ROUTE_PREFIX_MIN ? [] : `${(endianness() === 'LE' ? bytes.reverse() : bytes).join('.')}/${length}`
    }),
    ...Object.values(networkInterfaces()).flatMap((all = []) => all.flatMap(({ cidr }) => cidr ?? [])),
    ...servers.map(([, address]) => `${address}/32`),
  ]
}

export function addressText(address: number): string {
  return [24, 16, 8, 0].map((bits) => (address >>> bits) & 255).join('.')
}

/** Returns no range for an IPv6 subnet. */
export function rangeOf(subnet: string): Range[] {
  const [, address, length] = /^([\d.]+)\/(\d+)$/.exec(subnet) ?? []
  if (address === undefined) return []
  const start = address.split('.').reduce((sum, byte) => sum * 256 + Number(byte), 0)
  return [widenRange({ start, end: start + 1 }, sizeOf(Number(length)))]
}

/** Extends a range to whole blocks of the given size. */
function widenRange({ start, end }: Range, size: number): Range {
  return { start: Math.floor(start / size) * size, end: Math.ceil(end / size) * size }
}

function sizeOf(prefixLength: number): number {
  return 2 ** (32 - prefixLength)
}

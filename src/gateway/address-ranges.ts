import { BlockList, isIP, isIPv6, SocketAddress } from 'node:net'

/** Whether the string is an IP address or a CIDR range. */
export function isAddressRange(text: string): boolean {
  const [address = '', prefix, ...rest] = text.split('/')
  const bits = { 0: -1, 4: 32, 6: 128 }[isIP(address)] ?? -1
  return rest.length === 0 && bits > 0 && (prefix === undefined || (/^\d+$/.test(prefix) && Number(prefix) <= bits))
}

/** Returns the usual spelling of an address or range, so that two can be compared. Any other text is unchanged. */
export function canonicalRange(text: string): string {
  if (!isAddressRange(text)) return text

  const [written = '', prefix] = text.split('/')
  if (!isIPv6(written)) return prefix === '32' ? written : text

  const { address } = new SocketAddress({ address: written.replace(/%.*/, ''), family: 'ipv6' })
  const isSingle = prefix === undefined || prefix === '128'
  return isSingle ? address.replace(/^::ffff:(?=\d+\.)/, '') : `${address}/${prefix}`
}

/** A set of IP addresses and CIDR ranges. An IPv6 range such as `::/0` contains no IPv4 address. */
export class AddressRanges {
  readonly #ipv4 = new BlockList()
  readonly #ipv6 = new BlockList()
  readonly #isEmpty: boolean

  constructor(ranges: readonly string[]) {
    this.#isEmpty = ranges.length === 0
    for (const range of ranges) {
      const [address = '', prefix] = range.split('/')
      if (!isIPv6(address)) this.#ipv4.addSubnet(address, Number(prefix ?? 32), 'ipv4')
      else (/^::ffff:/i.test(address) ? this.#ipv4 : this.#ipv6).addSubnet(address, Number(prefix ?? 128), 'ipv6')
    }
  }

  /** Returns false if the string is not an IP address. */
  check(address: string): boolean {
    if (this.#isEmpty) return false
    return isIPv6(address) ? this.#ipv6.check(address, 'ipv6') : this.#ipv4.check(address, 'ipv4')
  }
}

const PARSED_LISTS = new WeakMap<readonly string[], AddressRanges>()

/** Parses a list of a host only once. */
export function rangesOf(list: readonly string[]): AddressRanges {
  const known = PARSED_LISTS.get(list)
  if (known) return known

  const ranges = new AddressRanges(list.map(canonicalRange))
  PARSED_LISTS.set(list, ranges)
  return ranges
}

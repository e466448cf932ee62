/** Returns the eight groups of a valid IPv6 address, however it is spelled: in lower case, and without leading zeros. */
export function ipv6Groups(address: string): string[] {
  // A URL writes an embedded IPv4 address in hexadecimal too.
  const { hostname } = new URL(`http://[${address.replace(/%.*/, '')}]`)
  const [head = [], tail = []] = hostname.split('::').map((half) => half.match(/\w+/g) ?? [])
  return [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail]
}

/** Returns the 32 hexadecimal digits of a valid IPv6 address. */
export function ipv6Digits(address: string): string {
  const groups = ipv6Groups(address).map((group) => group.padStart(4, '0'))
  return groups.join('')
}

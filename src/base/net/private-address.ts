const IPV4 = /^\d+(?:\.\d+){3}$/
/** Private networks (RFC 1918), carrier-grade NAT (RFC 6598), link-local and loopback addresses. */
const PRIVATE = /^(?:10|127|192\.168|169\.254|172\.(?:1[6-9]|2\d|3[01])|100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\./
const PRIVATE_IPV6 = /^(?:f[cd][\da-f]{2}:|fe80:|::1$)/i

/** Whether an IP address cannot be reached from the internet. False for a hostname. */
export function isPrivateAddress(host: string): boolean {
  return (IPV4.test(host) ? PRIVATE : PRIVATE_IPV6).test(host)
}

/** Chooses which of a machine's addresses belongs in DNS: the first, unless that is private and the machine also has a public IPv4 address. */
export function addressForDns(hosts: readonly string[]): string | undefined {
  const [first] = hosts
  if (first === undefined || !isPrivateAddress(first)) return first
  return hosts.find((host) => IPV4.test(host) && !isPrivateAddress(host)) ?? first
}

import { isIPv6, SocketAddress } from 'node:net'
import { RpcError } from '../../../base/errors.ts'

/** The types that affect a host's name or its certificate. Providers skip all others. */
export const RECORD_TYPES = ['A', 'AAAA', 'CNAME', 'DNAME', 'NS', 'TXT'] as const
export const RECORDS_MAX = 50_000

/** Names are in lower case, without a final dot. A TXT value has no quotes. */
export interface DnsRecord {
  name: string
  type: (typeof RECORD_TYPES)[number]
  value: string
  /** In seconds. */
  ttl: number
  /** The provider's own identifier. */
  id?: string | undefined
  isProxied?: boolean | undefined
}

/** A change of one name, which is applied completely or not at all. */
export interface NameChange {
  name: string
  remove: DnsRecord[]
  add: DnsRecord[]
  /** The records on which the change is based. A provider that is able to rejects the change if they have been edited since. */
  before?: readonly DnsRecord[]
}

/** Access to one zone. An error's message gives the cause and the fix, and never contains the credential. */
export interface DnsProvider {
  read(signal: AbortSignal): Promise<DnsRecord[]>
  apply(changes: readonly NameChange[], signal: AbortSignal): Promise<void>
  /** Returns the address ranges from which the provider's HTTP proxy connects. */
  proxyRanges?(signal: AbortSignal): Promise<string[]>
}

/** @param details `isRefusal` if the provider works, but does not accept these records */
export function providerError(message: string, details: { isRefusal?: boolean; retryAfterMs?: number } = {}): RpcError {
  return new RpcError('P2P_GATEWAY_ZONE_FAILED', message, details)
}

export function isWithinZone(name: string, zone: string): boolean {
  return name === zone || name.endsWith(`.${zone}`)
}

export function isAddressRecord({ type }: DnsRecord): boolean {
  return type === 'A' || type === 'AAAA'
}

/** An IPv6 address has many spellings. */
export function canonicalAddress(address: string): string {
  return isIPv6(address) ? new SocketAddress({ address, family: 'ipv6' }).address : address
}

/** Normalises a provider's record. Returns none for a type that does not matter. */
export function normalised(record: Omit<DnsRecord, 'type'> & { type: string }): DnsRecord[] {
  const type = RECORD_TYPES.find((each) => each === record.type.toUpperCase())
  if (!type) return []
  const bare = (name: string): string => name.toLowerCase().replace(/\.$/, '')
  const value = type === 'TXT' ? record.value.replace(/^"(.*)"$/, '$1') : canonicalAddress(bare(record.value))
  return [{ ...record, name: bare(record.name), type, value }]
}

import { isIP } from 'node:net'
import { isAbsolute } from 'node:path'
import { RpcError } from '../../../base/errors.ts'
import { isLoopback } from '../../../base/net/is-loopback.ts'
import { isPrivateAddress } from '../../../base/net/private-address.ts'
import type { ZoneSettings } from '../../contract/zones.ts'
import { parseHost } from '../../host-name.ts'
import { parseServer } from './rfc2136.ts'

const TTL_S = 30
const CLOUDFLARE_TTL_S_MIN = 60

export function ttlOf({ provider, ttl_s: ttl }: ZoneSettings): number {
  return ttl ?? (provider === 'cloudflare' ? CLOUDFLARE_TTL_S_MIN : TTL_S)
}

export function zoneError(message: string): RpcError {
  return new RpcError('P2P_GATEWAY_ZONE_INVALID', message)
}

export function parseZone(text: string): string {
  const { name, path } = parseHost(text)
  if (path === '/' && isIP(name) === 0 && !name.startsWith('*')) return name
  throw zoneError(`Invalid zone "${text}": expected a domain, such as shop.example`)
}

/** Refuses settings that cannot work or would have no effect. */
export function checkSettings(settings: ZoneSettings): void {
  const { provider, endpoint = '', secret, addresses = [], gateway_script: script } = settings
  const isCloudflare = provider === 'cloudflare'
  const url = URL.parse(endpoint)
  const isSafeUrl =
    url?.username === '' && (url.protocol === 'https:' || (url.protocol === 'http:' && isLoopback(url.hostname)))
  const rules: [isBroken: unknown, message: string][] = [
    [provider === 'none' && !script, 'Choose a provider: --cloudflare, --rfc2136 SERVER or --script PATH'],
    [
      provider === 'none' && (settings.ttl_s || settings.is_shared || endpoint || addresses[0]),
      '--ttl, --shared and --address need a provider',
    ],
    [
      (isCloudflare || provider === 'rfc2136') && !secret,
      'The provider needs a credential. Store it with "p2p secrets set NAME", and add --secret NAME',
    ],
    [
      provider === 'rfc2136' && (!parseServer(endpoint) || endpoint.includes('/')),
      'Invalid --rfc2136: expected HOST or HOST:PORT',
    ],
    [
      (provider === 'script' && !isAbsolute(endpoint)) || (script && !isAbsolute(script)),
      'A script runs on the coordinators. Give its absolute path there',
    ],
    [
      isCloudflare && endpoint && !isSafeUrl,
      'Invalid --api-url: expected an https:// URL without a login, or http:// on a loopback address',
    ],
    [
      isCloudflare && ttlOf(settings) < CLOUDFLARE_TTL_S_MIN,
      `Cloudflare needs a --ttl of at least ${CLOUDFLARE_TTL_S_MIN} seconds`,
    ],
    [settings.is_proxied && !isCloudflare, '--proxied needs --cloudflare'],
    [
      settings.is_proxied && settings.is_private,
      "Cloudflare's proxy cannot reach private addresses. Omit --proxied or --private",
    ],
    [addresses.some((address) => isIP(address) === 0), 'Invalid --address: expected an IP address'],
    [
      settings.is_ipv4_only && addresses.some((address) => isIP(address) === 6),
      '--ipv4-only contradicts an IPv6 --address',
    ],
    [
      !settings.is_private && addresses.some(isPrivateAddress),
      'The internet cannot reach a private --address. If the zone is for your own network, add --private',
    ],
  ]
  const [, message] = rules.find(([isBroken]) => isBroken) ?? []
  if (message !== undefined) throw zoneError(message)
}

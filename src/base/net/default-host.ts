import { RpcError } from '../errors.ts'

const LABEL_LENGTH_MAX = 63
/** Leaves room for one more label in a hostname of 253 characters. */
const DOMAIN_LENGTH_MAX = 189
const DOMAIN = /^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z]([a-z0-9-]{0,61}[a-z0-9])?$/

/** Parses a default domain as typed: `Apps.Example.`, `*.apps.example`, `bücher.example`. @throws {RpcError} P2P_GATEWAY_HOST_INVALID */
export function parseDefaultDomain(text: string): string {
  const typed = text.trim().replace(/^\*?\.|\.$/g, '')
  const domain = /[\s/\\:@?#%]/.test(typed) ? '' : (URL.parse(`http://${typed}`)?.hostname ?? '')
  if (domain.length <= DOMAIN_LENGTH_MAX && (DOMAIN.test(domain) || domain === 'localhost')) return domain
  throw new RpcError(
    'P2P_GATEWAY_HOST_INVALID',
    `Invalid domain ${JSON.stringify(text.slice(0, 100))}: expected a name such as apps.example, not a URL or an IP address`,
  )
}

/** Joins the names into one label, such as `shop-api.apps.example`, because a wildcard certificate covers only one level. */
export function defaultHost(domain: string, ...names: string[]): string {
  const label = names
    .join('-')
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '-')
  return `${label.slice(0, LABEL_LENGTH_MAX).replace(/^-|-$/g, '')}.${domain}`
}

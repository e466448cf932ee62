/* What the CLI and a push's log say about hosts after a deploy. */
import { isPrivateAddress } from '../../base/net/private-address.ts'
import { plain } from '../../base/text/plain.ts'

export const NO_GATEWAY = 'No gateway accepts external requests yet. Add one: p2p gateways add NODE'

interface HostRules {
  host: string
  service?: string | undefined
  port?: string | undefined
  login?: string | undefined
  has_password?: boolean | undefined
  allow?: readonly string[] | undefined
}

export function addressLine(host: string, isSecure: boolean, gateway = { httpPort: 80, httpsPort: 443 }): string {
  const [scheme, port] = isSecure ? ['https', gateway.httpsPort] : ['http', gateway.httpPort]
  const url = `${scheme}://${host.replace(/\/|$/, `:${port}/`)}`
  return `Address: ${URL.parse(url)?.href ?? plain(url)}\n`
}

export function dnsAdvice(
  addresses: readonly string[],
  isBehindProxy: boolean,
  records = "the hostname's DNS records",
): string[] {
  if (isBehindProxy) return [`Point ${records} at the proxy or load balancer in front of your gateways`]
  const list = (some: readonly string[]): string => some.map(plain).join(', ')
  const hidden = addresses.filter(isPrivateAddress)
  const open = addresses.filter((each) => !isPrivateAddress(each))
  const advice = `Point ${records} at your gateways: ${list(open.length > 0 ? open : hidden)}`
  if (hidden.length === 0) return [advice]
  return [
    advice,
    `Only the local network can reach ${list(hidden)}. For clients on the internet, use the public address of the machine or its router instead`,
  ]
}

/** Warns of each public host of these services that bypasses the login of another host. A path or another port may be meant to be public. */
export function loginWarnings(hosts: readonly HostRules[], services: readonly (string | undefined)[]): string {
  const sites = hosts.filter(({ host, service }) => service && services.includes(service) && !host.includes('/'))
  const unprotected = sites.filter(({ login, has_password: hasPassword, allow }) => !login && !hasPassword && !allow)

  const warnings = unprotected.flatMap(({ host, service, port }) => {
    const guarded = sites.find((other) => other.login && other.service === service && other.port === port)
    if (!guarded) return []
    return `warning: ${host} serves ${service} without the login of ${guarded.host}. To protect it too, run: p2p hosts set ${host} --login ${guarded.login}`
  })
  return warnings.map((line) => `${plain(line)}\n`).join('')
}

interface ListedRules {
  deny?: readonly string[] | undefined
  rate_limit?: string | undefined
}

interface LimitedHost extends ListedRules {
  file_rules?: ListedRules | undefined
  inherited_rules?: readonly (ListedRules & { from: string })[] | undefined
}

/** Lists the rate limits and deny lists that apply to a host, and says where each was set unless that is the host. */
export function appliedClientRules(host: LimitedHost): { rateLimits: string[]; denyLists: string[] } {
  const ofFile = host.rate_limit === undefined ? host.file_rules : { deny: host.file_rules?.deny }
  const all: (ListedRules & { origin: string })[] = [
    { ...host, origin: '' },
    { ...ofFile, origin: " (from the project's file)" },
    ...(host.inherited_rules ?? []).map((rules) => ({ ...rules, origin: ` (from ${rules.from})` })),
  ]
  return {
    rateLimits: all.flatMap(({ rate_limit: limit, origin }) => (limit === undefined ? [] : limit + origin)),
    denyLists: all.flatMap(({ deny, origin }) => (deny ? deny.join(' ') + origin : [])),
  }
}

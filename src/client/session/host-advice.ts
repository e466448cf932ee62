import type { ApiHost } from '../../api/types.ts'
import { addressForDns } from '../../base/net/private-address.ts'
import { addressLine, dnsAdvice, NO_GATEWAY } from '../../gateway/contract/host-lines.ts'
import type { CliContext } from '../context.ts'
import { plain, styler } from '../terminal/style.ts'
import { deploymentsFor } from './all-services.ts'
import type { Session } from './connect.ts'
import { confirmedGateways, gatewayWarnings } from './host-coverage.ts'
import { pageLines } from '../../deploy/contract/text/page-lines.ts'

/** Describes the target of each host's route or redirect, how to test the hosts, and which setup steps remain. */
export async function hostAdvice(cli: CliContext, session: Session, hosts: readonly ApiHost[]): Promise<string> {
  const { gateways } = await confirmedGateways(cli, session)
  const lines = hosts.map(({ host, service, redirect }) =>
    service === undefined
      ? `${plain(host)} redirects to ${plain(redirect ?? '')}`
      : `${plain(host)} routes to ${plain(service)}`,
  )
  if (hosts.some(({ is_dashboard: isDashboard }) => isDashboard)) {
    lines.push(
      "The dashboard's old address still works. Passkeys are tied to the address where they were created, so add a passkey for the new address",
    )
  }
  if (hosts.some(({ login }) => login !== undefined)) {
    lines.push(
      'Users sign in through the dashboard. If they cannot reach the dashboard, publish it with: p2p hosts set p2p.example --service dashboard',
    )
    if (await havePorts(session, hosts)) {
      lines.push(
        "The app receives the user's name in X-P2P-User. Whoever reaches the app's port without the gateway can forge that header: programs on its machine, and other machines if the port is published",
      )
    }
  }
  lines.push(...gatewayWarnings({ gateways }))
  if (gateways.length === 0) {
    return `${[...lines, NO_GATEWAY].join('\n')}\n`
  }
  const { nodes } = await session.call('GET /cluster/nodes')
  const [gateway] = gateways
  const known = gateways.map(({ node_id: id }) => nodes.find((node) => node.node_id === id)?.addresses ?? [])
  const addresses = known.flatMap((each) => addressForDns(each) ?? [])
  const [address] = addresses
  const named = hosts.filter(({ host }) => !known.flat().includes(host.split('/')[0] as string))
  if (named.length > 0 && address !== undefined) {
    const isBehindProxy = gateways.every((each) => each.trusted_proxies.length > 0 || each.proxy_protocol)
    const managed = named.flatMap(({ dns }) => dns ?? [])
    const warnings = new Set(managed.flatMap(({ problem }) => (problem ? `warning: ${plain(problem)}` : [])))
    lines.push(...warnings)
    if (managed.length === named.length && warnings.size === 0) lines.push('DNS records are managed automatically')
    if (managed.length < named.length) lines.push(...dnsAdvice(addresses, isBehindProxy))
    const port = gateway?.http_port === 80 ? '' : `:${gateway?.http_port}`
    // Hosts that require sign-in only work in a browser.
    const open = named.find(({ is_dashboard: isDashboard, login }) => !isDashboard && login === undefined)
    if (open !== undefined) {
      const [name = '', ...segments] = plain(open.host).replace(/^\*/, 'any').split('/')
      const path = segments.map(encodeURIComponent).join('/')
      lines.push(`Test it now: curl -H 'Host: ${name}' http://${plain(address)}${port}/${path}`)
    }
  }
  return `${lines.join('\n')}\n`
}

/** Says what happens to the records of a name in a connected zone after its last host was removed. */
export async function recordsAfterRemoval(session: Session, name: string): Promise<string> {
  const { zones } = await session.call('GET /api/zones')
  const held = zones.flatMap(({ names }) => names).find((each) => each.name === name && each.state === 'held')
  return held?.problem === undefined
    ? `The cluster deletes its DNS records for ${plain(name)}, unless other names depend on them. Records that it replaced are not restored`
    : `warning: ${plain(held.problem)}`
}

/** Explains the default domain, and the DNS record that it needs. */
export async function domainAdvice(session: Session, domain: string): Promise<string> {
  const [{ gateways }, { nodes }, { zones }] = await Promise.all([
    session.call('GET /api/gateways'),
    session.call('GET /cluster/nodes'),
    session.call('GET /api/zones'),
  ])
  const addresses = nodes.flatMap(({ node_id: id, addresses: all }) =>
    gateways.some((gateway) => gateway.node_id === id) ? (addressForDns(all) ?? []) : [],
  )
  const isBehindProxy = gateways.every((each) => each.trusted_proxies.length > 0 || each.proxy_protocol)
  const lines = [`New projects get the host PROJECT.${plain(domain)}. Existing projects keep their hosts`]
  if (gateways.length === 0) lines.push(NO_GATEWAY)
  else if (zones.some(({ zone }) => `.${domain}`.endsWith(`.${zone}`)))
    lines.push('DNS records are managed automatically')
  else lines.push(...dnsAdvice(addresses, isBehindProxy, `the DNS record *.${plain(domain)}`))
  return `${lines.join('\n')}\n`
}

/** Lists the URLs of these services. Never rejects, because their deploy has succeeded. */
export async function addressLines(session: Session, services: readonly string[]): Promise<string> {
  try {
    const [{ hosts }, { gateways }] = await Promise.all([
      session.call('GET /api/hosts'),
      session.call('GET /api/gateways'),
    ])
    const { http_port: httpPort = 80, https_port: httpsPort = 443 } = gateways[0] ?? {}
    const lineOf = ({ host, certificate, login }: ApiHost): string =>
      addressLine(host, Boolean(certificate?.is_public || login), { httpPort, httpsPort })
    return hosts
      .filter(({ service = '' }) => services.includes(service))
      .map(lineOf)
      .join('')
  } catch {
    return 'To see its address, run: p2p hosts\n'
  }
}

/** Says what visitors of these services get, including those that the deploy has left unchanged. Never rejects. */
export async function checkedPages(
  cli: CliContext,
  session: Session,
  project: string,
  services: readonly string[],
): Promise<string> {
  const listed = await deploymentsFor(session, project).catch(() => undefined)
  if (!listed) return 'To see whether its pages work, run: p2p status\n'
  const own = listed.deployments.flatMap(({ deployment: { service }, pages }) =>
    services.includes(service) ? { service, pages } : [],
  )
  return pageLines(own, styler(cli.stderr, cli.environment))
}

/**
 * Whether any service that requires sign-in listens on its own port. If a service was not installed with `p2p deploy`, its ports are unknown
 * and it is assumed to have one.
 */
async function havePorts(session: Session, hosts: readonly ApiHost[]): Promise<boolean> {
  const behindLogin = hosts.flatMap(({ login, service, is_dashboard: isDashboard }) =>
    login === undefined || service === undefined || isDashboard ? [] : service,
  )
  const { deployments } = await session.call('GET /api/deployments')
  return behindLogin.some((service) => {
    const found = deployments.find(({ deployment }) => deployment.service === service)
    // A container has to listen on all its addresses. Its node decides where the port is published.
    if (found?.container) return false
    return !found || found.instances.some(({ ports = {} }) => Object.keys(ports).length > 0)
  })
}

import type { Clock } from '../../base/time.ts'
import type { HostRouter, ListedHost } from '../../deploy/contract/host-steps.ts'
import type { StoredGatewayAdmin } from '../../gateway/coordinator/index.ts'
import { formatHost, HostTable, parseHost } from '../../gateway/index.ts'
import { clientRulesOf } from '../../base/net/client-rules.ts'
import { LastResult } from '../../base/last-result.ts'
import type { Host } from '../../gateway/contract/gateway-admin.ts'

/** Lets operations change hosts. */
export function projectRouter(admin: StoredGatewayAdmin, clock: Clock): HostRouter {
  const find: HostRouter['find'] = (host) => {
    const found = admin.hosts().find((each) => formatHost(each) === host)
    if (found?.service === undefined) return undefined
    const { name: _name, path: _path, by: _by, atMs: _atMs, service, ...settings } = found
    return { host, service, settings }
  }
  // The planner recognises unchanged hosts by the identity of their list.
  const listed = new LastResult<ListedHost[]>()
  return {
    list: () => listed.get(admin.hosts(), () => listedHosts(admin.hosts())),
    redirects: () => admin.hosts().flatMap((host) => (host.service === undefined ? formatHost(host) : [])),
    gateways: () =>
      admin
        .gateways()
        .flatMap(({ nodeId }) => (['starting', 'running'].includes(admin.gatewayState(nodeId).state) ? nodeId : [])),
    onChange: (listener) => admin.onHostsChange(listener),
    find,
    zones: admin.zones,
    async route({ host, service, login, sticky, stripPrefix, fileRules, displaces = [] }, owners, by, earlier) {
      // Moving the host would keep the preview's login.
      for (const each of admin.hosts())
        if (displaces.includes(each.service ?? '') && each.name === parseHost(host).name) await admin.removeHost(each)
      const current = find(host)
      const settings = {
        ...(!current && earlier && { ...earlier, fileRules: null }),
        ...(fileRules && { fileRules: clientRulesOf(fileRules) ?? null }),
        ...(login !== undefined && { login }),
        ...(sticky !== undefined && { sticky: sticky || null }),
        ...(stripPrefix !== undefined && { stripPrefix: stripPrefix || null }),
      }
      await admin.setHost(
        { ...parseHost(host), service, settings, by, atMs: clock.wallMs() },
        { move: current !== undefined && owners.includes(current.service) },
      )
    },
    openPortProblem: ({ host, service, login }) =>
      admin.openPortProblem({
        ...parseHost(host),
        service,
        settings: login === undefined ? {} : { login },
        by: '',
        atMs: clock.wallMs(),
      }),
    remove: async (host) => void (await admin.removeHost(parseHost(host))),
    deleteCertificates: (host) => admin.deleteIssuedCertificates(parseHost(host).name),
  }
}

function listedHosts(hosts: readonly Host[]): ListedHost[] {
  const table = new HostTable(hosts)
  return hosts.flatMap((host) => {
    const { service, port, stripPrefix, grpc, login } = host
    if (service === undefined) return []
    return { host: formatHost(host), service, port, stripPrefix, grpc, login, isGuarded: table.isRestricted(host) }
  })
}

import type { Clock } from '../../base/time.ts'
import type { HostRouter } from '../../deploy/contract/host-steps.ts'
import type { GatewayAdmin } from '../../gateway/contract/gateway-admin.ts'
import { formatHost, parseHost } from '../../gateway/index.ts'

/** Lets operations change hosts. */
export function projectRouter(admin: GatewayAdmin, clock: Clock): HostRouter {
  const find: HostRouter['find'] = (host) => {
    const found = admin.hosts().find((each) => formatHost(each) === host)
    if (found?.service === undefined) return undefined
    const { name: _name, path: _path, by: _by, atMs: _atMs, service, ...settings } = found
    return { host, service, settings }
  }
  return {
    find,
    async route({ host, service, login }, owners, by, earlier) {
      const current = find(host)
      const settings = { ...(!current && earlier), ...(login !== undefined && { login }) }
      await admin.setHost(
        { ...parseHost(host), service, settings, by, atMs: clock.wallMs() },
        { move: current !== undefined && owners.includes(current.service) },
      )
    },
    remove: async (host) => void (await admin.removeHost(parseHost(host))),
  }
}

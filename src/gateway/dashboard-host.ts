import { percentDecode } from '../base/text/percent-decode.ts'
import type { GatewayAdmin } from './contract/gateway-admin.ts'
import { httpsPortOf } from './https-port.ts'

/** Placeholder service name for the dashboard. It is not a valid name for a real service. */
export const DASHBOARD = '@dashboard'

/** Matches the HTTP paths that a node serves to other machines rather than to browsers. Gateways never expose these paths. */
const FOR_MACHINES = /^\/+(?:internal|acme|install|p2p)(?:\/|$)/i

export function isDashboard({ service }: { service?: string | undefined }): boolean {
  return service === DASHBOARD
}

/** Returns the dashboard's origin, provided that the dashboard has its own hostname and the cluster has a gateway. */
export function dashboardOrigin(admin: Pick<GatewayAdmin, 'hosts' | 'gateways'>): string | undefined {
  const host = admin.hosts().find(isDashboard)
  const [gateway] = admin.gateways()
  return host && gateway && `https://${host.name}${httpsPortOf(gateway)}`
}

/**
 * Whether a request is for a path that gateways never expose.
 * @param url path and query of the request
 */
export function isForMachines(url: string): boolean {
  const path = url.split('?', 1)[0] as string
  const decoded = percentDecode(path)
  return decoded === undefined || FOR_MACHINES.test(decoded)
}

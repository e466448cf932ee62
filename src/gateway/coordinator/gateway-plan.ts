import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Gateway, GatewayPlan, Host, HostCertificate, SignInEndpoint } from '../contract/gateway-admin.ts'
import { isDashboard } from '../dashboard-host.ts'
import { isAddress } from '../host-name.ts'
import { httpsPortOf } from '../https-port.ts'
import type { SignedPermits } from '../permit.ts'
import { PUBLIC_OBJECTS_PORT, targetOf } from '../tunnel/tunnel-target.ts'
import type { OwnCertificates } from './own-certificates.ts'

export interface GatewayPlanNeeds {
  permits: SignedPermits
  identity: NodeIdentity
  /** Address of the dashboard, used if it has no hostname. */
  dashboardAddress: string | undefined
  ownCertificates: OwnCertificates
  /** Returns the name's publicly trusted certificate, if any. */
  knownCertificate(name: string): Omit<HostCertificate, 'name'> | undefined
  thumbprint: string
  isDrained: boolean
  cloudflare?: GatewayPlan['cloudflare']
}

/** Builds a gateway's plan: everything it needs to keep working without a coordinator. */
export async function planOfGateway(
  gateway: Gateway,
  hosts: readonly Host[],
  needs: GatewayPlanNeeds,
): Promise<GatewayPlan> {
  const { permits, ownCertificates, thumbprint, isDrained } = needs
  const isGuarded = (host: Host): boolean => (host.login ?? host.passwordHash) !== undefined || isDashboard(host)
  const names = new Set(hosts.map(({ name }) => name).filter((name) => !isAddress(name)))
  const certificates: HostCertificate[] = []
  for (const name of names) certificates.push(await certificateFor(name, needs))
  const { certificateChainPem, keyPem, trustPem } = await ownCertificates.of({ gateway: gateway.nodeId })
  return {
    gateway,
    identity: { certificateChainPem, keyPem, trustPem },
    hosts,
    ...(hosts.some(isGuarded) && { signIn: signInEndpoint(gateway, hosts, needs) }),
    certificates,
    permits: permits.for(targetsOf(hosts)),
    ...(needs.cloudflare && { cloudflare: needs.cloudflare }),
    ...(isDrained && { isDrained }),
    thumbprint,
  }
}

/** Returns what a gateway needs permits for. */
export function targetsOf(hosts: readonly Host[]): Set<string> {
  const targets = new Set(hosts.filter(({ service }) => service !== undefined).map(targetOf))
  for (const host of hosts) if (host.bucket?.isPublic) targets.add(targetOf({ ...host, port: PUBLIC_OBJECTS_PORT }))
  return targets
}

async function certificateFor(name: string, needs: GatewayPlanNeeds): Promise<HostCertificate> {
  const known = needs.knownCertificate(name)
  if (known)
    return {
      name,
      chainPem: known.chainPem,
      keyPem: known.keyPem,
      isPublic: true,
      ...(known.isUploaded && { isUploaded: true }),
    }
  const { certificateChainPem, keyPem } = await needs.ownCertificates.of({ name })
  return { name, chainPem: certificateChainPem, keyPem }
}

/** Returns the dashboard's origin for this gateway, preferring the dashboard's own hostname. */
function signInEndpoint(
  gateway: Gateway,
  hosts: readonly Host[],
  { identity, dashboardAddress }: GatewayPlanNeeds,
): SignInEndpoint {
  const named = hosts.find(isDashboard)
  const address = named ? named.name + httpsPortOf(gateway) : dashboardAddress
  return { origin: `https://${address}`, coordinator: identity.nodeId }
}

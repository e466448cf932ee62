import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { RevocationList } from '../../base/secrets/credentials.ts'
import type { DeployedBucket } from '../../base/services/buckets.ts'
import type { Clock } from '../../base/time.ts'
import type { NodeSigner } from '../../deploy/index.ts'
import type { RehearsedHost } from '../../pushes/contract/rehearsals.ts'
import type { GatewayPlan, Host, PrivateGateways } from '../contract/gateway-admin.ts'
import { type GatewaySettingsNeeds, settingsOfGateway } from '../gateway-settings.ts'
import { parseHost } from '../host-name.ts'
import { SignedPermits } from '../permit.ts'
import { withBuckets } from './bucket-hosts.ts'
import { targetsOf } from './gateway-plan.ts'
import { type OwnCertificate, type OwnCertificatesNeeds, renewalMs } from './own-certificates.ts'

/** The client has ended TLS, and says so in `X-Forwarded-Proto`. */
const TRUSTED_PROXIES = ['127.0.0.1/32']

interface PrivateGatewaysNeeds extends GatewaySettingsNeeds {
  clock: Clock
  random: Random
  log: Logger
  signer: NodeSigner
  authority: OwnCertificatesNeeds['authority']
  revocations: Pick<RevocationList, 'isRevoked'>
  buckets(): readonly DeployedBucket[]
}

/** Opens gateways on the leader for hosts that the cluster's own gateways never learn of. */
export function createPrivateGateways(needs: PrivateGatewaysNeeds, { cluster, nodeId }: NodeIdentity): PrivateGateways {
  let certificate: OwnCertificate | undefined

  /** It is not stored, because a stored one is revoked unless its node is a gateway. */
  async function identity(): Promise<OwnCertificate> {
    const { clock, authority, revocations } = needs
    const isUsable = (known: OwnCertificate): boolean =>
      clock.wallMs() < renewalMs(known) && authority.isOfCurrentCa(known.serial) && !revocations.isRevoked(known.serial)

    if (!certificate || !isUsable(certificate)) certificate = await authority.certify({ gateway: nodeId })
    return certificate
  }

  async function planOf(wanted: readonly RehearsedHost[]): Promise<GatewayPlan> {
    const hosts = withBuckets(wanted.map(hostOf), needs.buckets())
    const { certificateChainPem, keyPem, trustPem } = await identity()
    return {
      gateway: { nodeId, httpPort: 80, httpsPort: 443, trustedProxies: TRUSTED_PROXIES },
      identity: { certificateChainPem, keyPem, trustPem },
      hosts,
      certificates: [],
      permits: new SignedPermits(needs.signer, cluster).for(targetsOf(hosts)),
    }
  }

  return {
    async open(hosts) {
      const plan = await planOf(hosts)
      const settings = () => settingsOfGateway(needs, plan, { cluster })
      const { startPrivateGateway } = await import('../process/index.ts')
      const gateway = await startPrivateGateway(needs, settings())

      // The services may have moved while it was starting.
      gateway.applySettings(settings())
      const unsubscribe = needs.membership.onChange(() => gateway.applySettings(settings()))
      return {
        port: gateway.port,
        [Symbol.dispose]() {
          unsubscribe()
          gateway[Symbol.dispose]()
        },
      }
    },
  }
}

function hostOf({ host, service, sticky, stripPrefix }: RehearsedHost): Host {
  const options = { ...(sticky && { sticky }), ...(stripPrefix && { stripPrefix }) }
  return { ...parseHost(host), ...options, service, by: 'rehearsal', atMs: 0 }
}

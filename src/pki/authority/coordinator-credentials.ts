import type { NodeId } from '../../base/cluster/identity.ts'
import type { CertificateAuthority } from './certificate-authority.ts'
import type { CertificateSource } from '../credentials/certificate-source.ts'
import type { CredentialRenewer } from '../credentials/credential-renewer.ts'
import { canonicalAddress, isHostName } from '../address.ts'

/** Names and addresses at which a coordinator is always reachable from its own machine. */
const LOCAL_NAMES = { dnsNames: ['localhost'], ipAddresses: ['127.0.0.1', '::1'] }

/** Renews a coordinator's certificate when its own CA revokes it or is rotated. @returns a function that stops this */
export function followAuthority(ca: CertificateAuthority, credentials: CredentialRenewer): () => void {
  const renewIfRevoked = (): void => {
    if (ca.revocations.isRevoked(credentials.certificate().serial)) credentials.renewNow()
  }
  const unsubscribe = [
    ca.revocations.onChange(renewIfRevoked),
    ca.onTrustChange(() => credentials.trustMayHaveChanged()),
  ]
  // Either may have happened just before the previous process exited.
  renewIfRevoked()
  credentials.trustMayHaveChanged()
  return () => unsubscribe.forEach((stop) => stop())
}

/** Returns the source from which a coordinator that runs the CA gets its own certificate. */
export function authoritySource(ca: CertificateAuthority, nodeId: NodeId): CertificateSource {
  return {
    token: undefined,
    addresses: [],
    obtain: async (requested) => {
      const addresses = [...requested.ipAddresses, ...LOCAL_NAMES.ipAddresses].flatMap(
        (text) => canonicalAddress(text) ?? [],
      )
      const names = [...requested.dnsNames, ...LOCAL_NAMES.dnsNames]
        .map((name) => name.toLowerCase())
        .filter(isHostName)
      const issued = await ca.issue({
        csr: await ca.readCsr(requested.csrPem),
        identity: { nodeId, role: 'coordinator' },
        dnsNames: [...new Set(names)],
        ipAddresses: [...new Set(addresses)],
      })
      return { status: 'issued', certificateChainPem: issued.certificateChainPem, trustPem: issued.trustPem }
    },
    trust: async () => {
      const { ca_certificate: root, trusted_roots: roots = [root] } = ca.trust
      return { trustPem: roots.join(''), issuerId: ca.issuingId }
    },
    release: async () => {},
  }
}

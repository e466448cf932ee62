import type { Component } from '../../base/component.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { CertificateAuthority } from './certificate-authority.ts'
import type { CertificateSource } from '../credentials/certificate-source.ts'
import {
  type CredentialRenewerNeeds,
  type CredentialRenewerOptions,
  CredentialRenewer,
} from '../credentials/credential-renewer.ts'
import type { RenewableCredentials } from '../credentials/renewable-credentials.ts'
import { canonicalAddress, isHostName } from '../address.ts'

/** Names and addresses at which a coordinator is always reachable from its own machine. */
const LOCAL_NAMES = { dnsNames: ['localhost'], ipAddresses: ['127.0.0.1', '::1'] }

export interface CoordinatorCredentialsNeeds extends CredentialRenewerNeeds {
  ca: CertificateAuthority
}

/**
 * Creates the coordinator's credentials, which its own CA issues. They are renewed like a worker's credentials, except that the renewal
 * happens in-process and without name validation. If the certificate is revoked, the coordinator issues itself a new one.
 */
export function createCoordinatorCredentials(
  needs: CoordinatorCredentialsNeeds,
  options: Omit<CredentialRenewerOptions, 'role'>,
): RenewableCredentials & Component {
  return new CoordinatorCredentials(needs, { ...options, role: 'coordinator' })
}

class CoordinatorCredentials extends CredentialRenewer {
  readonly #ca: CertificateAuthority
  #unsubscribe: (() => void) | undefined

  constructor(needs: CoordinatorCredentialsNeeds, options: CredentialRenewerOptions) {
    super(needs, authoritySource(needs.ca, options.nodeId), options)
    this.#ca = needs.ca
  }

  override async start(signal: AbortSignal): Promise<void> {
    await super.start(signal)
    this.#unsubscribe = followAuthority(this.#ca, this)
  }

  override async stop(): Promise<void> {
    this.#unsubscribe?.()
    await super.stop()
  }
}

/** Renews a coordinator's certificate when its own CA revokes it or is rotated. @returns a function that stops this */
export function followAuthority(ca: CertificateAuthority, credentials: RenewableCredentials): () => void {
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

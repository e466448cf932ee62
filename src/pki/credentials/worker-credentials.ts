import type { CertificateSource } from './certificate-source.ts'
import { EnrolmentClient, type EnrolmentClientNeeds, type EnrolmentClientOptions } from './enrolment-client.ts'
import { type CredentialRenewerNeeds, type CredentialRenewerOptions, CredentialRenewer } from './credential-renewer.ts'

export interface WorkerCredentialsNeeds extends CredentialRenewerNeeds, EnrolmentClientNeeds {
  /** Returns this node's own CA while the node leads the cluster. That CA is then used instead of the network. */
  ownAuthority?: () => CertificateSource | undefined
}

export type WorkerCredentialsOptions = CredentialRenewerOptions & EnrolmentClientOptions

/**
 * Creates a worker's credentials. They are obtained from a coordinator by the first available method: a join token, a shared key file, this
 * machine's join secret, or manual approval.
 * @throws {PkiError} P2P_PKI_TOKEN_INVALID if the token is malformed
 */
export function createWorkerCredentials(
  needs: WorkerCredentialsNeeds,
  options: WorkerCredentialsOptions,
): CredentialRenewer {
  // A node that can lead is promoted by the leader's decision, never at its own request.
  const client = new EnrolmentClient(needs, { ...options, role: needs.ownAuthority ? 'worker' : options.role })
  const current = (): CertificateSource => needs.ownAuthority?.() ?? client
  const source: CertificateSource = {
    token: client.token,
    addresses: client.addresses,
    obtain: (requested, signal) => (requested.renewFrom === undefined ? current() : client).obtain(requested, signal),
    trust: (material, signal) => current().trust(material, signal),
    release: () => client.release(),
  }
  return new CredentialRenewer(needs, source, options)
}

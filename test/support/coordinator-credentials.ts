import { authoritySource, type CertificateAuthority, followAuthority } from '../../src/pki/coordinator/index.ts'
import {
  CredentialRenewer,
  type CredentialRenewerNeeds,
  type CredentialRenewerOptions,
} from '../../src/pki/credentials/credential-renewer.ts'

type CoordinatorCredentialsNeeds = CredentialRenewerNeeds & { ca: CertificateAuthority }

/** Creates credentials that the coordinator's own CA issues and renews, wired as in a node that leads. */
export function createCoordinatorCredentials(
  needs: CoordinatorCredentialsNeeds,
  options: Omit<CredentialRenewerOptions, 'role'>,
): CredentialRenewer {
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

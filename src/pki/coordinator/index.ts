export { AcmeClient, generateAccountKey } from '../acme-client/acme-client.ts'
export type { AcmeServerNeeds } from '../acme-server/acme-context.ts'
export { createAcmeServer } from '../acme-server/acme-server.ts'
export { type ChallengeProbeOptions, createChallengeProbes } from '../acme-server/challenge-probes.ts'
export { Bans } from '../authority/bans.ts'
export {
  type CertificateAuthority,
  type CertificateAuthorityNeeds,
  type CertificateAuthorityOptions,
  createCertificateAuthority,
} from '../authority/certificate-authority.ts'
export type { Admission, IssuedChain, IssueRequest } from '../authority/certificate-issuer.ts'
export { mayBeCalledBack } from '../address.ts'
export {
  authoritySource,
  createCoordinatorCredentials,
  followAuthority,
  type CoordinatorCredentialsNeeds,
} from '../authority/coordinator-credentials.ts'
export { createEnrolment, type EnrolmentNeeds, type EnrolmentOptions } from '../enrolment/enrolment.ts'
export { createPeerAuthority, issuePeerCertificate } from '../authority/peer-authority.ts'
export { RevocationLog } from '../authority/revocation-log.ts'
export { type CaRotationDriver, createCaRotation } from '../rotation/ca-rotation.ts'
export { watchTrustEvents } from '../authority/trust-events.ts'

export { AcmeClient, generateAccountKey } from '../acme-client/acme-client.ts'
export { AcmeServer } from '../acme-server/acme-server.ts'
export { createChallengeProbes } from '../acme-server/challenge-probes.ts'
export { Bans } from '../authority/bans.ts'
export {
  type CertificateAuthority,
  type CertificateAuthorityOptions,
  createCertificateAuthority,
} from '../authority/certificate-authority.ts'
export { mayBeCalledBack } from '../address.ts'
export { authoritySource, followAuthority } from '../authority/coordinator-credentials.ts'
export { createEnrolment, type EnrolmentNeeds, type EnrolmentOptions } from '../enrolment/enrolment.ts'
export { createPeerAuthority, issuePeerCertificate } from '../authority/peer-authority.ts'
export { RevocationLog } from '../authority/revocation-log.ts'
export { CaRotationDriver } from '../rotation/ca-rotation.ts'
export { watchTrustEvents } from '../authority/trust-events.ts'

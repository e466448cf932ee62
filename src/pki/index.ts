export type { ResolveHost } from './enrolment/address-proof.ts'
export { type ChallengeServer, listenChallenge, type ListenChallenge } from './credentials/challenge-server.ts'
export { type ChallengeTarget, fetchChallenge, type FetchChallenge } from './challenge.ts'
export { RECALLED_MAX, SEALED_LENGTH_MAX } from './contract/enrolment.ts'
export type { EnrolmentDial, EnrolmentSession } from './credentials/coordinator-session.ts'
export { formatMachineJoinSecret, type MachineJoinSecret, parseMachineJoinSecret } from './machine-join-secret.ts'
export type { CertificateSource } from './credentials/certificate-source.ts'
export type { JoinStatus } from './credentials/join-status.ts'
export { formatJoinToken, type JoinToken, parseJoinToken } from './join-token.ts'
export type { CredentialRenewerOptions } from './credentials/credential-renewer.ts'
export type { IdentityTrust, RenewableCredentials } from './credentials/renewable-credentials.ts'
export type { IdentityEntries } from './credentials/identity-store.ts'
export { rootFingerprints } from './succession.ts'
export {
  createWorkerCredentials,
  type WorkerCredentialsNeeds,
  type WorkerCredentialsOptions,
} from './credentials/worker-credentials.ts'
export { type CertificateFacts, readCertificate, rootFingerprint } from './x509/certificate-facts.ts'

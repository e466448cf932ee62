export { betterAddresses, interfaceKind, localAddresses, orderForPeer } from './addresses.ts'
export { INDISPENSABLE, type MethodPriority } from './fit-record.ts'
export { type FormerMember, Gossip, type GossipOptions, type GossipStats } from './gossip.ts'
export { createMemberRevocations, type MemberRevocations, type RevocationSource } from './member-revocations.ts'
export type { RecordPatch } from './own-record.ts'
export { PathMonitor } from './path-monitor.ts'
export { PathOptimiser } from './path-optimiser.ts'
export {
  createRecordSigner,
  createRecordVerifier,
  createVerifiedChains,
  type VerifiedChains,
} from './record-signature.ts'
export type { SignedRecord } from './swim/message.ts'
export { renewUntrustedChannels } from './channel-renewal.ts'

export {
  betterAddresses,
  interfaceKind,
  type LocalAddressOptions,
  localAddresses,
  orderForPeer,
} from './addresses.ts'
export { INDISPENSABLE, type MethodPriority } from './fit-record.ts'
export {
  type Acquaintable,
  createGossip,
  type FormerMember,
  type Gossip,
  type GossipNeeds,
  type GossipOptions,
  type GossipStats,
} from './gossip.ts'
export { createMemberRevocations, type MemberRevocations, type RevocationSource } from './member-revocations.ts'
export type { RecordPatch } from './own-record.ts'
export { createPathMonitor } from './path-monitor.ts'
export { createPathOptimiser, type PathOptimiserNeeds } from './path-optimiser.ts'
export {
  createRecordSigner,
  createRecordVerifier,
  createVerifiedChains,
  
  
  type RecordVerifierNeeds,
  type CachingVerifier,
  type VerifiedChains,
} from './record-signature.ts'
export type { SignedRecord } from './swim/message.ts'
export type { KnownMember } from './swim/swim.ts'
export { type ChannelRenewalNeeds, renewUntrustedChannels } from './channel-renewal.ts'

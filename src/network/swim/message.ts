import type { NodeId } from '../../base/cluster/identity.ts'
import type { MemberStatus, NodeRecord } from '../../base/cluster/member.ts'

/** Wire form of a signed node record. It is relayed byte for byte. */
export interface RecordEnvelope {
  /** Canonical JSON of the NodeRecord. */
  bytes: Uint8Array
  signature: Uint8Array
  /** PEM, leaf first, without the root. */
  certificateChainPem: string
}

/** A verified record with its envelope. Immutable. */
export interface SignedRecord {
  readonly record: NodeRecord
  readonly envelope: RecordEnvelope
}

/** One node's view of a member, without the record itself. */
export interface DigestEntry {
  nodeId: NodeId
  incarnation: number
  status: MemberStatus
  recordVersion: number
}

/** `seq` matches a response to its probe and is meaningful only to the prober. */
export type Ping = { type: 'ping'; seq: number }
/** Asks the receiver to ping `target` and relay the ack. If no ack arrives in time, the receiver responds with a nack. */
export type PingReq = { type: 'ping-req'; seq: number; target: NodeId }
export type Ack = { type: 'ack'; seq: number }
/** The relaying member is healthy but got no response from the target (Lifeguard section 4.1). */
export type Nack = { type: 'nack'; seq: number }
/** A claim by the node `from` that a member is suspect. `isRefused` means that the member refused that node's connections. */
export type Suspect = { type: 'suspect'; nodeId: NodeId; incarnation: number; from: NodeId; isRefused: boolean }
/**
 * Announces that the member is alive with this incarnation and record version. A receiver that lacks that version pulls the record from the
 * sender.
 */
export type Alive = { type: 'alive'; nodeId: NodeId; incarnation: number; recordVersion: number }
/** If `from` is the member itself, the member left voluntarily. */
export type DeadMessage = { type: 'dead'; nodeId: NodeId; incarnation: number; from: NodeId }
/**
 * Opens a state exchange. If the receiver's hash differs, the receiver responds with a summary. If its digest is short, it sends the digest
 * instead.
 */
export type Sync = { type: 'sync'; hash: string }
/**
 * The sender's view, divided into `2 ** bits` buckets of members with one hash per bucket. The receiver replies with a digest of the buckets
 * that differ.
 */
export type Summary = { type: 'summary'; bits: number; hashes: Uint8Array }
/**
 * The sender's view of some members. If `covers` is set, the digest lists every member in those buckets. Otherwise it lists only the entries
 * that the receiver lacks.
 */
export type Digest = { type: 'digest'; covers?: { bits: number; buckets: number[] }; entries: DigestEntry[] }
export type Pull = { type: 'pull'; nodeIds: NodeId[] }
export type RecordMessage = { type: 'record'; incarnation: number; status: MemberStatus; envelope: RecordEnvelope }

export type Rumour = Suspect | Alive | DeadMessage
export type Message = Ping | PingReq | Ack | Nack | Rumour | Sync | Summary | Digest | Pull | RecordMessage

import type { NodeId } from '../../base/cluster/identity.ts'
import type { MemberStatus } from '../../base/cluster/member.ts'
import type { Message } from './message.ts'

/** Actions that the state machine asks its caller to perform. */
export type SwimOutput =
  /** Send over the open channel, or open one if there is none. */
  | { type: 'send'; to: NodeId; messages: Message[] }
  /** Open a channel if there is none. The state exchange follows automatically. */
  | { type: 'connect'; nodeId: NodeId }
  /** Close the channel, because the member is dead or has left, or because probes on this channel get no response. */
  | { type: 'disconnect'; nodeId: NodeId }
  /** Status, incarnation or record changed; `previous` is undefined for a member seen for the first time. */
  | { type: 'changed'; nodeId: NodeId; previous: MemberStatus | undefined }
  /** Other nodes hold a higher version of this node's record. Publish the record with an even higher version. */
  | { type: 'outranked'; recordVersion: number }

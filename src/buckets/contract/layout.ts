import { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Internal } from '../../base/json/field-names.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { MISSING_OBJECTS } from './bucket-schemas.ts'

/** The nodes that hold a bucket with three copies. The leader stores it, and sends it to those nodes. A single copy has none. See ADR 80. */
export interface BucketLayout {
  /** Identifies one period with three copies. Servers of different epochs cannot connect. */
  epoch: number
  /** Increases with every change. */
  revision: number
  /** `starting`: the first copy still runs alone, while the other servers start. `merging`: writes have stopped, so that one copy can remain. */
  phase: 'starting' | 'joined' | 'merging'
  /** A replacement takes the position of its predecessor, so that the others keep their tunnels. */
  copies: readonly BucketCopy[]
  /** The node whose copy remains if only one does. It is complete, and was among the last to serve. */
  kept: NodeId
}

export interface BucketCopy {
  nodeId: NodeId
  /** Identifies the data that was begun for this copy. Whatever else the node has is set aside. */
  dataId: number
  /** The ID that Garage has generated and stored with its data. Absent until the server has started. */
  serverId?: string | undefined
  /** Whether it has received the objects from before it was added. Only then does it answer requests. */
  isComplete: boolean
  /** What it is receiving: first the list of objects, and then their contents. */
  receives?: 'index' | 'blocks' | undefined
}

const SERVER_ID = z.string().regex(/^[0-9a-f]{64}$/)

/** A node's report on its server. */
export const BUCKET_REPORT = z.object({
  /** See {@link dutyOf}. The other fields hold only for this duty. */
  duty: z.string().max(64),
  serverId: SERVER_ID.optional(),
  /** Of Garage, if its build states one. */
  version: z.string().max(32).optional(),
  isServing: z.boolean(),
  /** Whether it is about to serve, so that a rollout should wait for it. */
  isStarting: z.boolean(),
  /** The servers to which it has sent its index since it last connected to them. */
  sentTo: z.array(SERVER_ID).max(8),
  /** Set once a copy that receives blocks has all of them. */
  hasBlocks: z.boolean(),
  failure: z.string().transform(cutReason).optional(),
  usage: z.object({ objects: z.int(), sizeBytes: z.int(), isDiskFull: z.boolean() }).optional(),
  /** The objects that are listed but cannot be read, because no copy has all of their contents. */
  missing: MISSING_OBJECTS.optional(),
})
export type BucketReport = Internal<typeof BUCKET_REPORT>

export function copyOn(layout: BucketLayout | undefined, nodeId: NodeId): BucketCopy | undefined {
  return layout?.copies.find((copy) => copy.nodeId === nodeId)
}

export function completeNodes(layout: BucketLayout | undefined): NodeId[] {
  return layout?.copies.flatMap(({ nodeId, isComplete }) => (isComplete ? nodeId : [])) ?? []
}

/** Returns the layout under which a node's server runs, or undefined if it runs alone. */
export function layoutFor(layout: BucketLayout | undefined, nodeId: NodeId): BucketLayout | undefined {
  const own = copyOn(layout, nodeId)
  const isAlone = !own || (layout?.phase === 'starting' && own.isComplete)
  return isAlone ? undefined : layout
}

/** Sums up what a node's server was started for. Another duty needs a restart. */
export function dutyOf(planned: BucketLayout | undefined, nodeId: NodeId): string {
  const layout = layoutFor(planned, nodeId)
  if (!layout) return 'alone'
  return [layout.epoch, copyOn(layout, nodeId)?.dataId, layout.phase === 'merging'].join()
}

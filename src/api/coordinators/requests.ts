import { z } from 'zod'
import { isNodeId } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

/** etcd recommends at most seven members. */
const NODES_MAX = 7

const NODE_IDS = z.array(z.string().refine(isNodeId, 'is not a valid node ID')).max(NODES_MAX)

const isDistinct = (nodeIds: readonly string[]): boolean => new Set(nodeIds).size === nodeIds.length

export const ADD_COORDINATORS_BODY = z
  .strictObject({
    nodes: NODE_IDS.default([]),
    voters: NODE_IDS.default([]).register(SCHEMA_DOCS, {
      description: 'Workers that run etcd for the quorum, but never become the leader',
    }),
  })
  .refine(({ nodes, voters }) => nodes.length + voters.length > 0, 'must name at least one node')
  .refine(({ nodes, voters }) => isDistinct([...nodes, ...voters]), 'must not name a node twice')

export const REMOVE_COORDINATORS_BODY = z.strictObject({
  nodes: NODE_IDS.min(1).refine(isDistinct, 'must not name a node twice'),
})

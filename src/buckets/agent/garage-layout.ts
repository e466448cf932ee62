/* Makes Garage's own layout, which says which servers store the objects, match the one in the node's plan. */
import { z } from 'zod'
import type { BucketLayout } from '../contract/layout.ts'
import type { GarageAdmin, GarageCluster } from './garage-admin.ts'

/** Garage uses this only to weigh the servers against each other, and each of ours stores everything. */
const CAPACITY_BYTES = 2 ** 40

const NODE_INFO = z.object({ nodeId: z.string(), garageVersion: z.string() })

/** Returns a server's ID, and its version unless its build states only a commit. */
export async function identityOf(admin: GarageAdmin): Promise<{ serverId: string; version: string | undefined }> {
  const { nodeId, garageVersion } = await admin.callOn('self', 'GetNodeInfo', NODE_INFO)
  const [, version] = /^(?:\w+:)?v?(\d{1,4}\.\d{1,4}\.\d{1,4})/.exec(garageVersion) ?? []
  return { serverId: nodeId, version }
}

/** Has a server without copies store everything itself. */
export async function startAlone(admin: GarageAdmin): Promise<void> {
  if ((await admin.health()) === 'whole') return
  const { serverId } = await identityOf(admin)
  await applyRoles(admin, await admin.cluster(), [serverId], 0)
}

/** Whether Garage stores the objects on the servers of a layout, and on no others. */
export function hasLayout(cluster: GarageCluster, { copies }: BucketLayout): boolean {
  return copies.every(({ serverId }) => cluster.nodes.some(({ id, role }) => id === serverId && role))
}

/** Call it on only one of the servers. It does nothing until all of them have an ID. */
export async function updateLayout(admin: GarageAdmin, cluster: GarageCluster, layout: BucketLayout): Promise<void> {
  const serverIds = layout.copies.flatMap(({ serverId }) => serverId ?? [])
  if (serverIds.length < layout.copies.length) return

  // A node that starts without a leader may have an outdated plan.
  if (cluster.nodes.some(({ role }) => Number(role?.tags[0]) > layout.revision)) return
  // Once another copy is complete, the first layout exists, and this server is about to receive it.
  if (cluster.layoutVersion === 0 && layout.copies.filter(({ isComplete }) => isComplete).length > 1) return

  if (!hasLayout(cluster, layout)) await applyRoles(admin, cluster, serverIds, layout.revision)
  else if (cluster.nodes.some(({ draining }) => draining)) {
    // Otherwise Garage would wait forever for the server that was replaced.
    const body = { version: cluster.layoutVersion, allowMissingData: false }
    await admin.call('ClusterLayoutSkipDeadNodes', { body, tolerated: 400 })
  }
}

async function applyRoles(
  admin: GarageAdmin,
  cluster: GarageCluster,
  serverIds: readonly string[],
  revision: number,
): Promise<void> {
  const kept = serverIds.map((id) => ({ id, zone: id.slice(0, 16), capacity: CAPACITY_BYTES, tags: [`${revision}`] }))
  const removed = cluster.nodes.flatMap(({ id, role }) => (role && !serverIds.includes(id) ? { id, remove: true } : []))

  // An interrupted attempt may have staged other roles.
  if (cluster.layoutVersion > 0) await admin.call('RevertClusterLayout', { body: {} })
  await admin.call('UpdateClusterLayout', { body: { roles: [...kept, ...removed] } })
  await admin.call('ApplyClusterLayout', { body: { version: cluster.layoutVersion + 1 } })
}

import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { type BackupCover, destinationOf, type ServiceBackupStatus } from '../contract/service-backups.ts'
import type { DataKind } from './backup-advice.ts'
import type { PlanNode } from '../../deploy/plan/plan-node.ts'

/** One repository of a data directory. */
export interface BackupStore {
  /** The destination: `node:NAME`, a directory or a URL. */
  to: string
  /** The most recent state that it can restore. Absent if it has no usable backup. */
  latest?: string | undefined
  /** Set if the repository is missing, or its node has been reinstalled. */
  isMissing?: boolean
  /** For a directory: the node whose data is on the same disk. */
  onDiskOf?: NodeId | undefined
}

/** A data directory and its backups. */
export interface BackedUpData extends DataKind {
  name: string
  services: readonly string[]
  /** The nodes that have the data. */
  nodes: readonly NodeId[]
  hasData: boolean
  /** Absent if no backups are scheduled. The flags say who has chosen the destination. A default one changes its node automatically, to stay apart from the data. */
  schedule?:
    | { isDefault: boolean; isContinuous: boolean; isFromFile?: boolean | undefined; isFailing?: boolean }
    | undefined
  /** Set if the last backup has copied the files of a running database. */
  inconsistency?: { text: string; fix: string } | undefined
  /** Set if a user has ended its schedule. */
  isUnset?: boolean
  /** Set if its node no longer has it. */
  isLost?: boolean
  verification?: ServiceBackupStatus['verification']
  /** The current repository first, then earlier ones. */
  stores: readonly BackupStore[]
}

const BEST_FIRST: readonly BackupCover['state'][] = ['elsewhere', 'same-machine', 'unavailable']

/**
 * Says whether data has a usable backup on another machine, where, and from when. To ask about a move, change `data.nodes`. To ask about
 * the loss of a node, mark it as dead or leave it out.
 */
export function backupCover(
  data: Pick<BackedUpData, 'nodes' | 'stores'>,
  nodes: readonly Pick<PlanNode, 'nodeId' | 'status'>[],
): BackupCover {
  const covers = data.stores.flatMap((store) => {
    const { to, latest, isMissing } = store
    if (latest === undefined) return []
    const nodeId = storeNode(store)
    const isThere = !isMissing && (nodeId === undefined || isOnline(nodes.find((node) => node.nodeId === nodeId)))
    const isBeside = nodeId !== undefined && data.nodes.includes(nodeId)
    const state = !isThere ? 'unavailable' : isBeside ? 'same-machine' : 'elsewhere'
    return { state, to, latest, ...(nodeId !== undefined && { node_id: nodeId }) } as const
  })
  covers.sort(
    (a, b) => BEST_FIRST.indexOf(a.state) - BEST_FIRST.indexOf(b.state) || Date.parse(b.latest) - Date.parse(a.latest),
  )
  return covers[0] ?? { state: 'none' }
}

/** Returns a lookup of the latest time that a usable backup of a service's data can restore. It lists the data at most once. */
export function backupTimes(
  listData: () => readonly BackedUpData[],
  nodes: Parameters<typeof backupCover>[1],
): (service: string) => number | undefined {
  let all: readonly BackedUpData[] | undefined
  return (service) => {
    all ??= listData()
    const data = all.find(({ services }) => services.includes(service))
    const { state, latest } = data ? backupCover(data, nodes) : {}
    return state === 'unavailable' || latest === undefined ? undefined : Date.parse(latest)
  }
}

/** Returns the node with which a repository would be lost, if there is one. */
export function storeNode({ to, onDiskOf }: BackupStore): NodeId | undefined {
  const destination = destinationOf(to)
  return destination.kind === 'node' ? destination.nodeId : onDiskOf
}

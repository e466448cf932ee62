import type { NodeId } from '../../base/cluster/identity.ts'
import type { UnusedDataAdmin, StoredData } from '../../data/contract/unused-data.ts'
import { deploymentOf } from '../plan/index.ts'
import { dataDirectories } from './data-directories.ts'
import type { DesiredState } from './desired-state.ts'

export interface VolumeListNeeds {
  state: Pick<DesiredState, 'plans' | 'directories'>
  unusedData: Pick<UnusedDataAdmin, 'list'>
  /** Resolves to undefined if the node does not answer in time. */
  measure: (directory: string, nodeId: NodeId) => Promise<{ sizeBytes: number; hasData: boolean } | undefined>
  lastBackupOf: (directory: string) => string | undefined
  isMeasured?: ((row: StoredData) => boolean) | undefined
}

/** Joins the data directories that services use with the unused data that the nodes find on their disks. */
export async function listVolumes(needs: VolumeListNeeds): ReturnType<UnusedDataAdmin['listAll']> {
  const { state, unusedData, measure, lastBackupOf, isMeasured = () => true } = needs
  const plans = state.plans()
  const used = dataDirectories(plans)
  const records = new Map(state.directories().map((record) => [record.directory, record]))
  const row = (directory: string, nodeId: NodeId, kind: StoredData['state']): StoredData => ({
    directory,
    project: records.get(directory)?.project ?? used.get(directory)?.deployment.project,
    volumes: Object.keys(records.get(directory)?.volumes ?? {}),
    services: [],
    node_id: nodeId,
    state: kind,
    size_bytes: null,
  })
  const expected = [...used.values()].flatMap(({ name, services, nodes }) => {
    const users = plans.filter(({ service }) => services.includes(service))
    return nodes.map((nodeId) => {
      const places = users.flatMap(({ data = [] }) => data.filter((place) => place.nodeId === nodeId))
      const entry = row(name, nodeId, places.some(({ isLost }) => isLost) ? 'lost' : 'in-use')
      // A service with volumes has a place for its data even while its own data directory is empty.
      const hasData = places.some(({ hasOwnData }) => hasOwnData ?? users.some((plan) => !deploymentOf(plan).volumes))
      return { entry: { ...entry, services, last_backup: lastBackupOf(name) }, hasData }
    })
  })
  const rows: StoredData[] = []
  const measuring = [...Map.groupBy(expected, ({ entry }) => entry.node_id).values()].map(async (ofNode) => {
    // Measuring reads the disk, so each node measures one directory at a time.
    for (const { entry, hasData } of ofNode) {
      const size =
        entry.state === 'lost' || !isMeasured(entry) ? undefined : await measure(entry.directory, entry.node_id)
      if (entry.volumes.length > 0 || (size?.hasData ?? hasData))
        rows.push({ ...entry, size_bytes: size?.sizeBytes ?? null })
    }
  })
  const [unused] = await Promise.all([unusedData.list(), ...measuring])
  for (const { service: directory, node_id: nodeId, kind, id, size_bytes: sizeBytes } of unused.copies) {
    // The backups of a directory that is in use elsewhere do not hold this data.
    const lastBackup = kind === 'left-behind' && !used.has(directory) ? lastBackupOf(directory) : undefined
    rows.push({ ...row(directory, nodeId, kind), size_bytes: sizeBytes, copy_id: id, last_backup: lastBackup })
  }
  for (const { directory, place } of records.values()) {
    if (place && !used.has(directory) && unused.silent_nodes.some(({ node_id: nodeId }) => nodeId === place.nodeId))
      rows.push({ ...row(directory, place.nodeId, 'left-behind'), last_backup: lastBackupOf(directory) })
  }
  const keyOf = ({ project = '', directory, state: kind, node_id: nodeId }: StoredData): string =>
    `${project} ${directory} ${kind} ${nodeId}`
  return { directories: rows.sort((a, b) => keyOf(a).localeCompare(keyOf(b))), silent_nodes: unused.silent_nodes }
}

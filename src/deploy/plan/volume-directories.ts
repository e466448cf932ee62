import { hash } from 'node:crypto'
import type { NodeId } from '../../base/cluster/identity.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { completeNodes, copyOn } from '../../buckets/contract/layout.ts'
import type { Volume } from '../../service/contract/volume.ts'
import type { Deployment } from '../contract/deployment.ts'
import { directoriesOf } from '../contract/volumes.ts'
import { groupsOf } from './groups.ts'
import type { DataPlace, ServicePlan } from './service-plan.ts'

/** What the coordinator remembers about a data directory of a project. The record outlives the services that use the directory. */
export interface DirectoryRecord {
  directory: string
  project: string
  /** The folder of each volume, by the volume's name. */
  volumes: Readonly<Record<string, string>>
  /** Folders that only a container's manifest lists. A volume that is mounted under such a name adopts the folder. */
  unnamed?: readonly string[]
  /** Set once the database that has written it is removed. */
  database?: Deployment['database']
  /** Set once the bucket that has written it is removed. */
  bucket?: Deployment['bucket']
  /** The copies that it had then. It returns with them, so that it still depends on no single machine. */
  bucketLayout?: ServicePlan['bucketLayout']
  /** The names of the secrets of that database or bucket. */
  secrets?: Deployment['secrets']
  /** The kept paths of the removed services that have used it, by service. */
  kept?: Readonly<Record<string, Deployment['keep']>>
  /** Absent until a service that uses the directory has been placed. */
  place?: Pick<DataPlace, 'nodeId' | 'installation'>
}

export interface VolumeRequest {
  service: string
  project: string
  isContainer: boolean
  /** Names of the project's volumes, by the names that the service uses. */
  volumes: Readonly<Record<string, string>>
}

/** Finds each requested volume, or chooses a folder for a new one. No volume ever changes its directory or folder. */
export function resolveVolumes(request: VolumeRequest, records: readonly DirectoryRecord[]): Record<string, Volume> {
  const { service, project } = request
  const known = records
    .filter((record) => record.project === project)
    .sort((a, b) => Number(b.directory === service) - Number(a.directory === service))
  const volumes = known.flatMap(({ directory, volumes: folders }) =>
    Object.entries(folders).map(([name, folder]) => ({ name, directory, folder })),
  )
  const isTaken = (directory: string, folder: string): boolean =>
    volumes.some((volume) => volume.directory === directory && volume.folder === folder)
  const create = (local: string, name: string): Volume => {
    const earlier = known.find(({ directory, unnamed }) => unnamed?.includes(local) && !isTaken(directory, local))
    // A program can write to its own data directory, and could replace a volume in it with a link to another place.
    const directory = earlier?.directory ?? (request.isContainer ? service : sharedDirectoryOf(project))
    const volume = { name, directory, folder: isTaken(directory, local) ? withSuffix(local, '-', name) : local }
    volumes.push(volume)
    return volume
  }
  return Object.fromEntries(
    Object.entries(request.volumes).map(([local, name]) => [
      local,
      volumes.find((volume) => volume.name === name) ?? create(local, name),
    ]),
  )
}

/** Returns the name of the data directory for the volumes of a project's programs. */
export function sharedDirectoryOf(project: string): string {
  const name = `${project}_volumes`
  return name.length <= 63 ? name : withSuffix(project, '_', project)
}

function withSuffix(name: string, separator: string, unique: string): string {
  return `${name.slice(0, 54)}${separator}${hash('sha256', unique).slice(0, 8)}`
}

function hasVolumes({ volumes, unnamed = [] }: DirectoryRecord): boolean {
  return Object.keys(volumes).length + unnamed.length > 0
}

/** Returns the records that change when a plan is stored. */
export function changedRecords(
  { service, deployments, data, bucketLayout }: ServicePlan,
  recordOf: (directory: string) => DirectoryRecord | undefined,
): DirectoryRecord[] {
  const held = data?.find(({ nodeId }) => !bucketLayout || nodeId === bucketLayout.kept)
  const project = deployments.findLast((deployment) => deployment.project !== undefined)?.project
  const mounted = deployments.flatMap(({ volumes = {} }) => Object.values(volumes))
  return [...new Set(deployments.flatMap(directoriesOf))].flatMap((directory) => {
    const found = recordOf(directory)
    // A name that another project once used must not make this project's volumes the other's.
    const isFormer = directory === service && project !== undefined && found?.project !== project
    const before = isFormer && found && !hasVolumes(found) ? undefined : found
    const added = mounted.filter(
      (volume) => volume.directory === directory && ownValue(before?.volumes ?? {}, volume.name) === undefined,
    )
    const isMoved = held !== undefined && held.nodeId !== before?.place?.nodeId
    const isPlaced = isMoved || (held?.installation !== undefined && held.installation !== before?.place?.installation)
    const owner = before?.project ?? project
    if (owner === undefined || (added.length === 0 && !isPlaced)) return []
    // An empty data directory must not tie a later deploy to this node.
    if (!before && added.length === 0 && mounted.length > 0 && !held?.hasOwnData) return []
    // A service outside the project has only the name in common with the directory.
    if (directory === service && project === undefined && isMoved && deployments.every(({ network }) => !network))
      return []
    const place = held &&
      isPlaced && { nodeId: held.nodeId, ...(held.installation && { installation: held.installation }) }
    const volumes = { ...before?.volumes, ...Object.fromEntries(added.map(({ name, folder }) => [name, folder])) }
    return { ...before, directory, project: owner, volumes, ...(place && { place }) }
  })
}

/** Returns the copies with which a removed bucket continues if it is deployed again. */
export function rememberedLayout(
  { service, project }: Pick<Deployment, 'service' | 'project'>,
  records: readonly DirectoryRecord[],
): ServicePlan['bucketLayout'] {
  return records.find((record) => record.directory === service && record.project === project)?.bucketLayout
}

/** Returns the record after the data on one node was deleted, or undefined if none is left. A removed bucket then continues from another copy. */
export function recordWithout(record: DirectoryRecord, nodeId: NodeId): DirectoryRecord | undefined {
  const { bucketLayout, ...rest } = record
  if (record.place?.nodeId !== nodeId) return copyOn(bucketLayout, nodeId) ? rest : record

  const other = completeNodes(bucketLayout).find((each) => each !== nodeId)
  return other === undefined ? undefined : { ...rest, place: { nodeId: other } }
}

/** The data that a deployment and its group would use. */
export interface GroupData {
  /** The plans of the group's members, including the service itself if it is deployed. */
  members: ServicePlan[]
  /** The names of the data directories on each node. More than one node means that the group cannot run. */
  directories: Map<NodeId, string[]>
  /** Where the service has to run because of data that it does not use yet. */
  place: DataPlace | undefined
}

export function groupDataOf(
  next: Deployment,
  plans: readonly ServicePlan[],
  records: readonly DirectoryRecord[],
): GroupData {
  const names = groupsOf([...plans.flatMap(({ deployments }) => deployments), next]).get(next.service)
  const members = plans.filter(({ service }) => names?.includes(service))
  const own = plans.find(({ service }) => service === next.service)
  const used = directoriesOf(next)
  // A plan knows better than a record, and a service that is deployed is free to leave an empty data directory.
  const remembered = records.filter(
    ({ directory, project }) =>
      used.includes(directory) &&
      project === next.project &&
      !(directory === next.service && own && !next.volumes) &&
      !members.some((plan) => plan.data && plan.deployments.flatMap(directoriesOf).includes(directory)),
  )
  const held = [
    ...members.flatMap(({ service, data = [] }) => data.map((place) => ({ directory: service, place }))),
    ...remembered.flatMap(({ directory, place }) => (place ? { directory, place } : [])),
  ]
  const directories = new Map<NodeId, string[]>()
  for (const { directory, place } of held)
    directories.set(place.nodeId, [...(directories.get(place.nodeId) ?? []), directory])
  // A new volume is not lost when its node was reinstalled before the volume existed.
  const mounted = held.find(({ directory }) => {
    const plan = members.find(({ service }) => service === directory)
    return (plan?.deployments.flatMap(directoriesOf) ?? [directory]).some((each) => used.includes(each))
  })
  if (own?.data || !mounted) return { members, directories, place: undefined }
  const { nodeId, installation } = mounted.place
  return { members, directories, place: { nodeId, instances: 1, ...(installation !== undefined && { installation }) } }
}

import { ownValue } from '../../base/json/own-value.ts'
import type { Manifest } from '../../service/index.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../contract/deployment.ts'
import { directoriesOf } from '../contract/volumes.ts'
import { deploymentOf, type PlanNode, type ServicePlan } from '../plan/index.ts'
import { isGone } from '../plan/plan-node.ts'
import type { DataPlace } from '../plan/service-plan.ts'
import {
  changedRecords,
  type DirectoryRecord,
  groupDataOf,
  resolveVolumes,
  sharedDirectoryOf,
} from '../plan/volume-directories.ts'
import type { DescribedDeployment } from './check-variables.ts'
import { folderRefusals } from './folder-settings.ts'

export interface VolumeContext {
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  directories: readonly DirectoryRecord[]
  manifestOf: (deployment: Deployment) => Manifest | undefined
}

/** Records the project whose containers a container must share a node with. One without a project stays in the network of `base`. */
export function withNetwork(
  deployment: Deployment,
  base: Deployment | undefined,
  manifest: Manifest | undefined,
): Deployment {
  const { project } = deployment
  const { network, hostNamespaces, mounts = {} } = manifest?.container ?? {}
  const name = network?.name
  // Containers also meet in the node's own network, and in its folders.
  const usesNode =
    hostNamespaces?.includes('network') === true || Object.values(mounts).some((path) => path.startsWith('/'))
  if (project !== undefined) return name !== undefined || usesNode ? { ...deployment, network: project } : deployment
  return name !== undefined && name === base?.network ? { ...deployment, network: name } : deployment
}

/** Returns the volumes that a service has after a request. */
export function volumesFor(
  { service, volumes, project: requested }: DeployRequest,
  base: Deployment | undefined,
  manifest: Manifest | undefined,
  context: VolumeContext,
): Deployment['volumes'] {
  if (!volumes) return base?.volumes
  const project = requested ?? base?.project
  if (project === undefined || Object.keys(volumes).length === 0) return undefined
  const records = new Map(context.directories.map((record) => [record.directory, record]))
  // The preview of a project includes plans that have not been stored.
  for (const plan of context.plans)
    for (const record of changedRecords(plan, (name) => records.get(name))) records.set(record.directory, record)
  const isContainer = manifest?.container !== undefined
  return resolveVolumes({ service, project, isContainer, volumes }, [...records.values()])
}

/** Returns the reasons why the service cannot have its volumes, or its name. */
export function volumeRefusals(
  request: DeployRequest,
  { deployment, manifest }: DescribedDeployment,
  context: VolumeContext,
): string[] {
  const { service, project } = deployment
  if (project === undefined && Object.keys(request.volumes ?? {}).length > 0)
    return ['volumes belong to a project: deploy the service with a p2p.yaml or a Compose file']

  const refusals = folderRefusals({ deployment, manifest })
  // A service's data directory is named after the service, and may already hold volumes.
  const record = context.directories.find(({ directory }) => directory === service)
  if (record && isDirectoryTaken(record, { deployment, manifest }, context)) refusals.push(holdsVolumes(record))
  if (project === undefined) return refusals

  refusals.push(...foreignDirectoryRefusals(deployment, project, context))
  refusals.push(...sharedDirectoryRefusals(deployment, project, context))
  if (deployment.count === 'every' && deployment.volumes)
    refusals.push('a volume is on one node, so the service cannot run on every node: give it a number of instances')

  if (manifest.container) refusals.push(...containerMountRefusals(deployment, manifest))
  else refusals.push(...programMountRefusals(deployment, manifest))
  return refusals
}

/** Whether the data directory with the service's name holds volumes that this service must not get. */
function isDirectoryTaken(
  record: DirectoryRecord,
  { deployment, manifest }: DescribedDeployment,
  { plans }: VolumeContext,
): boolean {
  const { service, project } = deployment
  const isOtherProject = project !== undefined && project !== record.project

  const hasVolumes = Object.keys(record.volumes).length > 0
  if (hasVolumes) {
    // The volumes belong to another project, or to all services of this one.
    if (isOtherProject || service === sharedDirectoryOf(record.project)) return true
    // A program can write to its own data directory, and so could replace the volumes in it.
    if (!manifest.container) return true
  }

  // The remaining rules apply only to a new service, which would inherit what the directory holds.
  const isDeployed = plans.some((plan) => plan.service === service)
  if (isDeployed) return false

  // A new service without a project may take over the directory only if no other service uses it.
  if (project === undefined) return plans.some((plan) => directoriesOf(deploymentOf(plan)).includes(service))
  // Unnamed volumes belong to the record's project too.
  return isOtherProject && record.unnamed !== undefined
}

/** Refuses volumes that are in the data directory of a service outside the project. */
function foreignDirectoryRefusals(deployment: Deployment, project: string, { plans }: VolumeContext): string[] {
  const directories = directoriesOf(deployment)
  const refusals: string[] = []
  for (const plan of plans) {
    // A conflict over the shared directory has its own message.
    if (plan.service === deployment.service || plan.service === sharedDirectoryOf(project)) continue

    const other = deploymentOf(plan)
    const isInProject = (other.project ?? other.network) === project
    if (!isInProject && directories.includes(other.service))
      refusals.push(
        `one of its volumes is in the data directory of ${other.service}, which is not part of ${project}: remove that service first`,
      )
  }
  return refusals
}

/** Refuses a service that has the name of its project's shared directory, or needs it while that name is taken. */
function sharedDirectoryRefusals(
  { service, volumes = {} }: Deployment,
  project: string,
  { plans, directories }: VolumeContext,
): string[] {
  const shared = sharedDirectoryOf(project)
  const needsShared = Object.values(volumes).some(({ directory }) => directory === shared)
  const isTaken =
    plans.some((plan) => plan.service === shared) ||
    directories.some((each) => each.directory === shared && each.project !== project)

  if (service === shared || (needsShared && isTaken))
    return [`the name ${shared} is needed for the volumes of ${project}: rename that service or the project`]
  return []
}

/** A container must mount every volume that it has. */
function containerMountRefusals({ volumes = {} }: Deployment, { container }: Manifest): string[] {
  const mounted = Object.values(container?.volumes ?? {})
  return Object.keys(volumes)
    .filter((name) => !mounted.includes(name))
    .map((name) => `the container does not mount the volume ${name}: write it as ${name}:/PATH`)
}

/** A program must have every volume that it mounts, or names in a `{volume:NAME}` placeholder. */
function programMountRefusals({ volumes = {}, env }: Deployment, manifest: Manifest): string[] {
  const refusals: string[] = []
  for (const name of Object.values(manifest.exec?.volumes ?? {})) {
    if (!Object.hasOwn(volumes, name))
      refusals.push(`the program mounts the volume ${name}, which it does not have: add it to its "volumes"`)
  }

  const placeholders = JSON.stringify([manifest.exec, manifest.env, env]).matchAll(/\{volume:([\w.-]+)\}/g)
  for (const name of new Set(placeholders.map(([, each = '']) => each))) {
    if (!Object.hasOwn(volumes, name)) refusals.push(`{volume:${name}} has no value: add ${name} to its "volumes"`)
  }
  return refusals
}

function holdsVolumes({ directory, project }: DirectoryRecord): string {
  return `the data directory ${directory} holds volumes of the project ${project}: give the service another name`
}

/**
 * Describes each volume of the running container whose data neither the next version nor another service would see.
 * @param skipsReplaced leaves out those at whose path a volume of the project would be mounted
 */
export function abandonedVolumes(
  before: DescribedDeployment | undefined,
  next: DescribedDeployment,
  plans: readonly ServicePlan[],
  skipsReplaced = false,
): string[] {
  if (!before || before.manifest.data === 'ephemeral') return []
  const placeOf = ({ service, volumes = {} }: Deployment, name: string): string => {
    const { directory = service, folder = name } = ownValue(volumes, name) ?? {}
    return `${directory}/${folder}`
  }
  const others = plans.filter(({ service }) => service !== next.deployment.service).map((plan) => deploymentOf(plan))
  const used = new Set([
    ...Object.values(next.manifest.container?.volumes ?? {}).map((name) => placeOf(next.deployment, name)),
    ...[next.deployment, ...others].flatMap((each) =>
      Object.keys(each.volumes ?? {}).map((name) => placeOf(each, name)),
    ),
  ])
  return Object.entries(before.manifest.container?.volumes ?? {})
    .filter(([, name]) => !used.has(placeOf(before.deployment, name)))
    .filter(
      ([path]) =>
        !skipsReplaced || !ownValue(next.deployment.volumes ?? {}, next.manifest.container?.volumes?.[path] ?? ''),
    )
    .map(
      ([path, name]) =>
        `volume ${ownValue(before.deployment.volumes ?? {}, name)?.name ?? name}, which is now mounted at ${path}`,
    )
}

/** Warns about each volume that a program is the last service to give up, as when the volume's name is changed. */
export function droppedVolumeWarnings(
  before: DescribedDeployment | undefined,
  next: Deployment,
  plans: readonly ServicePlan[],
): string[] {
  if (!before || before.manifest.container) return []
  const namesOf = ({ volumes = {} }: Deployment): string[] => Object.values(volumes).map(({ name }) => name)
  const others = plans.filter(({ service }) => service !== next.service).map((plan) => deploymentOf(plan))
  const used = [next, ...others].filter(({ project }) => project === next.project).flatMap(namesOf)
  return namesOf(before.deployment)
    .filter((name) => !used.includes(name))
    .map(
      (name) =>
        `no service will use the volume ${name}, and a volume with a new name starts empty. Its files stay: to use them again, list ${name} under "volumes"`,
    )
}

/** A service that would run on empty data, although it has earlier data or backups. */
export interface EmptyStart {
  service: string
  /** The value of the key `start-empty` that permits it. */
  consent: string
  cause: string
  /** How to keep the earlier data. */
  remedy: string
}

type Consent = Pick<DeployRequest, 'force' | 'emptyVolumes' | 'project' | 'isComplete'>

/** The consent for data that keeps its name. It holds for one generation, so that it can do no harm if it stays in the file. */
export function onceOnly({ service, generation }: Pick<Deployment, 'service' | 'generation'>): string {
  return `${service}@${generation}`
}

export function withOnlyBackups(deployment: Deployment, directory: string): EmptyStart {
  return {
    service: deployment.service,
    consent: onceOnly(deployment),
    cause: `${directory} would start empty, because only its backups remain`,
    remedy: `To get the data back, start empty and run p2p backups restore ${directory}`,
  }
}

function keyAdvice(consent: string, { project, isComplete }: Consent): string {
  return project === undefined ? '' : ` or give the service "${isComplete ? '' : 'x-p2p-'}start-empty: ${consent}"`
}

/** Adds a refusal to the plan, or a warning if the user has asked for empty data. */
export function withEmptyStart(plan: DeployPlan, { consent, cause, remedy }: EmptyStart, request: Consent): DeployPlan {
  if (request.emptyVolumes || request.force)
    return { ...plan, warnings: [...plan.warnings, `${cause}. Nothing is deleted: see p2p volumes`] }
  const message = `${cause}. ${remedy}. To start empty, which deletes nothing, use --empty-volumes${keyAdvice(consent, request)}`
  return {
    ...plan,
    refusals: [...plan.refusals, { code: 'EMPTY_DATA', message }],
    confirmations: [
      ...(plan.confirmations ?? []),
      { code: 'EMPTY_VOLUMES', message: `${plan.service}: ${cause}. ${remedy}` },
    ],
  }
}

/** Where a deployment has to run because of its group's data, and why it cannot. */
export interface GroupCheck {
  place: DataPlace | undefined
  refusals: DeployPlan['refusals']
  warnings: string[]
  confirmations?: DeployPlan['confirmations']
}

/** @param consent either option starts with empty volumes if only removed services had them, and their node is gone */
export function checkGroup(
  next: Deployment,
  { plans, nodes, directories: records }: Omit<VolumeContext, 'manifestOf'>,
  consent: Consent = {},
): GroupCheck {
  const { members, directories, place } = groupDataOf(next, plans, records)
  const refuse = (code: string, message: string): GroupCheck => ({ place, refusals: [{ code, message }], warnings: [] })
  const moving = members.find(
    ({ service, move }) => move && move.state !== 'over' && (move.group || service !== next.service),
  )
  if (moving) return refuse('P2P_DEPLOY_BUSY', `${moving.service} is being moved: wait for the move to finish`)
  if (directories.size > 1) {
    const others = records.filter((each) => each.directory !== next.service || Object.keys(each.volumes).length > 0)
    // What a removed service left in its own data directory stays there, as unused data.
    if (consent.force && others.length < records.length) {
      const check = checkGroup(next, { plans, nodes, directories: others }, consent)
      const left = records.find(({ directory }) => directory === next.service)?.place?.nodeId
      if (left === undefined || left === check.place?.nodeId || check.refusals.length > 0) return check
      const warning = `--force starts ${next.service} without the data that it left on ${left}. That data stays there: see p2p volumes`
      return { ...check, warnings: [warning, ...check.warnings] }
    }
    const where = [...directories].map(([nodeId, names]) => `${names.join(', ')} on ${nodeId}`).join(', and of ')
    return refuse(
      'P2P_DEPLOY_REFUSED',
      `services that share a volume or a network run on one node, but it would need the data of ${where}: bring the data together with p2p move, or delete what is unused with p2p data`,
    )
  }
  const node = nodes.find(({ nodeId }) => nodeId === place?.nodeId)
  if (!place || (node && !isGone(node)) || members.some(({ data }) => data))
    return { place, refusals: [], warnings: [] }
  const text = `its data is on ${place.nodeId}, which is offline`
  if (consent.emptyVolumes || consent.force) {
    const start = consent.emptyVolumes ? `${next.service} starts` : `--force starts ${next.service}`
    return { place: undefined, refusals: [], warnings: [`${start} with empty volumes, because ${text}`] }
  }
  return {
    ...refuse(
      'NO_PLACE',
      `${text}: start that node, or use --empty-volumes${keyAdvice(onceOnly(next), consent)}. --force would also start with empty volumes`,
    ),
    confirmations: [
      { code: 'EMPTY_VOLUMES', message: `The data of ${next.service} is on ${place.nodeId}, which is offline` },
    ],
  }
}

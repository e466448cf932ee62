import type { NodeId } from '../../base/cluster/identity.ts'
import { engineOf, majorVersionOf } from '../../databases/engines/recognition.ts'
import type { PackedService } from '../../databases/engines/engine.ts'
import type { Manifest } from '../../service/index.ts'
import type { Deployment, DeployRequest } from '../../deploy/contract/deployment.ts'
import type { ServicePlan } from '../../deploy/plan/index.ts'
import { refusal } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'

export interface PlannedUpgrade {
  directory: string
  nodeId: NodeId
  upgrade: { next: DeployRequest; back: DeployRequest }
}

/** Says why another major version cannot read the service's data, if it cannot. */
export function majorVersionProblem(
  plan: ServicePlan | undefined,
  { service, artifact }: Deployment,
  before: PackedService | undefined,
  next: PackedService | undefined,
): string | undefined {
  const from = majorVersionOf(before)
  const to = majorVersionOf(next)
  if (!plan?.data?.length || from === undefined || to === undefined || from === to) return undefined
  return `its data is of ${before && engineOf(before)?.upgrade?.title} ${from}, which version ${to} cannot read. To convert it and keep the old data, run: p2p data upgrade ${service} ${artifact}`
}

/** @throws {DeployError} P2P_DEPLOY_REFUSED */
export function planUpgrade(
  { name, services, deployment }: DataDirectory,
  nodeId: NodeId,
  artifact: string,
  serviceIn: (artifact: string) => PackedService | undefined,
): PlannedUpgrade {
  const before = serviceIn(deployment.artifact)
  const next = serviceIn(artifact)
  if (!next)
    throw refusal(
      name,
      `The bundle ${artifact} is unknown or has expired. Deploy again, and use the command that it prints`,
    )
  if (
    ![before, next].every(
      (each) => each && (each.manifest.container ?? each.manifest.managedDatabase) && engineOf(each)?.upgrade,
    )
  )
    throw refusal(
      name,
      `Only PostgreSQL in a container or with the key "database" can be converted. Otherwise, back ${name} up with --logical, and restore that into the new version`,
    )
  if (artifact === deployment.artifact) throw refusal(name, `${name} already runs that bundle`)
  if (services.length > 1 || Object.values(deployment.volumes ?? {}).some(({ directory }) => directory !== name))
    throw refusal(name, `${name} shares a volume with another service. Deploy it without that volume first`)
  const upgrade = {
    next: requestFor(deployment, artifact, next.manifest),
    back: requestFor(deployment, deployment.artifact, before?.manifest),
  }
  return { directory: name, nodeId, upgrade }
}

/** The image may keep its data in another volume than before, which `force` allows. */
function requestFor(
  { service, project, volumes }: Deployment,
  artifact: string,
  manifest: Manifest | undefined,
): DeployRequest {
  const mounted = Object.values(manifest?.container?.volumes ?? {})
  const kept = Object.entries(volumes ?? {}).flatMap(([local, { name }]) =>
    mounted.includes(local) || !manifest?.container ? [[local, name] as const] : [],
  )
  return {
    service,
    artifact,
    force: true,
    rights: 'admin',
    reason: 'major upgrade of PostgreSQL',
    ...(project !== undefined && { project }),
    ...(volumes && { volumes: Object.fromEntries(kept) }),
  }
}

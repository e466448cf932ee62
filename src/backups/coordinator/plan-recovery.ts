import { overrideSettings, settingsOfDirectory } from '../contract/shared-backups.ts'
import type { DeployPlan } from '../../deploy/contract/deployment.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'
import { deploymentOf, type ServicePlan } from '../../deploy/plan/index.ts'
import { directoriesIn, groupPlans } from '../../deploy/plan/move-group.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import { type DataDirectory, dataDirectories } from '../../deploy/coordinator/data-directories.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { PlannedStep } from '../../deploy/coordinator/operations/operation.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import type { RecoveredDirectory } from './data-actions.ts'

/* Plans how a deploy brings back the data of a project, on a cluster that was restored from the coordinator's backup. */

export interface RecoveryNeeds {
  state: DesiredState
  orchestrator: StoredOrchestrator
  backups: Pick<ClusterBackups, 'lost' | 'record' | 'defaults'>
}

/** Lists the lost directories of the services and their groups, unless none of them has ever had backups. */
export function lostDirectories({ state, backups }: RecoveryNeeds, { services }: ProjectRequest): DataDirectory[] {
  const plans = state.plans()
  const all = [...dataDirectories(plans).values()].filter((each) => backups.lost.isLost(each))
  if (all.length === 0) return []
  const members = services.flatMap(({ service }) => groupPlans(service, plans) ?? state.plan(service) ?? [])
  const names = new Set(members.flatMap(directoriesIn))
  const lost = all.filter(({ name }) => names.has(name))
  return lost.some(({ name }) => backups.record(name)?.settings) ? lost : []
}

/** Gives a service that is down a rollout even if it is unchanged, so that it starts after the restore. A one-off job would run again. */
export function withRecovery(
  { state, orchestrator }: RecoveryNeeds,
  preview: DeployPlan,
  lost: readonly DataDirectory[],
): DeployPlan {
  const { service, changes } = preview
  const plan = state.plan(service)
  if (lost.length === 0 || !plan || deploymentOf(plan).job?.kind === 'once') return preview
  const hasLostData = lost.some(({ services }) => services.includes(service))
  if (!hasLostData && orchestrator.get(service).healthy > 0) return preview
  const change = hasLostData
    ? { path: 'data', from: 'lost', to: 'restored from its latest backup' }
    : { path: 'run', from: 'down', to: 'after the restore' }
  const [text] = orchestrator.get(service).data?.problem?.text.split('. ') ?? []
  const warnings = preview.warnings.filter((warning) => text === undefined || !warning.startsWith(text))
  // The restore may choose another node.
  return { ...preview, ...(hasLostData && { nodes: [], warnings }), changes: [...changes, change] }
}

/**
 * Returns the step that precedes the rollouts, if one is needed. It also looks for the backups of data that is newer than the coordinator's backup.
 * @param plans the project's services, as they would be after the deploy
 */
export function recoverySteps(
  { state, backups }: RecoveryNeeds,
  { project, services, rights, emptyVolumes = false }: ProjectRequest,
  lost: readonly DataDirectory[],
  plans: readonly ServicePlan[],
): PlannedStep[] {
  const usersOf = (directory: DataDirectory) => services.filter(({ service }) => directory.services.includes(service))
  const settingsOf = (directory: DataDirectory) => {
    const chosen = rights === 'admin' ? settingsOfDirectory(directory.name, usersOf(directory)) : undefined
    if (chosen?.to !== undefined) return backups.defaults.complete(directory, chosen)

    const stored = backups.record(directory.name)?.settings
    const known = stored ?? (chosen && backups.defaults.settings)
    return known && { ...overrideSettings(known, chosen ?? {}), to: known.to }
  }
  const unknown = [...dataDirectories(plans).values()].flatMap((directory): RecoveredDirectory | [] => {
    const { name, nodes } = directory
    // An earlier attempt may have left its services stopped.
    const isNew = directory.services.every((service) => {
      const plan = state.plan(service)
      return plan ? !plan.data && deploymentOf(plan).isStopped : !backups.record(name)
    })
    const settings = settingsOf(directory) ?? backups.defaults.settings
    const isDeclined = emptyVolumes || usersOf(directory).every(({ backup }) => backup === false)
    // A preview has no backups, so it must not depend on their destination.
    if (isPreview(directory.deployment)) return []
    if (!backups.lost.isUnseen(name) || !isNew || !settings || isDeclined || nodes.length !== 1) return []
    return { name, settings, newOn: nodes[0] }
  })
  const directories = [...lost.map((each) => ({ name: each.name, settings: settingsOf(each) })), ...unknown]
  const title = lost.length > 0 ? `Restore the data of ${project}` : `Look for earlier backups of ${project}`
  return directories.length > 0 ? [{ action: 'recover', title, directories, mayStartEmpty: emptyVolumes }] : []
}

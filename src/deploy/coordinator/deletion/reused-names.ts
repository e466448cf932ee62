import { isoTime } from '../../../base/time.ts'
import { firstNames } from '../../../base/text/first-names.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { ProjectFeature } from '../projects/project-features.ts'
import type { DeletedProjects } from './deleted-projects.ts'
import {
  directoriesWithData,
  ownDirectories,
  ownSecrets,
  type PropertyNeeds,
  variableNames,
} from './project-property.ts'

const LISTED_MAX = 20

interface ReusedNameNeeds extends PropertyNeeds {
  deleted: DeletedProjects
  hasBackups: (directory: string) => boolean
  hasLimits: (project: string) => boolean
}

/** Makes a project's first plan say what it takes over from an earlier project with the same name. */
export function reusedNames(needs: ReusedNameNeeds): ProjectFeature {
  const { state, deleted } = needs
  return {
    plan: ({ project, preview }) => ({
      async prepare() {
        if (!deleted.inProgress.has(preview?.project ?? project)) return {}
        const message = 'its project is being deleted: wait for that to finish'
        return { refusals: [{ code: 'P2P_DEPLOY_REFUSED', message }] }
      },
      revise(plan) {
        const { service } = plan
        const isReturning = !state.plan(service) && state.formerProjectOf(service) === project
        return isReturning && state.dataLeftOn(service).length > 0 ? { ...plan, hasEarlierData: true } : plan
      },
      finish: () => ({ warnings: preview ? [] : firstPlanWarnings(needs, project) }),
    }),
  }
}

function firstPlanWarnings(needs: ReusedNameNeeds, project: string): string[] {
  const { state, records } = needs
  const isRunning = state.plans().some((plan) => deploymentOf(plan).project === project)
  if (isRunning || records.revisions(project).length > 0) return []

  const wasRemoved = records.get(project).knownServices.length > 0
  return wasRemoved ? [afterRemoval(needs, project)] : afterDeletion(needs, project)
}

function afterRemoval(needs: ReusedNameNeeds, project: string): string {
  const { exclusive, shared } = ownSecrets(needs, project, [project])
  const kept = [
    ...listed('the data in', directoriesWithData(needs, project)),
    ...listed('the variables', variableNames(needs.records.get(project))),
    ...listed('the secrets', [...exclusive, ...shared]),
    ...listed('the backups of', ownDirectories(needs, project).filter(needs.hasBackups)),
    'its logs, and any members, tokens, repository, previews and limits',
  ]
  return `An earlier project ${project} was removed, and this deploy inherits what it kept: ${kept.join('; ')}. To start without them, first run: p2p projects delete ${project}`
}

function afterDeletion(needs: ReusedNameNeeds, project: string): string[] {
  const earlier = needs.deleted.get(project)
  if (!earlier) return []

  const olderSecrets = needs.secrets
    .facts()
    .filter(({ name, updatedAtMs }) => name.startsWith(`${project}/`) && updatedAtMs <= earlier.atMs)
    .map(({ name }) => name)
  const kept = [...listed('the secrets', olderSecrets), 'its metrics', 'its logs and events, which members cannot read']
  if (needs.hasLimits(project)) kept.unshift('its limits')

  const day = isoTime(earlier.atMs).slice(0, 10)
  const warnings = [`An earlier project ${project} was deleted on ${day}. Kept from it: ${kept.join('; ')}`]
  for (const backups of listed('The backups of', earlier.names.filter(needs.hasBackups)))
    warnings.push(
      `${backups} are those of the deleted project, and only an admin can restore them. List them with: p2p backups ${project} --deleted`,
    )
  return warnings
}

function listed(kind: string, names: readonly string[]): string[] {
  if (names.length === 0) return []
  return [`${kind} ${firstNames(names, LISTED_MAX)}`]
}

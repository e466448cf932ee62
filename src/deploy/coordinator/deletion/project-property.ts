import { secretNamesOf } from '../../contract/deployment.ts'
import { deploymentOf } from '../../plan/index.ts'
import { directoriesIn } from '../../plan/move-group.ts'
import { sharedDirectoryOf } from '../../plan/volume-directories.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectRecord, ProjectStore } from '../projects/project-store.ts'

/* Decides which services, data and secrets are a project's alone. Only those are deleted with it. */

export interface PropertyNeeds {
  state: DesiredState
  records: ProjectStore
  secrets: SecretStore
}

/** Returns the services that a project runs, was the last to run, or has tried to start. */
export function ownServices({ state, records }: PropertyNeeds, project: string): string[] {
  const running = state.plans().filter((plan) => deploymentOf(plan).project === project)
  const removed = state.formerServicesOf(project).filter((service) => !state.plan(service))
  const unstarted = records.get(project).knownServices.filter((service) => state.lastGeneration(service) === 0)
  return [...running.map(({ service }) => service), ...removed, ...unstarted].sort()
}

/** Returns the data directories that a project may have. One that another owner has taken over is no longer its own. */
export function ownDirectories(needs: PropertyNeeds, project: string): string[] {
  const { state } = needs
  const services = ownServices(needs, project).filter((service) => state.lastGeneration(service) > 0)
  const directories = new Set(services)
  const shared = sharedDirectoryOf(project)
  if (state.lastGeneration(shared) === 0) directories.add(shared)

  for (const record of state.directories()) if (record.project !== project) directories.delete(record.directory)
  const others = state.plans().filter((plan) => deploymentOf(plan).project !== project)
  for (const directory of others.flatMap(directoriesIn)) directories.delete(directory)
  return [...directories]
}

/** Returns those of a project's directories that are recorded as having data on a node. */
export function directoriesWithData(needs: PropertyNeeds, project: string): string[] {
  const { state } = needs
  const placed = state.directories().flatMap(({ directory, place }) => (place ? directory : []))
  return ownDirectories(needs, project).filter(
    (directory) => placed.includes(directory) || state.plan(directory)?.data?.some(({ hasOwnData }) => hasOwnData),
  )
}

/**
 * Returns a project's secrets, divided by whether the cluster or another owner needs them too.
 * @param prefixes a secret is the project's if a deploy has stored it, or if it is named PREFIX/NAME
 */
export function ownSecrets(
  { state, records, secrets }: PropertyNeeds,
  project: string,
  prefixes: readonly string[],
): { exclusive: string[]; shared: string[] } {
  const ofOthers = new Set([
    ...state.deployments().flatMap((each) => (each.project === project ? [] : secretNamesOf(each))),
    ...state.directories().flatMap((each) => (each.project === project ? [] : Object.values(each.secrets ?? {}))),
    ...records.all().flatMap((each) => (each.name === project ? [] : [...each.secrets, ...variableSecrets(each)])),
  ])
  const isShared = (name: string): boolean => ofOthers.has(name) || secrets.clusterUseOf(name) !== undefined

  const stored = new Set(records.get(project).secrets)
  const names = secrets.facts().map(({ name }) => name)
  const own = names.filter((name) => stored.has(name) || prefixes.some((prefix) => name.startsWith(`${prefix}/`)))
  return { exclusive: own.filter((name) => !isShared(name)), shared: own.filter(isShared) }
}

export function variableSecrets({ variables = [], previewVariables = [] }: ProjectRecord): string[] {
  return [...variables, ...previewVariables].flatMap(({ secret }) => secret ?? [])
}

export function variableNames({ variables = [], previewVariables = [] }: ProjectRecord): string[] {
  return [...new Set([...variables, ...previewVariables].map(({ name }) => name))]
}

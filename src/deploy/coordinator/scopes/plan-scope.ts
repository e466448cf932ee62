import { canHoldTasks, SHARED_TASK_DATABASE } from '../../../base/services/databases.ts'
import { toHex } from '../../../base/binary/bytes.ts'
import type { Random } from '../../../base/random.ts'
import { usesMethods } from '../../../base/services/uses.ts'
import { plural } from '../../../base/text/plural.ts'
import type { ComparisonRow } from '../../contract/comparison.ts'
import type { Deployment, DeployPlan } from '../../contract/deployment.ts'
import { keepsFile, type ProjectRequest } from '../../contract/project.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectRecord, ProjectStore } from '../projects/project-store.ts'
import type { ProjectConfinement } from './confinement.ts'
import { environmentOf, usualKeyOf } from './project-names.ts'
import type { ProjectScopes } from './project-scopes.ts'
import type { StoredScope } from './stored-scope.ts'
import { type TaskCounts, waitingTasksWarning } from './waiting-tasks.ts'

const ID_BYTES = 6

export interface ScopePlanningNeeds {
  random: Random
  state: DesiredState
  records: ProjectStore
  scopes: ProjectScopes
  confinement: Pick<ProjectConfinement, 'hasDeployers' | 'of'>
  tasks?: TaskCounts | undefined
  /** Says that the cluster is about to create its own database for tasks, if it can and has none. */
  sharedDatabaseNotes?: () => string[]
}

/** The services of a project after a change, and those that it removes. */
export interface ScopeChange {
  deployments: readonly Deployment[]
  pruned: readonly string[]
}

export interface PlannedScope {
  /** What the project's record gets when the change begins. */
  recordOf: (current: ProjectRecord) => Partial<ProjectRecord>
  rows: ComparisonRow[]
  warnings: string[]
  /** For the plan of a service that can queue tasks. */
  notes: string[]
  refusals: DeployPlan['refusals'][number][]
}

/** Works out what a change means for a project's names, events and tasks. Has no side effects. */
export async function planScope(
  needs: ScopePlanningNeeds,
  request: ProjectRequest,
  change: ScopeChange,
): Promise<PlannedScope> {
  const { records, scopes, confinement } = needs
  const { project } = request
  const planned: PlannedScope = { recordOf: () => ({}), rows: [], warnings: [], notes: [], refusals: [] }
  if (keepsFile(request)) return planned

  const { scope: before } = records.get(project)
  const callable = change.deployments.flatMap((each) => (scopes.makesCalls(each) ? each.service : []))
  const scope = request.rollback ? before : nextScope(needs, request, change)
  planned.recordOf = ({ access }) => ({
    ...(scope && { scope }),
    ...(confinement.hasDeployers(project) && { access: { ...access, hasHadDeployers: true } }),
  })

  if (scope && !request.rollback) {
    planned.rows.push(...taskRows(needs, project, scope))
    planned.notes.push(...taskNotes(needs, request, scope, change))
    planned.refusals.push(...keyRefusals(request, scope, callable))
    planned.refusals.push(...taskRefusals(scope, change))
    planned.warnings.push(...keyWarnings(needs, request, scope, callable), ...taskWarnings(scope, change, callable))
  }

  planned.refusals.push(...(await prunedDatabaseRefusals(needs, project, change.pruned)))
  for (const service of change.pruned) planned.warnings.push(...(await waitingTasksWarning(needs.tasks, service)))
  return planned
}

function nextScope(needs: ScopePlanningNeeds, request: ProjectRequest, { deployments }: ScopeChange): StoredScope {
  const { project, services, tasks } = request
  const { scope: before, knownServices } = needs.records.get(project)
  const isKept = (service: string): boolean => deployments.some((each) => each.service === service)

  // The instances that are about to be replaced may still use an earlier key.
  const keys = new Map(Object.entries(before?.keys ?? {}).filter(([, service]) => isKept(service)))
  for (const { service, key } of services) {
    if (key === undefined) keys.delete(usualKeyOf(project, service) ?? '')
    else keys.set(key, service)
  }

  const calls = services.flatMap(({ service, calls: called }) => (called ? [[service, called] as const] : []))
  const former = [...(before?.formerTasks ?? []), ...(before?.tasks === undefined ? [] : [before.tasks])]
  const formerTasks = former.filter((service) => service !== tasks && isKept(service))
  const isServer = (service: string): boolean =>
    canHoldTasks(deployments.find((each) => each.service === service)?.database)
  const listed = services.map(({ service }) => service).filter(isServer)
  // A Compose file may add services to a project whose databases are in another file.
  const databases = request.isComplete || listed.length > 0 ? listed : before?.databases?.filter(isKept)
  // The service that had such a key still runs during the deploy that renames it.
  const yieldedKeys = needs.scopes.yieldedKeysOf(project).filter((key) => needs.state.plan(`${project}-${key}`))
  return {
    id: knownServices.length === 0 ? toHex(needs.random.bytes(ID_BYTES)) : before?.id,
    ...environmentOf(request),
    keys: Object.fromEntries(keys),
    ...(yieldedKeys.length > 0 && { yieldedKeys }),
    ...(calls.length > 0 && { calls: Object.fromEntries(calls) }),
    ...(tasks !== undefined && { tasks }),
    ...(formerTasks.length > 0 && { formerTasks }),
    ...(databases && { databases }),
  }
}

/** A project that has never had a task in its database does not notice a change. */
function taskRows({ scopes: { places } }: ScopePlanningNeeds, project: string, next: StoredScope): ComparisonRow[] {
  const before = places.choiceOf(project)
  const after = places.choiceOf(project, next)
  const isNoticed = next.tasks !== undefined || (before !== undefined && places.holdsTasks(before))
  if (before === after || !isNoticed) return []

  const isShared = places.databaseOf(undefined)?.isShared
  const elsewhere = isShared ? `in ${SHARED_TASK_DATABASE}` : "on each node's disk"
  const placeOf = (database: string | undefined): string => (database ? `in ${database}` : elsewhere)
  const row = { kind: 'setting', subject: 'Tasks', current: placeOf(before), after: placeOf(after) } as const
  if (after !== undefined) return [row]

  const lost = isShared ? 'can no longer join a transaction' : 'are lost with the machine that holds them'
  return [{ ...row, takesBack: `Tasks ${lost}` }]
}

/** Names the database that is guessed among several, and announces that of the cluster. */
function taskNotes(
  { scopes: { places }, sharedDatabaseNotes }: ScopePlanningNeeds,
  { project, preview }: ProjectRequest,
  next: StoredScope,
  { deployments }: ScopeChange,
): string[] {
  if (preview) return []

  const chosen = places.choiceOf(project, next)
  const isGuess = next.tasks === undefined && (next.databases?.length ?? 0) > 1
  const guess = `Guessing that tasks belong in ${chosen}, one of several PostgreSQL services. To choose, set "tasks: KEY" in p2p.yaml`
  const hasCopies = deployments.find(({ service }) => service === chosen)?.database?.copies !== undefined
  return [...(isGuess ? [guess] : []), ...((hasCopies ? undefined : sharedDatabaseNotes?.()) ?? [])]
}

function taskRefusals({ tasks }: StoredScope, change: ScopeChange): DeployPlan['refusals'] {
  if (tasks === undefined) return []

  const { database } = change.deployments.find(({ service }) => service === tasks) ?? {}
  if (canHoldTasks(database)) return []

  const message = `"tasks" names ${tasks}, which is not a service of the project with "database: postgres"`
  return [{ code: 'P2P_DEPLOY_REFUSED', message }]
}

/** Its data would stay, but nothing would run the tasks in it. */
async function prunedDatabaseRefusals(
  { scopes, tasks }: ScopePlanningNeeds,
  project: string,
  pruned: readonly string[],
): Promise<DeployPlan['refusals']> {
  const refusals = []
  for (const { service, nodeId } of scopes.places.planOf(project).taskDatabases ?? []) {
    if (!tasks || !pruned.includes(service)) continue

    const count = nodeId === undefined ? undefined : await tasks.countIn(nodeId, service)
    if (count === 0 || (count === undefined && !scopes.places.holdsTasks(service))) continue

    const held = count === undefined ? 'may hold tasks, and does not respond' : `holds ${plural(count, 'task')}`
    const fix = `First deploy without --prune, so that they move. To remove it anyway, run: p2p remove ${service}`
    refusals.push({ code: 'P2P_DEPLOY_REFUSED', message: `${service} ${held}. ${fix}` })
  }
  return refusals
}

/** A key always means the project's own service, so deploying it would silently redirect the calls that reach the cluster's service now. */
function keyRefusals(
  { project, services }: ProjectRequest,
  { yieldedKeys = [] }: StoredScope,
  callable: readonly string[],
): DeployPlan['refusals'] {
  return services.flatMap(({ service, key = usualKeyOf(project, service) }) => {
    if (key === undefined || !yieldedKeys.includes(key) || !callable.includes(service)) return []

    const message = `In ${project}, proxy.${key} reaches the cluster's service ${key}, and the key ${key} would redirect it to ${service}. Give the service another key, and add "name: ${service}" so that it keeps its name and data`
    return { code: 'P2P_DEPLOY_REFUSED', message }
  })
}

/** Names each key that is also the name of another service. A confined project is not told of its neighbours. */
function keyWarnings(
  { scopes, confinement }: ScopePlanningNeeds,
  { project, services, preview }: ProjectRequest,
  { production }: StoredScope,
  callable: readonly string[],
): string[] {
  const { isConfined, grants = [] } = confinement.of(project)
  return services.flatMap(({ service, key = usualKeyOf(project, service) }) => {
    if (preview || key === undefined || key === service || !callable.includes(service)) return []
    if (callable.includes(key))
      return `In ${project}, proxy.${key} reaches the service of that name. To reach ${service}, use that name, or give it another key`

    const isShadowing = (!isConfined || grants.includes(key)) && scopes.isClusterName(key, { project, production })
    return isShadowing
      ? `The key ${key} hides the cluster's service ${key}: in ${project}, proxy.${key} reaches ${service}. If you mean the other one, choose another key`
      : []
  })
}

function taskWarnings({ tasks }: StoredScope, { deployments }: ScopeChange, callable: readonly string[]): string[] {
  const isUnused = tasks !== undefined && callable.length === 0 && !deployments.some(usesMethods)
  return isUnused ? ['"tasks" has no effect until the project has a TypeScript or Python service'] : []
}

/*
 * Keeps a user to the tasks of their projects. A task is visible to the project that queued it and to that of its method. Only the latter sees
 * what the method has thrown or saved, as in a call, and only its operators change the task.
 */
import { NetworkError, RpcError, StorageError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { redactJson } from '../../base/logging/log-redaction.ts'
import { SHARED_TASK_DATABASE } from '../../base/services/databases.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import type { Secrets, ValueMask } from '../../deploy/contract/secrets.ts'
import type { TaskAdmin, TaskChange, TaskRecord, TaskSearch, TaskSummary } from '../../tasks/contract/task-admin.ts'
import type {
  ChangedTasks,
  ListedTask,
  TaskDetails,
  TaskPage,
  TaskCriteria,
  UnknownStore,
} from '../../tasks/contract/task-schemas.ts'
import { statesIn } from '../../tasks/contract/task-filters.ts'
import { HIDDEN } from '../rights/hide-names.ts'
import type { Permit } from '../rights/permit.ts'
import type { Rights } from '../rights/rights.ts'

const NEEDS_OPERATOR = 'Parameters, progress, results and the values of steps need the operator role.'
const OF_OTHER_PROJECT = "Its steps and errors are shown only to its method's project."

export interface TaskRequestsNeeds {
  membership: Pick<Membership, 'get'>
  tasks: TaskAdmin
  projects: Pick<Projects, 'get' | 'owners'>
  secrets: Pick<Secrets, 'maskOf'>
}

/** Serves one request of a user. */
export class TaskRequests {
  readonly #needs: TaskRequestsNeeds
  readonly #rights: Rights
  readonly #visible: Permit
  readonly #owners: ReadonlyMap<string, string | undefined>
  readonly #masks = new Map<string, ValueMask>()

  constructor(needs: TaskRequestsNeeds, rights: Rights) {
    this.#needs = needs
    this.#rights = rights
    this.#visible = rights.visible()
    this.#owners = needs.projects.owners()
  }

  async list(selection: TaskCriteria, page: Parameters<TaskAdmin['list']>[1]): Promise<TaskPage> {
    const services = this.#servicesOf(selection, this.#visible)
    const found = await this.#needs.tasks.list(this.#searchOf(selection, { services }), page)

    const tasks = found.tasks.filter((task) => this.#isCurrent(task)).map((task) => this.#listed(task))
    return { ...found, tasks, unknown: relevantTo(services, found.unknown) }
  }

  async show(id: string): Promise<TaskDetails> {
    const record = await this.#find(id)
    const { summary, notes } = record
    const { origin } = summary
    const target = targetOf(summary)
    const isOwnMethod = this.#visible.hasService(target)
    const mayChange = this.#operates(target)
    const mayRead = mayChange || (origin !== undefined && this.#operates(origin))

    const mask = this.#maskOf(summary)
    const valueOf = (json: string | undefined, isAllowed = mayRead): unknown => {
      if (json === undefined || !isAllowed) return undefined

      const value = tryParseJson(json)
      return value === undefined ? '[damaged]' : redactJson(mask.fields({ value }).value)
    }
    const timeline = (isOwnMethod ? record.timeline : []).map(({ name, value, error, ...entry }) => ({
      ...entry,
      name: mask.text(name),
      value: valueOf(value, mayChange),
      error: error && mask.fields(error),
    }))

    // The publisher of an event gets no result from its subscribers.
    const mayReadResult = mayChange || (mayRead && !summary.isEvent)
    return {
      ...this.#listed(summary),
      project: isOwnMethod ? this.#owners.get(target) : undefined,
      queued_by: this.#visible.hasService(origin) ? origin : undefined,
      key: record.key && mask.text(record.key),
      trace_id: record.traceId,
      params: valueOf(record.params),
      result: valueOf(record.result, mayReadResult),
      progress: valueOf(record.progress, mayReadResult),
      timeline,
      actions: mayChange ? record.actions : [],
      notes: [...(isOwnMethod ? notes : [OF_OTHER_PROJECT]), ...(mayRead ? [] : [NEEDS_OPERATOR])],
    }
  }

  async change(change: TaskChange, id: string): Promise<void> {
    await this.#needs.tasks.change(change, await this.#findOwn(id, change))
  }

  async signal(id: string, name: string, data: unknown): Promise<void> {
    await this.#needs.tasks.signal(await this.#findOwn(id, 'signal'), name, data)
  }

  async changeAll(change: TaskChange, selection: TaskCriteria): Promise<ChangedTasks> {
    const own = this.#rights.own()
    const services = this.#servicesOf(selection, this.#visible)
    const { project, method } = selection
    if (project !== undefined && !own.hasProject(project)) throw own.denial(`cannot ${change} the tasks of ${project}`)
    if (method !== undefined) own.requireService(targetOf({ method }))

    const search = this.#searchOf(selection, { services, targets: own.limits?.services })
    const { changed, unknown } = await this.#needs.tasks.changeAll(change, search)
    return { changed, unknown: relevantTo(services, unknown) }
  }

  /** A project that the user may not view gets the same response as one that does not exist. */
  #servicesOf({ project }: TaskCriteria, permit: Permit): readonly string[] | undefined {
    if (project === undefined) return permit.limits?.services
    if (!permit.hasProject(project) || !this.#needs.projects.get(project))
      throw new RpcError('P2P_DEPLOY_UNKNOWN_SERVICE', `Project ${project} was not found. List them with p2p projects`)

    return this.#membersOf(project)
  }

  #membersOf(project: string): string[] {
    return [...this.#owners].flatMap(([service, owner]) => (owner === project ? service : []))
  }

  #searchOf(selection: TaskCriteria, within: Pick<TaskSearch['filter'], 'services' | 'targets'>): TaskSearch {
    const { state, method, tenant, id, node } = selection
    if (node !== undefined && !this.#needs.membership.get(node))
      throw new NetworkError('P2P_NETWORK_NODE_UNKNOWN', `Unknown node "${node}". List nodes with p2p nodes`, { node })

    return { filter: { states: statesIn(state), method, tenant, task: id, ...within }, nodeId: node }
  }

  /** @throws {P2PError} P2P_TASK_NOT_FOUND; P2P_STORAGE_UNAVAILABLE if a store that may have it does not respond */
  async #find(id: string): Promise<TaskRecord> {
    const services = this.#visible.limits?.services
    const found = await this.#needs.tasks.find(id, services)
    if ('record' in found && this.#isCurrent(found.record.summary)) return found.record

    const stores = relevantTo(services, 'unknown' in found ? found.unknown : [])
    if (stores.length > 0) {
      const places = stores.map(({ node_id: node, database, reason }) => `${database ?? node} (${reason})`).join(', ')
      const message = `Task ${id} was not found, but these stores may have it and did not respond: ${places}`
      throw new StorageError('P2P_STORAGE_UNAVAILABLE', message, { task: id })
    }
    const message = `Task ${id} was not found. It may have been dropped, or is no longer kept. If you queued it with this id, run: p2p tasks --id ${id}`
    throw new RpcError('P2P_TASK_NOT_FOUND', message, { task: id })
  }

  async #findOwn(id: string, action: string): Promise<TaskSummary> {
    const { summary } = await this.#find(id)
    if (this.#operates(targetOf(summary))) return summary
    throw this.#rights.own().denial(`cannot ${action} task ${id}. Ask an operator of its method's project`)
  }

  #operates(service: string): boolean {
    return this.#rights.may('POST /api/tasks/{task}/retry', service)
  }

  /** A node that was offline may still have the tasks of a deleted project of the same name. */
  #isCurrent(task: TaskSummary): boolean {
    return this.#partiesOf(task).some((service) => task.added_at_ms >= this.#rights.historyStartMs(service))
  }

  /** Returns those of a task's two services that the user may view. */
  #partiesOf(task: TaskSummary): string[] {
    return [targetOf(task), task.origin ?? []].flat().filter(this.#visible.hasService)
  }

  #listed(summary: TaskSummary): ListedTask {
    const { origin: _origin, seq: _seq, isEvent, hasRun, ...task } = summary
    const { hasService } = this.#visible
    const mask = this.#maskOf(summary)
    const listed = {
      ...task,
      reason: mask.text(task.reason),
      id: task.id && mask.text(task.id),
      database: task.database === SHARED_TASK_DATABASE || hasService(task.database) ? task.database : undefined,
    }
    if (hasService(targetOf(task))) return listed

    return {
      ...listed,
      method: isEvent ? HIDDEN : task.method,
      reason: hasRun && task.reason !== '' ? "Only its method's project can see the reason" : listed.reason,
    }
  }

  /** It has no secrets of a project that the user may not view, because they could otherwise test guesses by queueing them. */
  #maskOf(task: TaskSummary): ValueMask {
    const parties = this.#partiesOf(task)
    const key = parties.join()
    const known = this.#masks.get(key)
    if (known) return known

    const services = parties.flatMap((service) => {
      const project = this.#owners.get(service)
      return project === undefined ? service : this.#membersOf(project)
    })
    const mask = this.#needs.secrets.maskOf(services)
    this.#masks.set(key, mask)
    return mask
  }
}

function targetOf({ method }: Pick<ListedTask, 'method'>): string {
  return method.split('/')[0] as string
}

/** Leaves out the databases of other projects. */
function relevantTo(services: readonly string[] | undefined, stores: readonly UnknownStore[]): UnknownStore[] {
  return stores.filter(
    ({ database }) =>
      !services || database === undefined || database === SHARED_TASK_DATABASE || services.includes(database),
  )
}

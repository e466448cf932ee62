import {
  type Compare,
  type ControlStore,
  type Entry,
  jsonValue,
  type StoreWrite,
  parseJsonValue,
} from '../../base/store/control-store.ts'
import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { type Deployment, type HistoryEntry, secretNamesOf } from '../contract/deployment.ts'
import {
  indexPlans,
  type LeaseTable,
  NO_LEASES,
  type PlanIndex,
  type ServicePlan,
  deploymentOf,
} from '../plan/index.ts'
import { changedRecords, type DirectoryRecord } from '../plan/volume-directories.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import { settingsBytesOf } from '../plan/plan-room.ts'

/** The last plan sent to a node. */
export interface SentPlan {
  revision: number
  /** SHA-256 of the plan, in hex. The plan's revision is not included in the hash. */
  digest: string
  /** Identifies the most recent recovery from a backup at the time the plan was sent. Absent if there had been no recovery. */
  recovery?: number
}

/** Maximum number of generations in the history of one service. */
const HISTORY_MAX = 50
const HISTORY_MIN = 10
const HISTORIES_BYTES_MAX = CLUSTER_LIMITS.vault.max / 4

const SERVICES = 'deploy/service/'
const HISTORY = 'deploy/history/'
const REMOVED = 'deploy/removed/'
/** Prefix of the store keys that record where each removed service left its data. */
const LEFT = 'deploy/left/'
/** Prefix of the store keys that record which project a removed service belonged to. */
const FORMER_PROJECTS = 'deploy/former-project/'
const DIRECTORIES = 'deploy/directory/'
const DRAINED = 'deploy/drained/'
const NODES = 'deploy/node/'
const LEASES = 'deploy/leases/'

/**
 * The coordinator's deployment state, held in the control store and in memory. Memory is updated once a change is durable. A write fails if
 * another writer has changed the same entry since it was read.
 */
export class DesiredState {
  readonly #store: ControlStore
  readonly #plans = new Map<string, ServicePlan>()
  #sorted: readonly ServicePlan[] | undefined
  #index: PlanIndex | undefined
  readonly #secretUsers = new Map<string, readonly string[]>()
  #settingsBytes = 0
  readonly #removed = new Map<string, number>()
  readonly #left = new Map<string, readonly NodeId[]>()
  readonly #formerProjects = new Map<string, string>()
  readonly #directories = new Map<string, DirectoryRecord>()
  readonly #drained = new Set<NodeId>()
  readonly #sent = new Map<NodeId, SentPlan>()
  #leases = NO_LEASES
  /** Revision of each key when it was last read or written. */
  readonly #revisions = new Map<string, number>()

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    await this.#read(SERVICES, (_, plan) => this.remember(plan as ServicePlan))
    this.#index = undefined
    await this.#read(REMOVED, (name, generation) => this.#removed.set(name, generation as number))
    await this.#read(LEFT, (name, nodeIds) => this.#left.set(name, nodeIds as NodeId[]))
    await this.#read(FORMER_PROJECTS, (name, project) => this.#formerProjects.set(name, project as string))
    await this.#read(DIRECTORIES, (name, record) => this.#directories.set(name, record as DirectoryRecord))
    await this.#read(DRAINED, (nodeId) => this.#drained.add(nodeId))
    await this.#read(NODES, (nodeId, provided) => this.#sent.set(nodeId, provided as SentPlan))
    await this.#read(LEASES, (_, table) => (this.#leases = table as LeaseTable))
  }

  /** Lists the service plans, sorted by name. */
  plans(): readonly ServicePlan[] {
    this.#sorted ??= [...this.#plans.values()].sort((a, b) => (a.service < b.service ? -1 : 1))
    return this.#sorted
  }

  index(): PlanIndex {
    this.#index ??= indexPlans(this.plans())
    return this.#index
  }

  plan(service: string): ServicePlan | undefined {
    return this.#plans.get(service)
  }

  /** Returns the deployment that a service should run, or undefined if it is not deployed. */
  deployment(service: string): Deployment | undefined {
    const plan = this.#plans.get(service)
    return plan && deploymentOf(plan)
  }

  deployments(): Deployment[] {
    return this.plans().map((plan) => deploymentOf(plan))
  }

  /** Lists the services whose desired deployments refer to a secret. */
  usersOf(secret: string): string[] {
    return this.#secretUsers.get(secret)?.toSorted() ?? []
  }

  /** The total size of the desired deployments. */
  get settingsBytes(): number {
    return this.#settingsBytes
  }

  /** Returns the highest generation ever used for this service name, even if the service was removed. */
  lastGeneration(service: string): number {
    const plan = this.#plans.get(service)
    if (!plan) return this.#removed.get(service) ?? 0
    return Math.max(plan.rollout.to, ...plan.deployments.map(({ generation }) => generation))
  }

  /** Stores the plan, its history entry and the records of its data directories atomically. */
  async setPlan(plan: ServicePlan): Promise<void> {
    const { service } = plan
    const before = this.#plans.get(service)
    const entries = historyChanges(before, plan)
    const { to } = plan.rollout
    const records = changedRecords(plan, (name) => this.#directories.get(name))
    await this.#commit([
      ...records.map(putRecord),
      { type: 'put', key: SERVICES + service, value: jsonValue(plan) },
      ...entries.map((entry): StoreWrite => {
        return { type: 'put', key: historyKey(service, entry.deployment.generation), value: jsonValue(entry) }
      }),
      ...(before?.rollout.to === to ? [] : this.#expiredHistory(service, to)),
    ])
    for (const record of records) this.#directories.set(record.directory, record)
    this.remember(plan)
    this.#index = undefined
  }

  /** Stores several plans, and waits for all of them even if one fails. Those of groups take turns, because they write to the same records. */
  async setPlans(plans: readonly ServicePlan[]): Promise<void> {
    const isShared = ({ service, deployments }: ServicePlan): boolean =>
      this.#directories.has(service) || deployments.some(({ volumes }) => volumes)
    const inTurn = async (shared: readonly ServicePlan[]): Promise<void> => {
      for (const plan of shared) await this.setPlan(plan)
    }
    const shared = plans.filter(isShared)
    const others = plans.filter((plan) => !isShared(plan))
    const outcomes = await Promise.allSettled([inTurn(shared), ...others.map((plan) => this.setPlan(plan))])
    const failed = outcomes.find((outcome) => outcome.status === 'rejected')
    if (failed) throw failed.reason
  }

  /** Lists the data directories of projects, including those that no service uses. */
  directories(): DirectoryRecord[] {
    return [...this.#directories.values()]
  }

  async setDirectory(record: DirectoryRecord): Promise<void> {
    await this.#commit([putRecord(record)])
    this.#directories.set(record.directory, record)
  }

  async forgetDirectory(directory: string): Promise<void> {
    await this.#commit([{ type: 'delete', key: DIRECTORIES + directory }])
    this.#directories.delete(directory)
  }

  /** Updates measured durations in memory only. They are measured again after a restart. */
  remember(plan: ServicePlan): void {
    const before = this.#plans.get(plan.service)
    this.#recount(before && deploymentOf(before), deploymentOf(plan))
    this.#plans.set(plan.service, plan)
    this.#sorted = before && this.#sorted?.with(this.#sorted.indexOf(before), plan)
  }

  /** Updates what is derived from the desired deployments. */
  #recount(before: Deployment | undefined, after: Deployment | undefined): void {
    if (before === after) return

    if (before) {
      this.#settingsBytes -= settingsBytesOf(before)
      for (const secret of secretNamesOf(before)) {
        const others = this.usersOf(secret).filter((service) => service !== before.service)
        if (others.length > 0) this.#secretUsers.set(secret, others)
        else this.#secretUsers.delete(secret)
      }
    }

    if (after) {
      this.#settingsBytes += settingsBytesOf(after)
      for (const secret of secretNamesOf(after)) this.#secretUsers.set(secret, [...this.usersOf(secret), after.service])
    }
  }

  /** A large cluster keeps shorter histories, because they would otherwise fill the store. */
  #expiredHistory(service: string, newest: number): StoreWrite[] {
    const fitting = Math.floor(HISTORIES_BYTES_MAX / this.#settingsBytes)
    const kept = Math.max(HISTORY_MIN, Math.min(HISTORY_MAX, fitting))
    const deletes: StoreWrite[] = []
    for (let generation = Math.max(1, newest - HISTORY_MAX); generation <= newest - kept; generation++)
      deletes.push({ type: 'delete', key: historyKey(service, generation) })
    return deletes
  }

  async removePlan(service: string): Promise<void> {
    const generation = this.lastGeneration(service)
    const left = this.#plans.get(service)?.data?.map(({ nodeId }) => nodeId) ?? []
    const project = this.#plans.get(service)?.deployments.at(-1)?.project
    const key = FORMER_PROJECTS + service
    const history = await this.#store.range(`${HISTORY}${service}/`)
    await this.#commit([
      { type: 'delete', key: SERVICES + service },
      { type: 'put', key: REMOVED + service, value: jsonValue(generation) },
      { type: 'put', key: LEFT + service, value: jsonValue(left) },
      project === undefined ? { type: 'delete', key } : { type: 'put', key, value: jsonValue(project) },
      ...history.map((entry): StoreWrite => ({ type: 'delete', key: entry.key })),
    ])
    this.#recount(this.deployment(service), undefined)
    this.#plans.delete(service)
    this.#sorted = undefined
    this.#index = undefined
    this.#removed.set(service, generation)
    this.#left.set(service, left)
    if (project === undefined) this.#formerProjects.delete(service)
    else this.#formerProjects.set(service, project)
  }

  /** Returns the project that a service belonged to when it was last removed. */
  formerProjectOf(service: string): string | undefined {
    return this.#formerProjects.get(service)
  }

  /** Returns the nodes on which a removed service left its data. */
  dataLeftOn(service: string): readonly NodeId[] {
    return this.#left.get(service) ?? []
  }

  /** Lists the removed services that last belonged to a project. */
  formerServicesOf(project: string): string[] {
    return [...this.#formerProjects].flatMap(([service, former]) => (former === project ? service : []))
  }

  /** Records that a project has been deleted, so that the next one with its name has no claim to its services. */
  async forgetFormerServices(project: string): Promise<void> {
    for (const service of this.formerServicesOf(project)) {
      await this.#commit([{ type: 'delete', key: FORMER_PROJECTS + service }])
      this.#formerProjects.delete(service)
    }
  }

  /** Records that a removed service's data has been deleted, on one node or on all. */
  async forgetDataLeft(service: string, nodeId?: NodeId): Promise<void> {
    if (!this.#left.has(service)) return
    const key = LEFT + service
    const rest = this.dataLeftOn(service).filter((each) => each !== (nodeId ?? each))
    await this.#commit([rest.length > 0 ? { type: 'put', key, value: jsonValue(rest) } : { type: 'delete', key }])
    if (rest.length > 0) this.#left.set(service, rest)
    else this.#left.delete(service)
  }

  /** Reads the history of a service, newest first. */
  async history(service: string): Promise<HistoryEntry[]> {
    const entries = await this.#store.range(`${HISTORY}${service}/`)
    return entries.map((entry) => jsonOf(entry) as HistoryEntry).reverse()
  }

  drained(): ReadonlySet<NodeId> {
    return this.#drained
  }

  async setDrained(nodeId: NodeId, isDrained: boolean): Promise<void> {
    const key = DRAINED + nodeId
    await this.#commit([isDrained ? { type: 'put', key, value: jsonValue(true) } : { type: 'delete', key }])
    if (isDrained) this.#drained.add(nodeId)
    else this.#drained.delete(nodeId)
  }

  /** Lists the nodes that have been sent a plan. */
  sentNodes(): NodeId[] {
    return [...this.#sent.keys()]
  }

  sent(nodeId: NodeId): SentPlan | undefined {
    return this.#sent.get(nodeId)
  }

  async setSent(nodeId: NodeId, provided: SentPlan): Promise<void> {
    await this.#commit([{ type: 'put', key: NODES + nodeId, value: jsonValue(provided) }])
    this.#sent.set(nodeId, provided)
  }

  leases(): LeaseTable {
    return this.#leases
  }

  async setLeases(table: LeaseTable): Promise<void> {
    if (JSON.stringify(table) === JSON.stringify(this.#leases)) return
    await this.#commit([{ type: 'put', key: `${LEASES}table`, value: jsonValue(table) }])
    this.#leases = table
  }

  async #read(prefix: string, each: (name: string, value: unknown) => void): Promise<void> {
    for (const entry of await this.#store.range(prefix)) {
      this.#revisions.set(entry.key, entry.revision)
      each(entry.key.slice(prefix.length), jsonOf(entry))
    }
  }

  async #commit(operations: StoreWrite[]): Promise<void> {
    const compares = operations
      .filter(({ key }) => !key.startsWith(HISTORY))
      .map(({ key }): Compare => ({ key, revision: this.#revisions.get(key) ?? 0 }))
    const { succeeded, revision } = await this.#store.transact({ compares, operations })
    if (!succeeded) {
      const message =
        'Another coordinator has modified the same entry. Restart this coordinator, and run only one at a time'
      throw new DeployError('P2P_DEPLOY_BUSY', message)
    }
    for (const { type, key } of operations) {
      if (type === 'put') this.#revisions.set(key, revision)
      else this.#revisions.delete(key)
    }
  }
}

/** Returns the history entries to write for a new plan: one for the superseded rollout and one for the new rollout. */
function historyChanges(before: ServicePlan | undefined, after: ServicePlan): HistoryEntry[] {
  const entries: HistoryEntry[] = []
  if (before && before.rollout.to !== after.rollout.to && before.rollout.state === 'running') {
    const { to, startedAtMs } = before.rollout
    const reason = `superseded by generation ${after.rollout.to}`
    push(before, { to, state: 'superseded', reason, endedAtMs: after.rollout.startedAtMs ?? startedAtMs })
  }
  const isNew = before?.rollout.to !== after.rollout.to || before.rollout.state !== after.rollout.state
  if (isNew) push(after, after.rollout)
  return entries

  function push(
    { deployments }: ServicePlan,
    { to, state, reason, endedAtMs }: Pick<ServicePlan['rollout'], 'to' | 'state' | 'reason' | 'endedAtMs'>,
  ): void {
    const deployment = deployments.find(({ generation }) => generation === to)
    if (deployment) entries.push({ deployment, state, reason, endedAtMs })
  }
}

function putRecord(record: DirectoryRecord): StoreWrite {
  return { type: 'put', key: DIRECTORIES + record.directory, value: jsonValue(record) }
}

function historyKey(service: string, generation: number): string {
  return `${HISTORY}${service}/${String(generation).padStart(10, '0')}`
}

/** Parses a stored value. This node wrote it, so its type is trusted. */
function jsonOf({ value }: Entry): unknown {
  return parseJsonValue(value)
}

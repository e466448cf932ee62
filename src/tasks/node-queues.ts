import type { NodeId } from '../base/cluster/identity.ts'
import { StorageError } from '../base/errors.ts'
import { SHARED_TASK_DATABASE } from '../base/services/databases.ts'
import type { ProjectScope } from '../base/services/scope.ts'
import type { ServiceScopes } from '../service/index.ts'
import { QueueKeeper, type QueueKeeperNeeds } from './queue/queue-keeper.ts'
import type { TaskQueue } from './queue/task-queue.ts'
import type { RunAnswer, RunOrder } from './run-messages.ts'
import type { TaskStore } from './store/task-store.ts'
import type { TaskAdmission } from './task-admission.ts'

/** The limit of the unfinished tasks on a node's disk. A database is limited only by its own disk. */
const DISK_BYTES_MAX = 1024 ** 3

/** The tasks on a node's own disk. Most nodes never have one, so nothing is created before it is needed. */
export interface TaskDisk {
  exists(): Promise<boolean>
  open(): Promise<TaskStore>
}

export interface NodeQueuesNeeds extends Pick<QueueKeeperNeeds, 'clock' | 'random' | 'log' | 'membership' | 'started'> {
  scopes: Pick<ServiceScopes, 'projects' | 'tasksOf'>
  admission: TaskAdmission
  disk: TaskDisk
  /** Opens the tasks of a project in a database that runs on this node. In the cluster's own, the service's name stands for all projects. */
  openDatabase: (service: string, project: string, signal: AbortSignal) => Promise<TaskStore>
  send: (nodeId: NodeId, order: RunOrder) => Promise<RunAnswer>
}

export interface OpenDatabase {
  readonly service: string
  readonly keeper: QueueKeeper
  /** The latest scope of its project, which can write to it. Undefined for the cluster's own. */
  scope: ProjectScope | undefined
}

/** The queues of a node: that of its disk, and those of the databases whose primary it has. */
export class NodeQueues {
  readonly #needs: NodeQueuesNeeds
  readonly #nodeId: NodeId
  readonly #databases = new Map<string, OpenDatabase>()
  readonly #closing = new Set<Promise<void>>()
  #disk: QueueKeeper | undefined
  #hasDisk: Promise<boolean> | undefined
  #isStopped = false

  constructor(needs: NodeQueuesNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#nodeId = nodeId
  }

  databases(): OpenDatabase[] {
    return [...this.#databases.values()]
  }

  database(service: string | undefined): OpenDatabase | undefined {
    return service === undefined ? undefined : this.#databases.get(service)
  }

  /** Undefined unless the disk has been opened. */
  get disk(): QueueKeeper | undefined {
    return this.#disk
  }

  /** Returns a queue if it is open now. @param database undefined for the disk */
  find(database: string | undefined): TaskQueue | undefined {
    return (database === undefined ? this.#disk : this.#databases.get(database)?.keeper)?.queue
  }

  /** Returns a queue, and creates that of the disk if it is missing. @throws {StorageError} */
  async require(database: string | undefined): Promise<TaskQueue> {
    if (database === undefined) {
      const disk = this.#openDisk()
      await disk.tried
      return disk.require()
    }

    const keeper = this.#databases.get(database)?.keeper
    if (keeper) return keeper.require()
    throw new StorageError('P2P_STORAGE_UNAVAILABLE', `${this.#nodeId} does not have its primary`, {
      service: database,
    })
  }

  /** Like {@link require}, but returns undefined for a disk that has never had a task. */
  async existing(database: string | undefined): Promise<TaskQueue | undefined> {
    const exists =
      database !== undefined || this.#disk !== undefined || (await (this.#hasDisk ??= this.#needs.disk.exists()))
    return exists ? this.require(database) : undefined
  }

  /** Opens the databases that the plan gives this node, and closes the others. */
  followPlan(): void {
    const { scopes } = this.#needs
    const planned = new Map<string, ProjectScope | undefined>()
    for (const { service, nodeId, isShared } of scopes.tasksOf(SHARED_TASK_DATABASE).taskDatabases ?? [])
      if (nodeId === this.#nodeId && isShared) planned.set(service, undefined)
    for (const scope of scopes.projects().values())
      for (const { service, nodeId } of scope.taskDatabases ?? [])
        if (nodeId === this.#nodeId && scope.services.includes(service)) planned.set(service, scope)

    for (const { service, scope } of this.#databases.values())
      if (!planned.has(service) || planned.get(service)?.project !== scope?.project) this.#close(service)

    for (const [service, scope] of planned) {
      const open = this.#databases.get(service)
      if (open) open.scope = scope
      else this.#open(service, scope)
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const service of this.#databases.keys()) this.#close(service)
    await Promise.all([this.#disk?.stop(), ...this.#closing])
  }

  #openDisk(): QueueKeeper {
    const { admission, disk, send } = this.#needs
    if (this.#isStopped) throw new StorageError('P2P_STORAGE_UNAVAILABLE', 'it is stopping')

    const own = { open: () => disk.open(), admit: admission.admitTrusted, send, bytesMax: DISK_BYTES_MAX }
    return (this.#disk ??= new QueueKeeper({ ...this.#needs, ...own }, this.#nodeId))
  }

  #open(service: string, scope: ProjectScope | undefined): void {
    const { admission, openDatabase, send } = this.#needs
    const keeper: QueueKeeper = new QueueKeeper(
      {
        ...this.#needs,
        open: (signal) => openDatabase(service, scope?.project ?? service, signal),
        admit: (request) =>
          open.scope ? admission.admitFromProject(open.scope, request) : admission.admitTrusted(request),
        send: (nodeId, order) => send(nodeId, { database: service, ...order }),
        bytesMax: Infinity,
      },
      service,
    )
    const open: OpenDatabase = { service, keeper, scope }
    this.#databases.set(service, open)
  }

  #close(service: string): void {
    const stopped = this.#databases.get(service)?.keeper.stop()
    this.#databases.delete(service)
    if (!stopped) return

    this.#closing.add(stopped)
    void stopped.then(() => this.#closing.delete(stopped))
  }
}

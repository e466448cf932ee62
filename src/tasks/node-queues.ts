import type { NodeId } from '../base/cluster/identity.ts'
import { StorageError } from '../base/errors.ts'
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
  scopes: Pick<ServiceScopes, 'projects'>
  admission: TaskAdmission
  disk: TaskDisk
  /** Opens the tasks of a project in a database that runs on this node. */
  openDatabase(service: string, project: string, signal: AbortSignal): Promise<TaskStore>
  send(nodeId: NodeId, order: RunOrder): Promise<RunAnswer>
}

export interface OpenDatabase {
  readonly service: string
  readonly keeper: QueueKeeper
  /** Whether it is the cluster's own. Any other can be written to by its project. */
  readonly isShared: boolean
  /** The latest scope of its project. */
  scope: ProjectScope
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
    const planned = new Map<string, Pick<OpenDatabase, 'scope' | 'isShared'>>()
    for (const scope of this.#needs.scopes.projects().values())
      for (const { service, nodeId, isShared = false } of scope.taskDatabases ?? [])
        if (nodeId === this.#nodeId && scope.services.includes(service)) planned.set(service, { scope, isShared })

    for (const { service, scope } of this.#databases.values())
      if (planned.get(service)?.scope.project !== scope.project) this.#close(service)

    for (const [service, { scope, isShared }] of planned) {
      const open = this.#databases.get(service)
      if (open) open.scope = scope
      else this.#open(service, scope, isShared)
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

  #open(service: string, scope: ProjectScope, isShared: boolean): void {
    const { admission, openDatabase, send } = this.#needs
    const keeper: QueueKeeper = new QueueKeeper(
      {
        ...this.#needs,
        open: (signal) => openDatabase(service, scope.project, signal),
        admit: isShared ? admission.admitTrusted : (request) => admission.admitFromProject(open.scope, request),
        send: (nodeId, order) => send(nodeId, { database: service, ...order }),
        bytesMax: Infinity,
      },
      service,
    )
    const open: OpenDatabase = { service, keeper, isShared, scope }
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

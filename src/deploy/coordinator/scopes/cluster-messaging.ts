import { SerialQueue } from '../../../base/async/serial-queue.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../../base/store/control-store.ts'
import type { StoredEventMethods, StoredTaskPlaces } from './stored-scope.ts'

const KEY = 'deploy/messaging'

/** What the leader stores about the tasks and events that belong to no single project. */
export interface ClusterMessaging {
  /** Set once the cluster has begun to create its own database. It gets tasks when it is `ready`. */
  sharedDatabase?: 'starting' | 'ready' | undefined
  /** The node for the tasks with an `id` or a `key`, where no database has them. */
  taskNode?: NodeId | undefined
  /** Those of the services outside projects. */
  taskPlaces?: StoredTaskPlaces | undefined
  /** Of the deployed services outside projects, by service. */
  eventMethods?: Readonly<Record<string, StoredEventMethods>>
  /** Of the services in each node's services directory, by node and service. */
  folderEventMethods?: Readonly<Record<NodeId, Readonly<Record<string, StoredEventMethods>>>>
}

/** Holds the {@link ClusterMessaging} in the control store and in memory. */
export class ClusterMessagingStore {
  readonly #store: ControlStore
  readonly #changes = new SerialQueue()
  #value: ClusterMessaging = {}

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    this.#value = (await getJson<ClusterMessaging>(this.#store, KEY)) ?? {}
  }

  get(): ClusterMessaging {
    return this.#value
  }

  update(change: (current: ClusterMessaging) => ClusterMessaging): Promise<void> {
    return this.#changes.run(async () => {
      const next = { ...this.#value, ...change(this.#value) }
      await put(this.#store, KEY, jsonValue(next))
      this.#value = next
    })
  }
}

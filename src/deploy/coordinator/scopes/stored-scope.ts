import type { NodeId } from '../../../base/cluster/identity.ts'
import type { EventMethod } from '../../../base/services/scope.ts'

/** What a project's latest file says about its scope. A rollback keeps it. */
export interface StoredScope {
  /** See `ProjectScope.id`. */
  id?: string | undefined
  production?: string | undefined
  environment?: string | undefined
  /** The keys of the services that are not named PROJECT-KEY. */
  keys: Readonly<Record<string, string>>
  /** Keys that stand for the cluster's service of that name, if there is one, because the running code may rely on that. No file may use them. */
  yieldedKeys?: readonly string[] | undefined
  /** What the source of each service calls. See `WANTED_SERVICE.calls`. */
  calls?: Readonly<Record<string, readonly string[]>> | undefined
  /** The database that the key `tasks` names. */
  tasks?: string | undefined
  /** Those that it has named before. A restore can bring their tasks back. */
  formerTasks?: readonly string[] | undefined
  /** The PostgreSQL services that the file lists, in its order. Absent if it was last deployed with 3.20. */
  databases?: readonly string[] | undefined
}

/** Where the plans have sent the tasks of a project, or those of the services outside projects. */
export interface StoredTaskPlaces {
  /** The project's database that was last chosen for them. */
  ownDatabase?: string | undefined
  /** The databases that may hold some. */
  databases: readonly string[]
  /** The nodes that may hold some with an `id` or a `key`. */
  nodes: readonly NodeId[]
  /** The project's databases in which a node has counted tasks at some time. */
  usedDatabases?: readonly string[] | undefined
}

export interface StoredAccess {
  /** Set once it has had a member or a deploy token. It stays, because their code does. */
  hasHadDeployers?: true | undefined
  /** Projects, services, or `*`. */
  grants?: readonly string[] | undefined
  /** See `ProjectScope.methodGrants`. */
  methods?: readonly string[] | undefined
  /** The names in both lists that an upgrade has added, and that no admin has kept or removed yet. */
  unconfirmed?: readonly string[] | undefined
}

/** The methods with `on` that a service's instances have reported. They still count while no instance runs. */
export interface StoredEventMethods {
  /** For a service in a node's services directory, the start time of its oldest instance. */
  processGeneration: number
  methods: readonly EventMethod[]
}

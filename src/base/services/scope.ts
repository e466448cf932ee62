import type { NodeId } from '../cluster/identity.ts'
import { isBuiltInService } from './service-name.ts'

/* Who may reach whom: the one rule for calls, tasks and events. See docs/adr/0108-separate-projects.md. */

/** The grant for everything. */
export const GRANT_ALL = '*'
export const GRANTS_MAX = 32
export const METHOD_GRANTS_MAX = 256

/** The built-in methods that need no grant, because they describe only a machine. */
const OPEN_BUILT_INS: ReadonlySet<string> = new Set([
  'system/get_system_info',
  'system/get_system_metrics',
  'system/ping',
])

/** What the rule needs to know about a service's project. It travels with events, and in the gossip record of their subscribers. */
export interface ServiceScope {
  project: string
  /** Set for an environment: the project that it was made from. */
  production?: string | undefined
  /** Such as `staging`. Absent for production. */
  environment?: string | undefined
  isPreview?: true | undefined
  /** Set if its code may reach only the project itself and its `grants`. Every preview is confined. */
  isConfined?: true | undefined
  /** Absent only until the cluster's upgrade from 3.20 has given the project the grants that it relies on. It then still reaches everything. */
  isSeparate?: true | undefined
  /** The projects and services that an admin has named, or {@link GRANT_ALL}. */
  grants?: readonly string[] | undefined
}

/** A method with the option `on`, and one of its patterns. */
export interface EventMethod {
  pattern: string
  /** As `service/method`. */
  method: string
  /** The method's former names, without the service. Stored events may still have them. */
  formerNames?: readonly string[] | undefined
  /** Set if a grant lets only some services of the publishing project invoke it. */
  publishers?: readonly string[]
}

/** A PostgreSQL service that holds a project's tasks. */
export interface TaskDatabase {
  service: string
  /** The node that stores and runs the tasks: that of the primary. Absent while there is none. */
  nodeId?: NodeId | undefined
  /** Set if it gets no new tasks, and those in it move on. That includes a project's database without copies, where the cluster has its own. */
  isFormer?: true
  /** Set for the cluster's own database, which holds the tasks of every project that has none with copies. No project can write to it. */
  isShared?: true
}

/** A node whose disk holds the tasks that have an `id` or a `key`, where no database does. Those must all be in one place. */
export interface TaskNode {
  nodeId: NodeId
  /** Set while its tasks have yet to move to their new place. */
  isFormer?: true
}

/** A PostgreSQL service whose transactions can queue a project's tasks. */
export interface TaskOutbox {
  service: string
  /** The node that moves those tasks to the project's queue: that of the primary. Absent while there is none. */
  nodeId?: NodeId | undefined
  /** Set if a program may call its SQL function, which must therefore exist before its first use. */
  isNeeded?: true
}

/** Where the tasks of a project, or of the services outside projects, are stored. */
export interface TaskPlan {
  taskDatabases?: readonly TaskDatabase[]
  taskNodes?: readonly TaskNode[]
  /** The methods that its events invoke, in any project. */
  eventMethods?: readonly EventMethod[]
}

/** A project as the signed plan describes it to the nodes that run its services. */
export interface ProjectScope extends ServiceScope, TaskPlan {
  /** Tells it apart from a deleted project of the same name. Empty if the project was created without one. */
  id: string
  /** Includes removed ones, whose tasks may still wait. */
  services: readonly string[]
  /** The service that each key of its file stands for, if it can be called. */
  keys: Readonly<Record<string, string>>
  /** The same for its programs, which `callers` may name. */
  programKeys?: Readonly<Record<string, string>>
  /** Set for an environment: the service of the same environment that each name of a production's service stands for. */
  aliases?: Readonly<Record<string, string>>
  /** Methods that are not marked public, as `service/method`. One of its own counts as public. Any other may be called by the project. */
  methodGrants?: readonly string[]
  /** The project of each service in `production` and in `grants`. */
  neighbours?: Readonly<Record<string, string>>
  /** Its services that a deploy is about to change. */
  changing?: readonly string[]
  /** Absent if it has no PostgreSQL, or no service that can queue tasks. */
  outboxes?: readonly TaskOutbox[]
}

/** One end of a message. A service outside projects has no scope. */
export interface Party {
  service: string
  scope: ServiceScope | undefined
}

/** An environment or preview, as the signed plan describes it to the nodes whose services could otherwise mistake it for production. */
export interface OtherScope extends Pick<ServiceScope, 'project' | 'production' | 'environment' | 'isPreview'> {
  /** Those that can be called. */
  services: readonly string[]
}

/**
 * Whether `from` may call a method of `to`, or queue a task for it. The method's own options apply as well.
 * @param method as `service/method`
 */
export function mayCall(from: Party, to: Party, method: string): boolean {
  if (reachesAll(from.scope) || isSameProject(from, to) || isGranted(from, to)) return true
  if (from.scope?.isConfined) return false

  return isBuiltInService(to.service) ? OPEN_BUILT_INS.has(method) : isSameEnvironment(from.scope, to.scope)
}

/** Whether an event may reach a subscriber. */
export function mayHear(publisher: Party, subscriber: Party): boolean {
  if (isSameProject(publisher, subscriber)) return true
  if (!isSameEnvironment(publisher.scope, subscriber.scope)) return false
  if (isGranted(subscriber, publisher)) return true

  // A service outside projects has no grants, so the publisher's grant decides.
  if (!subscriber.scope) return reachesAll(publisher.scope) || isGranted(publisher, subscriber)

  // Publishing runs the subscriber's code, which a confined project may do only where an admin has named one of the two.
  return reachesAll(subscriber.scope) && (!publisher.scope?.isConfined || isGranted(publisher, subscriber))
}

/** Whether a service may call every public method. That holds for services outside projects. */
export function reachesAll(scope: ServiceScope | undefined): boolean {
  if (!scope) return true
  return !scope.isConfined && (!scope.isSeparate || (scope.grants?.includes(GRANT_ALL) ?? false))
}

/** Leaves out what only a project's own nodes need. */
export function publicScope({
  project,
  production,
  environment,
  isPreview,
  isConfined,
  isSeparate,
  grants,
}: ServiceScope): ServiceScope {
  return {
    project,
    ...(production !== undefined && { production }),
    ...(environment !== undefined && { environment }),
    ...(isPreview && { isPreview }),
    ...(isConfined && { isConfined }),
    ...(isSeparate && { isSeparate }),
    ...(grants && { grants }),
  }
}

function isSameProject(a: Party, b: Party): boolean {
  return a.scope !== undefined && a.scope.project === b.scope?.project
}

function isGranted({ scope }: Party, to: Party): boolean {
  return scope?.grants?.some((name) => name === to.service || name === to.scope?.project) ?? false
}

/** Takes the scopes of two different projects. Services outside projects count as production. */
function isSameEnvironment(a: ServiceScope | undefined, b: ServiceScope | undefined): boolean {
  if (a?.isPreview || b?.isPreview) return false
  if (a && b && (a.production ?? a.project) === (b.production ?? b.project)) return false
  return a?.environment === b?.environment
}

import type { NodeId } from '../cluster/identity.ts'

/* Who may reach whom: the one rule for calls, tasks and events. See docs/adr/0089-scopes.md. */

/** The grant that lifts a project's confinement. */
export const GRANT_ALL = '*'
export const GRANTS_MAX = 32

/** What the rule needs to know about a service's project. It travels with events, and in the gossip record of their subscribers. */
export interface ServiceScope {
  project: string
  /** Set for an environment: the project that it was made from. */
  production?: string | undefined
  /** Such as `staging`. An environment that an earlier release has deployed has none until its next deploy. */
  environment?: string | undefined
  isPreview?: true | undefined
  /** Set if its code may reach only the project itself and its `grants`. Every preview is confined. */
  isConfined?: true | undefined
  /** The projects and services that an admin has named. */
  grants?: readonly string[] | undefined
}

/** A method with the option `on`, and one of its patterns. */
export interface EventMethod {
  pattern: string
  /** As `service/method`. */
  method: string
  /** Set if a grant lets only some services of the publishing project invoke it. */
  publishers?: readonly string[]
}

/** A PostgreSQL service that holds a project's tasks. */
export interface TaskDatabase {
  service: string
  /** The node that stores and runs the tasks: that of the primary. Absent while there is none. */
  nodeId?: NodeId | undefined
  /** Set if it gets no new tasks, because the project's file no longer names it. */
  isFormer?: true
}

/** A project as the signed plan describes it to the nodes that run its services. */
export interface ProjectScope extends ServiceScope {
  /** Tells it apart from a deleted project of the same name. Empty if an earlier release has created it. */
  id: string
  /** Includes removed ones, whose tasks may still wait. */
  services: readonly string[]
  /** The service that each key of its file stands for, if it can be called. */
  keys: Readonly<Record<string, string>>
  /** The same for its programs, which `callers` may name. */
  programKeys?: Readonly<Record<string, string>>
  /** The project of each service in `production` and in `grants`. */
  neighbours?: Readonly<Record<string, string>>
  /** Its services that a deploy is about to change. */
  changing?: readonly string[]
  taskDatabases?: readonly TaskDatabase[]
  /** Set if it has a database for tasks: the methods that its events invoke, in any project. */
  eventMethods?: readonly EventMethod[]
}

/** One end of a message. A service outside projects has no scope. */
export interface Party {
  service: string
  scope: ServiceScope | undefined
}

/** Whether `from` may call a method of `to`, or queue a task for it. The method's own options apply as well. */
export function mayCall(from: Party, to: Party): boolean {
  return !from.scope?.isConfined || isSameProject(from, to) || isGranted(from, to)
}

/** Whether an event may reach a subscriber. */
export function mayHear(publisher: Party, subscriber: Party): boolean {
  if (isSameProject(publisher, subscriber)) return true
  if (!isSameEnvironment(publisher.scope, subscriber.scope)) return false

  // An admin who grants the subscriber the publisher wants it to get these events.
  if (isGranted(subscriber, publisher)) return true

  // Hearing reads the publisher's data, and publishing runs the subscriber's code.
  return mayCall(subscriber, publisher) && mayCall(publisher, subscriber)
}

/** Whether an environment calls the project that it was made from, without an admin's consent. */
export function callsOwnProduction(from: Party, to: Party): boolean {
  return to.scope !== undefined && from.scope?.production === to.scope.project && !isGranted(from, to)
}

/** Leaves out what only a project's own nodes need. */
export function publicScope({
  project,
  production,
  environment,
  isPreview,
  isConfined,
  grants,
}: ServiceScope): ServiceScope {
  return {
    project,
    ...(production !== undefined && { production }),
    ...(environment !== undefined && { environment }),
    ...(isPreview && { isPreview }),
    ...(isConfined && { isConfined }),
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

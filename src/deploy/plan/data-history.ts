import { HAS_SCHEMA } from '../../base/services/databases.ts'
import type { Deployment } from '../contract/deployment.ts'
import { directoriesOf } from '../contract/volumes.ts'
import { neededBy } from './dependencies.ts'

/* Says how a service's code relates to its data. See docs/adr/0074-one-state.md. */

/** What the databases of a release command have shown. */
export type ReleaseCommandOutcome = 'changed' | 'unchanged'

/** How many rows a database's tables and statements had written when a release command ended. */
export interface WriteCounts {
  atMs: number
  rows: Readonly<Record<string, number>>
}

/** A release command has begun on data to which it was new. */
export interface ReleaseCommandEvent {
  kind: 'release'
  /** The commands of one operation belong together, so none of them is newer than another. */
  operation: number
  atMs: number
  service: string
  /** See {@link codeOf}. */
  code: string
  command: string
  commit?: string | undefined
  /** The databases and volumes that the service had. It may also have reached data outside the cluster. */
  directories: readonly string[]
  /** A command that has failed or was interrupted may still have changed the data. */
  hasSucceeded?: boolean
  /** Absent if it is unknown. */
  outcome?: ReleaseCommandOutcome | undefined
}

/** A restore or an import has replaced a data directory. */
export interface ReplacementEvent {
  kind: 'replacement'
  operation: number
  atMs: number
  directory: string
  /** The time to which it went back. Absent if the data came from elsewhere, so that its past is unknown. */
  restoredToMs?: number | undefined
}

export type DataEvent = ReleaseCommandEvent | ReplacementEvent

/** What has happened to the data of a project, or of a service without one. Oldest first. */
export type DataHistory = readonly DataEvent[]

export type DataAge =
  /** This code's release command was the last to run. */
  | { kind: 'current' }
  /** The data was replaced with some on which this code's command has not run, or may not have. */
  | { kind: 'older'; cause: ReplacementEvent }
  | { kind: 'newer'; cause: ReleaseCommandEvent }
  /** A later command may have changed some of the data, or the history does not reach back to this code. */
  | { kind: 'unknown' }

/** Identifies a service's code. Unlike the bundle, it stays the same when other variables or settings need a new build. */
export function codeOf({ code, artifact }: Deployment): string {
  return code ?? artifact
}

/** Lists the databases and volumes that a service's release command may change. */
export function migratedDirectories(deployment: Deployment, project: readonly Deployment[]): string[] {
  return [...new Set(migratedServices(deployment, project).flatMap(directoriesOf))]
}

/** Lists the services whose data a service's release command may change, starting with itself. */
export function migratedServices(deployment: Deployment, project: readonly Deployment[]): Deployment[] {
  const needed = neededBy(deployment)
  const isReachable = ({ service, network }: Deployment): boolean =>
    needed.includes(service) || (network !== undefined && network === deployment.network)
  const hasNoSchema = ({ database, bucket }: Deployment): boolean =>
    database ? !HAS_SCHEMA[database.kind] : bucket !== undefined

  const others = project.filter((other) => isReachable(other) && !hasNoSchema(other))
  return [deployment, ...others]
}

/** Compares a service's data with its code. @param directories from {@link migratedDirectories} */
export function dataAgeOf(all: DataHistory, deployment: Deployment, directories: readonly string[]): DataAge {
  // Other code's command has not made the data any newer if it changed nothing.
  const history = all.filter(
    (event) => event.kind !== 'release' || event.outcome !== 'unchanged' || event.code === codeOf(deployment),
  )
  const runs = history.filter((event) => event.kind === 'release')
  const attempts = runs.filter(({ code }) => code === codeOf(deployment))
  // Migration tools reject newer data, which is then still newer.
  const own = attempts.findLast(({ hasSucceeded }) => hasSucceeded) ?? attempts.at(-1)
  const later = runs.slice(own ? runs.indexOf(own) + 1 : 0).filter((event) => !attempts.includes(event))
  const related = later.filter(
    (event) => event.operation !== own?.operation && mayShareData(event, deployment, directories),
  )

  // A restore makes older code repeat its command, so only the first runs show which code is newer.
  const ofNewerCode = related.filter(({ code }) => firstRunOf(all, code) > firstRunOf(all, codeOf(deployment)))

  let successors = related.filter((event) => isSameApp(event, deployment))
  for (const directory of directories) {
    const replacement = history.findLast((event) => isReplacementOf(directory, event))
    if (!replacement) continue

    const applied = releaseCommandsIn(history, directory).filter((event) => isSameApp(event, deployment))
    successors = successors.filter((event) => applied.includes(event))
    const completed = applied.filter(({ hasSucceeded }) => hasSucceeded)
    const last = completed.findLast(({ service }) => service === deployment.service) ?? completed.at(-1)
    // A later command that has failed may have got far enough that this one would undo its changes.
    const superseding = own && applied.includes(own) ? related : ofNewerCode
    const isUpToDate = last?.code === codeOf(deployment) || applied.some((event) => superseding.includes(event))
    if (!isUpToDate) return { kind: 'older', cause: replacement }
  }

  const newest = successors.at(-1)
  if (newest) return { kind: 'newer', cause: newest }
  return own && related.length === 0 ? { kind: 'current' } : { kind: 'unknown' }
}

/** @returns -1 if the history does not reach back to this code */
function firstRunOf(history: DataHistory, code: string): number {
  return history.findIndex((event) => event.kind === 'release' && event.code === code)
}

/** Returns the release commands whose changes a directory still has: a restore takes back those after the time of its backup. */
function releaseCommandsIn(history: DataHistory, directory: string): ReleaseCommandEvent[] {
  const found: ReleaseCommandEvent[] = []
  let untilMs = Infinity
  for (const event of history.toReversed()) {
    if (event.atMs >= untilMs) continue
    if (event.kind === 'release') found.push(event)
    else if (event.directory === directory) untilMs = event.restoredToMs ?? -Infinity
  }
  return found.reverse()
}

function isReplacementOf(directory: string, event: DataEvent): event is ReplacementEvent {
  return event.kind === 'replacement' && event.directory === directory
}

/** A renamed service, or the worker of a web app, has another name but the same command. */
function isSameApp(event: ReleaseCommandEvent, { service, release }: Deployment): boolean {
  return event.service === service || event.command === release?.command
}

/** A service that has only its own directory probably uses an external database, which any other may use too. */
function mayShareData(event: ReleaseCommandEvent, { service }: Deployment, directories: readonly string[]): boolean {
  if (event.service === service || event.directories.length === 1 || directories.length === 1) return true
  return event.directories.some((directory) => directories.includes(directory))
}

/** Describes the run of a deployment's release command. */
export function releaseCommandEventOf(
  deployment: Deployment,
  project: readonly Deployment[],
  operation: number,
): ReleaseCommandEvent {
  return {
    kind: 'release',
    operation,
    atMs: deployment.atMs,
    service: deployment.service,
    code: codeOf(deployment),
    command: deployment.release?.command ?? '',
    commit: deployment.source?.commit,
    directories: migratedDirectories(deployment, project),
  }
}

/* A new version cannot start beside one that holds all the connections of its database. The rollout then stops that one, and tries once more. */
import type { Rollout } from './rollout.ts'

/** What PostgreSQL, MySQL, MariaDB and Prisma say. Only the program's output has the error. */
const NO_CONNECTION = /too many (?:clients|(?:database )?connections)|connection slots are reserved/i

/** How a database's connections were used when a rollout began. */
export interface ConnectionUse {
  database: string
  free: number
  /** Those of the service itself, and those whose service is unknown. */
  own: number
  /** The other service that holds the most. */
  other?: { service: string; count: number } | undefined
}

/** What a service's databases have said during its rollout. */
export interface DatabaseEvidence {
  connections: readonly ConnectionUse[] | 'pending'
  /** Set if a run of the release command makes other sessions queue behind it. It is not killed while it cleans up. */
  blockedReleaseCommand?: { id: string; reason: string; isCleaningUp: boolean }
}

/** A failure of the new version, or of its release command. */
export interface RolloutFailure {
  reason: string
  releaseCommandOutput?: readonly string[]
}

/** Returns the database for whose connections the running version must stop. */
export function databaseToFree(failure: RolloutFailure, uses: readonly ConnectionUse[]): string | undefined {
  // A release command that has failed for another reason must not run twice.
  if (failure.releaseCommandOutput && !wasRefused(failure)) return undefined

  // If the running version would fit twice, the new one is at fault. A much larger client would take whatever is freed.
  const wouldHelp = ({ own, free, other }: ConnectionUse): boolean => own > free && 3 * own >= (other?.count ?? 0)
  return suspects(failure, uses).find(wouldHelp)?.database
}

/** Returns the reason of a failure, with a way out if connections have run out. */
export function withConnectionAdvice(failure: RolloutFailure, service: string, uses: readonly ConnectionUse[]): string {
  const [use] = suspects(failure, uses).toSorted((a, b) => a.free - b.free)
  if (!use && !wasRefused(failure)) return failure.reason

  const advice = use
    ? adviceFor(service, use)
    : `If the running instances hold the connections, free them with: p2p stop ${service} && p2p start ${service}`
  return `${failure.reason.replace(/\.$/, '')}. ${advice}`
}

/** Whether a rollout keeps the instances of a generation stopped. They start again as soon as it fails or is replaced. */
export function isStoppedFirst({ stopFirst, state, isReturning, to }: Rollout, generation: number): boolean {
  return stopFirst !== undefined && !stopFirst.isResumed && state === 'running' && !isReturning && generation !== to
}

/** Whether requests wait for a generation: while a rollout keeps it stopped, and while it starts again after a failed release command. */
export function isAwaited(rollout: Rollout, generation: number): boolean {
  const { stopFirst, stopsForRelease, state, isReturning } = rollout
  const returns = stopsForRelease === true && stopFirst !== undefined && state === 'running' && isReturning
  return returns || isStoppedFirst(rollout, generation)
}

export function stopFirstWarnings(service: string, { stopFirst, state }: Rollout): string[] {
  if (stopFirst?.database === undefined) return []

  const outcome = state === 'rolled-back' ? ' The previous version was then started again.' : ''
  return [
    `${service} was stopped before its replacement started, because ${stopFirst.database} had too few connections for both.${outcome} Make the app's pools smaller, or raise max_connections in the database's settings`,
  ]
}

function adviceFor(service: string, { database, own, free, other }: ConnectionUse): string {
  if (other && other.count > Math.max(own, free))
    return `${other.service} holds ${other.count} connections of ${database}. Free them with p2p restart ${other.service}, and try again`
  if (own > free)
    return `${database} has too few connections left. Free them with p2p restart ${service}, and try again`
  return `${database} had ${free} free connections. Make the app's pools smaller, or raise max_connections`
}

/** An app need not log why it has failed, so a database that was full is a suspect in any case. */
function suspects(failure: RolloutFailure, uses: readonly ConnectionUse[]): readonly ConnectionUse[] {
  return wasRefused(failure) ? uses : uses.filter(({ free }) => free === 0)
}

function wasRefused({ reason, releaseCommandOutput = [] }: RolloutFailure): boolean {
  return [reason, ...releaseCommandOutput].some((line) => NO_CONNECTION.test(line))
}

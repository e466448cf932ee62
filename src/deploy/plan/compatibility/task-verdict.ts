import { plural } from '../../../base/text/plural.ts'
import type { BrokenMethod } from './task-changes.ts'

/* Decides whether a change may go ahead, given the tasks and events of a method that it breaks. */

/** The unfinished tasks of a method. */
export interface StoredTasks {
  count: number
  /** Those that a rollout cannot wait for, because they are dead-lettered or not due soon. */
  lasting: number
}

/** What is known about the tasks and events of one service. */
export interface TaskEvidence {
  /** By method. A method is missing if its tasks were not counted. */
  stored: ReadonlyMap<string, StoredTasks | 'unknown'>
  /** Whether the service has recently run a task that it queued itself. Other services count as callers. */
  hasRunOwnTask(method: string): boolean
  /** Returns the services whose events have recently been queued for a method. */
  publishersOf(method: string): readonly string[]
  /** The services that get other code in the same change, and finish their rollouts before this one begins. */
  changedBefore: readonly string[]
  isRollback: boolean
}

/** At most one of them is set. With neither, the change affects no task or event. */
export interface TaskVerdict {
  refusal?: string
  warning?: string
}

const UNKNOWN = 'it is unknown whether tasks wait for it, because a node or a database with tasks is not available'

export function taskVerdict(service: string, change: BrokenMethod, use: TaskEvidence): TaskVerdict {
  const { method, findings, topics } = change
  const stored = use.stored.get(method)
  const cause = `${method}: ${findings.join(', and ')}`
  const see = `p2p tasks --method ${service}/${method}`

  if (use.isRollback) {
    const effect = rollbackEffect(change, use)
    return effect === undefined ? {} : { warning: `${cause}; ${effect}. See: ${see}` }
  }

  const count = typeof stored === 'object' && stored.count > 0 ? ` (${stored.count} unfinished)` : ''
  const refusal = (reason: string, fix: string): TaskVerdict => ({
    refusal: `${cause}, but ${reason}${count}. ${fix}, or use --force`,
  })

  const reason = topics.length > 0 ? unsafeEvents(change, use) : ownTasks(change, use)
  if (reason !== undefined) return refusal(reason, fixOf(change))
  if (stored === 'unknown') return refusal(UNKNOWN, `Try again later. ${fixOf(change)}`)

  // Events keep arriving, so the rollout waits for those that are stored when its turn comes.
  const stranded = topics.length > 0 ? stored?.lasting : stored?.count
  if (stranded) return refusal('tasks still wait for it', `Let them finish or drop them (${see}). ${fixOf(change)}`)

  return topics.length > 0 ? { warning: `${cause}; ${eventEffect(change, use)}` } : {}
}

/** Removes the number of tasks from a refusal, because a user's approval must still hold when it has changed. */
export function withoutTaskCount(message: string): string {
  return message.replace(/ \(\d+ unfinished\)/, '')
}

function isGone({ kind }: BrokenMethod): boolean {
  return kind === 'removed' || kind === 'renamed'
}

/** No order of rollouts helps here, because the old instances queue tasks until they are replaced. */
function ownTasks({ names }: BrokenMethod, use: TaskEvidence): string | undefined {
  return names.some((name) => use.hasRunOwnTask(name)) ? 'it has run as a task in the last few days' : undefined
}

/** @returns why events would be lost or dead-lettered, if they would */
function unsafeEvents(change: BrokenMethod, use: TaskEvidence): string | undefined {
  const handles = `it handles events of ${change.topics.join(', ')}`
  if (change.kind === 'removed') return undefined
  if (change.kind === 'renamed') return `${handles}, and those that are stored under its name would never run`
  if (change.kind === 'replaced') return `${handles}, and neither version accepts the events of the other`

  const late = publishersOf(change, use).filter((publisher) => !use.changedBefore.includes(publisher))
  if (late.length > 0) return `${handles} from ${late.join(', ')}, whose code does not change, or cannot change first`
  return use.changedBefore.length === 0 ? `${handles}, and no publisher changes before it` : undefined
}

function publishersOf({ names }: BrokenMethod, use: TaskEvidence): string[] {
  return [...new Set(names.flatMap((name) => use.publishersOf(name)))].sort()
}

function fixOf(change: BrokenMethod): string {
  if (isGone(change))
    return `If it was renamed, list ${change.method} in the former names of the new method (formerNames)`
  if (change.kind === 'replaced')
    return 'To accept both forms, keep the old fields, and make them and the new ones optional'
  return 'To accept the old form too, make new fields optional, with a default'
}

function eventEffect(change: BrokenMethod, use: TaskEvidence): string {
  const topics = change.topics.join(', ')
  if (isGone(change))
    return `it handles events of ${topics}, and will not get those that are published once its rollout begins`

  const known = publishersOf(change, use)
  const publishers = (known.length > 0 ? known : use.changedBefore).join(', ')
  return `it handles events of ${topics}. It changes after ${publishers}, once the earlier events are done. From then on, an event of the old form is dead-lettered`
}

function rollbackEffect(change: BrokenMethod, use: TaskEvidence): string | undefined {
  const stored = use.stored.get(change.method)
  const fate = isGone(change)
    ? 'will wait for a version that has the method, for up to 7 days'
    : 'will be dead-lettered if this version rejects them, and can be retried after the next deploy'

  if (stored === 'unknown') return `its tasks, whose number is unknown, ${fate}`
  if (stored?.count) return `its ${plural(stored.count, 'unfinished task')} ${fate}`
  const isUsed = change.topics.length > 0 || ownTasks(change, use) !== undefined
  return isUsed ? `the tasks and events that are queued for it until then ${fate}` : undefined
}

import type { NodeId } from '../../../base/cluster/identity.ts'
import { plural } from '../../../base/text/plural.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { UnfinishedTasks } from '../../../tasks/contract/unfinished-tasks.ts'
import type { BrokenMethod } from '../../plan/compatibility/task-changes.ts'
import type { StoredTasks, TaskEvidence } from '../../plan/compatibility/task-verdict.ts'

/* Counts the tasks that a change would break, and waits for them. */

/** Each takes a question to every node. The tasks of further methods are unknown. */
const METHODS_COUNTED_MAX = 128
/** How long a rollout waits for the old version to finish its tasks. */
const DRAIN_MS_MAX = 5 * 60_000
const POLL_MS = 1_000

/** Asks the nodes about their tasks. */
export interface TaskCounts {
  /** @param method `service/method`, or a service @returns undefined if they are unknown */
  unfinishedFor(method: string): Promise<UnfinishedTasks | undefined>
  /** @returns undefined if the number is unknown */
  countIn(nodeId: NodeId, database: string): Promise<number | undefined>
}

export interface WaitingTasksNeeds {
  clock: Clock
  /** Absent if the nodes have no tasks. */
  tasks?: TaskCounts | undefined
}

/** Warns of the tasks of a service that is being removed. */
export async function waitingTasksWarning(tasks: TaskCounts | undefined, service: string): Promise<string[]> {
  const found = tasks ? await tasks.unfinishedFor(service) : { count: 0 }
  if (found?.count === 0) return []

  const has = found
    ? `has ${plural(found.count, 'task')}`
    : 'may have tasks on a node or database that is not available'
  return [
    `${service} is removed, but ${has}, which cannot run without it. Keep it until they are done, or see: p2p tasks --service ${service}`,
  ]
}

export async function countStoredTasks(
  needs: WaitingTasksNeeds,
  service: string,
  changes: readonly BrokenMethod[],
): Promise<TaskEvidence['stored']> {
  const counted = changes.map(async (change, index): Promise<[string, StoredTasks | 'unknown']> => {
    const found = index < METHODS_COUNTED_MAX ? await unfinishedOf(needs, service, [change]) : undefined
    return [change.method, found ? { count: found.count, lasting: lastingOf(needs, found) } : 'unknown']
  })
  return new Map(await Promise.all(counted))
}

/**
 * Waits until the tasks that are stored now have been run by the old version. Later ones do not count, because events may never stop arriving.
 * @returns why some are left, or undefined if only dead-lettered and sleeping tasks are
 */
export async function drainStoredTasks(
  needs: WaitingTasksNeeds,
  service: string,
  changes: readonly BrokenMethod[],
  { signal, report }: { signal: AbortSignal; report: (message: string) => void },
): Promise<string | undefined> {
  const { clock } = needs
  const methods = changes.map(({ method }) => method).join(', ')
  const endMs = clock.nowMs() + DRAIN_MS_MAX
  let earlier: ReadonlySet<string> | undefined

  for (;;) {
    const found = await unfinishedOf(needs, service, changes)

    // Only a complete list shows that a task is gone.
    if (found?.isComplete) {
      // The check of the deploy refuses the others, and a user may have approved that.
      const soonMs = clock.wallMs() + 2 * DRAIN_MS_MAX
      const ids = new Set(found.listed.flatMap(({ id, dueAtMs }) => (dueAtMs <= soonMs ? id : [])))
      earlier = earlier?.intersection(ids) ?? ids
      if (earlier.size === 0) return undefined
    }

    const left = found ? plural(earlier?.size ?? found.count, 'earlier task') : 'an unknown number of tasks'
    if (clock.nowMs() >= endMs) return `the running version has not finished ${left} of ${methods}`

    report(`waiting for ${left} of ${methods}`)
    await delay(clock, POLL_MS, signal)
  }
}

/** Adds up the tasks under all the names that the changes affect. */
async function unfinishedOf(
  { tasks }: WaitingTasksNeeds,
  service: string,
  changes: readonly BrokenMethod[],
): Promise<UnfinishedTasks | undefined> {
  const names = changes.flatMap((change) => change.names)
  const lists = tasks ? await Promise.all(names.map((name) => tasks.unfinishedFor(`${service}/${name}`))) : []

  const sum: UnfinishedTasks = { count: 0, deadLettered: 0, listed: [], isComplete: true }
  for (const list of lists) {
    if (!list) return undefined
    sum.count += list.count
    sum.deadLettered += list.deadLettered
    sum.isComplete &&= list.isComplete
    sum.listed.push(...list.listed)
  }
  return sum
}

function lastingOf({ clock }: WaitingTasksNeeds, { deadLettered, listed }: UnfinishedTasks): number {
  const limitMs = clock.wallMs() + DRAIN_MS_MAX
  return deadLettered + listed.filter(({ dueAtMs }) => dueAtMs > limitMs).length
}

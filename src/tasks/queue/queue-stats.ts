import { serviceOf } from '../../service/index.ts'
import type { TaskHoldings } from '../contract/task-holdings.ts'
import { STORED_STATES } from '../task.ts'
import { type TaskGroup, totalOf } from './task-counts.ts'
import type { TaskQueue } from './task-queue.ts'

/** Maximum number of services in each list. */
const SERVICES_MAX = 100

/** Statistics on a store's tasks for one target service. */
export interface QueueStats {
  service: string
  /** Includes the tasks that are running or sleeping. */
  waiting: number
  deadLettered: number
  /** The tasks that wait for an instance, or have failed and will be retried. */
  backlog: number
  /** How long the most overdue task has been waiting for an instance; 0 if there is none. */
  overdueMs: number
}

/** Services with the most dead-lettered tasks come first, and ties are broken by the largest backlog. */
export function queueStats({ counts, attempts, ready }: TaskQueue, nowMs: number): QueueStats[] {
  const running = Map.groupBy(attempts.all(), ({ method }) => serviceOf(method))
  const lanes = Map.groupBy(ready.lanes(), ({ method }) => serviceOf(method))

  const stats = [...Map.groupBy(counts.groups(), ({ method }) => serviceOf(method))].map(([service, groups]) => {
    const first = (lanes.get(service) ?? []).flatMap(({ buffer }) => buffer)
    return {
      service,
      waiting: sum(groups, ['scheduled', 'retrying', 'blocked', 'ready', 'sleeping']),
      deadLettered: sum(groups, ['dead']),
      backlog: Math.max(0, sum(groups, ['retrying', 'ready']) - (running.get(service)?.length ?? 0)),
      overdueMs: first.reduce((longest, { dueMs }) => Math.max(longest, nowMs - dueMs), 0),
    }
  })
  return stats
    .filter(({ waiting, deadLettered }) => waiting + deadLettered > 0)
    .sort((a, b) => b.deadLettered - a.deadLettered || b.backlog - a.backlog)
    .slice(0, SERVICES_MAX)
}

/** Counts a store's tasks by the service that has queued them. */
export function originCounts({ counts }: TaskQueue): TaskHoldings['origins'] {
  const origins = [...Map.groupBy(counts.groups(), ({ origin }) => origin)].map(([service, groups]) => {
    const finished = sum(groups, ['succeeded', 'cancelled'])
    return { service, count: sum(groups, STORED_STATES) - finished, finished }
  })
  return origins
    .filter(({ count, finished }) => count + finished > 0)
    .sort((a, b) => b.count - a.count)
    .slice(0, SERVICES_MAX)
}

/** A user can delete rows by hand, which must not make a count negative. */
function sum(groups: readonly TaskGroup[], states: Parameters<typeof totalOf>[1]): number {
  return Math.max(
    0,
    groups.reduce((total, { counts }) => total + totalOf(counts, states), 0),
  )
}

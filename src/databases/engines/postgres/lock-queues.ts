import type { ActivityLock, ActivitySession } from '../../contract/activity.ts'

const LOCKS_MAX = 20
/** What `pg_blocking_pids` returns for a transaction that has no session. */
const PREPARED_TRANSACTION = 0

const KINDS: Readonly<Partial<Record<string, ActivityLock['kind']>>> = {
  relation: 'table',
  tuple: 'row',
  transactionid: 'row',
  advisory: 'advisory',
}

/** A session, with the lock that it waits for and a table that it keeps everyone else from reading. */
export interface LockingSession {
  session: ActivitySession
  lockType: string | undefined
  lockMs: number
  wantedTable: string | undefined
  exclusiveTable: string | undefined
}

/** Finds the session at the head of each queue. A deadlock has no head, and the server ends it within seconds. */
export function lockQueues(all: readonly LockingSession[]): ActivityLock[] {
  const edges = all.flatMap((waiter) => waiter.session.blockedBy.map((pid) => ({ pid, waiter })))
  const edgesByBlocker = Map.groupBy(edges, ({ pid }) => pid)
  const directlyBehind = (pid: number): LockingSession[] => edgesByBlocker.get(pid)?.map(({ waiter }) => waiter) ?? []

  const heads = all.filter(({ session }) => session.blockedBy.length === 0)
  const locks = [undefined, ...heads].flatMap((head) => {
    // The loop also visits the sessions that it adds.
    const queue = new Set(directlyBehind(head?.session.pid ?? PREPARED_TRANSACTION))
    for (const { session } of queue) for (const waiter of directlyBehind(session.pid)) queue.add(waiter)

    return lockOf(head, [...queue]) ?? []
  })

  return locks.sort((a, b) => b.waiting.length - a.waiting.length).slice(0, LOCKS_MAX)
}

/** @param queue nearest to the head first */
function lockOf(head: LockingSession | undefined, queue: readonly LockingSession[]): ActivityLock | undefined {
  const holder = head?.session
  const first = queue.find(({ wantedTable }) => wantedTable !== undefined) ?? queue[0]
  if (!first) {
    const table = head?.exclusiveTable
    return table === undefined ? undefined : { holder, kind: 'table', table, waiting: [], waitingMs: 0 }
  }

  const longestFirst = queue.toSorted((a, b) => b.lockMs - a.lockMs)
  return {
    holder,
    kind: KINDS[first.lockType ?? ''] ?? 'other',
    table: first.wantedTable,
    waiting: longestFirst.map(({ session }) => session.id),
    waitingMs: longestFirst[0]?.lockMs ?? 0,
  }
}

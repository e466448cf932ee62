/* Finds the sessions of a release command in a database, and whether they hold up others. See ADR 81. */
import { plural } from '../../base/text/plural.ts'
import { killCommand, lockName, sessionText } from '../contract/activity-text.ts'
import type { ActivitySession, DatabaseActivity } from '../contract/activity.ts'

/** Shorter waits are usual on a busy table, and a migration with its own short `lock_timeout` may keep trying. */
const WAIT_MS_MAX = 3_000
const HOLDERS_NAMED_MAX = 3

/** How to recognise the sessions of one run. */
export interface MigrationSigns {
  /** Their application name, if their driver reads PGAPPNAME. */
  name: string
  /** Whether something of this age began during the run. */
  isOfRun(ageMs: number): boolean
}

export interface MigrationState {
  /** The sessions to end if the run has failed. */
  sessionIds: string[]
  /**
   * Set if it waits for a lock with a queue behind it. `key` stays the same for as long as that wait lasts, and must
   * be seen for `confirmMs` more.
   */
  blockage?: { key: string; sessionId: string; reason: string; confirmMs: number } | undefined
}

export function migrationInActivity(
  database: string,
  activity: DatabaseActivity,
  signs: MigrationSigns,
): MigrationState {
  const clients = activity.sessions.filter(({ kind }) => kind === 'client backend')
  const named = clients.filter(({ service, application }) => `${service} ${application}` === signs.name)
  // Prisma and JDBC do not send the name.
  const isLikely = ({ service, changesSchema, connectedMs = Infinity, blockedBy }: ActivitySession): boolean =>
    service === undefined && changesSchema === true && blockedBy.length > 0 && signs.isOfRun(connectedMs)
  const own = named.length > 0 ? named : clients.filter(isLikely)

  // Maintenance and other migrations are not visitors.
  const visitors = clients.filter((each) => !own.includes(each) && !each.changesSchema && each.wait !== 'Lock:advisory')
  const queued = visitors.filter(({ blockedBy }) => own.some(({ pid }) => blockedBy.includes(pid)))
  const waiter = own.find(({ blockedBy, stateMs, lockMs = stateMs }) => blockedBy.length > 0 && lockMs >= WAIT_MS_MAX)

  return {
    sessionIds: own.map(({ id }) => id),
    blockage: waiter && queued.length > 0 ? blockageOf(database, activity, waiter, queued.length) : undefined,
  }
}

function blockageOf(
  database: string,
  activity: DatabaseActivity,
  waiter: ActivitySession,
  queued: number,
): MigrationState['blockage'] {
  const locks = activity.locks.filter(({ waiting }) => waiting.includes(waiter.id))
  // The server resolves a deadlock itself.
  if (!locks[0]) return undefined

  const holders = locks.flatMap(({ holder }) => holder ?? [])
  const who = holders.slice(0, HOLDERS_NAMED_MAX).map(sessionText).join('; ') || 'a prepared transaction'
  const ids = holders.filter(({ canEnd }) => canEnd).map(({ id }) => id)
  const remedy = ids.length > 0 ? `or end it with: ${killCommand(database, ids)}` : `or see: p2p db status ${database}`
  return {
    key: `${waiter.id} ${Math.min(...waiter.blockedBy)}`,
    sessionId: waiter.id,
    confirmMs: confirmMsOf(waiter),
    reason: `${stoppedText(lockName(locks[0]), queued)} In its way is ${who}. Try again when that has finished, ${remedy}`,
  }
}

/**
 * MySQL and MariaDB name neither a session's application nor, by default, the holder of a metadata lock.
 * @param output of the library's `processes`
 */
export function migrationInProcesses(database: string, output: string, signs: MigrationSigns): MigrationState {
  const rows = output.matchAll(/^(\d+)\t(\d+)\t([01])\t([01])\t(\d+)$/gm)
  const processes = [...rows].map(([, id = '', seconds, changesSchema, isWaiting, openSeconds]) => ({
    id,
    stateMs: Number(seconds) * 1_000,
    changesSchema: changesSchema === '1',
    isWaiting: isWaiting === '1',
    openSeconds: Number(openSeconds),
  }))

  const own = processes.filter(({ changesSchema, stateMs }) => changesSchema && signs.isOfRun(stateMs))
  const sessionIds = own.map(({ id }) => id)
  const waiter = own.find(({ isWaiting, stateMs }) => isWaiting && stateMs >= WAIT_MS_MAX)
  const queued = processes.filter(({ isWaiting, changesSchema }) => isWaiting && !changesSchema).length
  if (!waiter || queued === 0) return { sessionIds }

  const open = processes.filter(({ isWaiting, openSeconds }) => !isWaiting && openSeconds > 0)
  const [oldest] = open.sort((a, b) => b.openSeconds - a.openSeconds)
  const shell = `p2p db shell ${database} --admin -- -e`
  const advice = oldest
    ? `The likely holder is session ${oldest.id}, which has the oldest open transaction. Try again when that has finished, or end it with: ${shell} 'KILL ${oldest.id}'`
    : `Its holder is unknown. To list the sessions: ${shell} 'SHOW PROCESSLIST'`
  const reason = `${stoppedText('a metadata lock', queued)} ${advice}`
  return { sessionIds, blockage: { key: waiter.id, sessionId: waiter.id, reason, confirmMs: confirmMsOf(waiter) } }
}

/** MySQL, MariaDB and PostgreSQL 13 report only a statement's age, and a long one may have worked until just now. */
function confirmMsOf({ stateMs, lockMs = stateMs }: Pick<ActivitySession, 'stateMs' | 'lockMs'>): number {
  return lockMs > 2 * WAIT_MS_MAX ? WAIT_MS_MAX : 0
}

function stoppedText(lock: string, queued: number): string {
  return `was stopped, because it waited for ${lock} while ${plural(queued, 'query', 'queries')} queued behind it.`
}

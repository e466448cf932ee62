import { formatBytes } from '../../base/binary/bytes.ts'
import { spanText } from '../../base/text/relative-time.ts'
import type { CliContext } from '../../client/context.ts'
import { facts, table } from '../../client/terminal/show.ts'
import { plain, styler } from '../../client/terminal/style.ts'
import { TEXT_WIDTH_MIN } from '../../client/terminal/table.ts'
import {
  costText,
  holdersText,
  invalidIndexText,
  killCommand,
  lockText,
  ownerText,
  stateText,
} from '../../databases/contract/activity-text.ts'
import type { ActivityLock, ActivitySession, DatabaseActivity } from '../../databases/contract/activity.ts'

const SESSIONS_SHOWN_MAX = 15
/** A busy database always has shorter waits, which need no remedy. */
const STUCK_MS_MIN = 1_000

/** Presents what a database is doing, for `p2p db status`. */
export function activityText(cli: CliContext, service: string, activity: DatabaseActivity, showsAll: boolean): string {
  const style = styler(cli.output, cli.environment)
  const { version, connections, locks, database } = activity
  const holders = connections.used > 0 ? `: ${holdersText(connections)}` : ''
  const summary = facts(cli, [
    ['Version', plain(`PostgreSQL ${version}`)],
    ['Connections', plain(`${connections.used} of ${connections.allowed}${holders}`)],
  ])

  const sections: [title: string, text: string][] = [
    ['Locks', locks.map((lock) => lockLines(service, lock)).join('') || 'No session is waiting.\n'],
    ['Sessions', sessionsText(cli, activity, showsAll)],
    ['Costliest queries', queriesText(cli, activity)],
    [`Largest tables in ${plain(database)}`, tablesText(cli, activity)],
  ]
  return [summary, ...sections.map(([title, text]) => `${style('bold', title)}\n${text}`)].join('\n')
}

function lockLines(service: string, lock: ActivityLock): string {
  const { holder, waitingMs } = lock
  const remedy =
    holder?.canEnd && waitingMs >= STUCK_MS_MIN ? `  To end it: ${killCommand(service, [holder.id])}\n` : ''
  return `${plain(lockText(lock))}.\n${remedy}`
}

function sessionsText(cli: CliContext, { sessions }: DatabaseActivity, showsAll: boolean): string {
  if (sessions.length === 0) return 'None.\n'

  const shown = showsAll ? sessions : sessions.slice(0, SESSIONS_SHOWN_MAX)
  const rows = table<ActivitySession>(cli, shown, [
    { title: 'ID', value: ({ id }) => id },
    { title: 'CLIENT', value: ownerText, widthMin: TEXT_WIDTH_MIN },
    { title: 'STATE', value: stateText },
    { title: 'FOR', value: ({ stateMs }) => spanText(stateMs), align: 'right' },
    { title: 'STATEMENT', value: ({ query }) => query, widthMin: TEXT_WIDTH_MIN },
  ])

  const hidden = sessions.length - shown.length
  return hidden > 0 ? `${rows}To see ${hidden} more, add --all.\n` : rows
}

function queriesText(cli: CliContext, { queries, queriesUnavailable, recentSpanMs }: DatabaseActivity): string {
  if (!queries?.length) return `${plain(queriesUnavailable ?? 'None yet')}.\n`

  const recent = {
    title: `LAST ${spanText(recentSpanMs ?? 0).toUpperCase()}`,
    value: ({ recentMs = 0 }: (typeof queries)[number]) => costText(recentMs),
    align: 'right',
  } as const
  return table(cli, queries, [
    ...(recentSpanMs === undefined ? [] : [recent]),
    { title: 'TOTAL', value: ({ totalMs }) => costText(totalMs), align: 'right' },
    { title: 'CALLS', value: ({ calls }) => calls, align: 'right' },
    { title: 'MEAN', value: ({ totalMs, calls }) => costText(totalMs / calls), align: 'right' },
    { title: 'QUERY', value: ({ query }) => query, widthMin: TEXT_WIDTH_MIN },
  ])
}

function tablesText(cli: CliContext, { tables, tablesUnavailable, invalidIndexes = [] }: DatabaseActivity): string {
  if (!tables?.length) return `${plain(tablesUnavailable ?? 'None yet')}.\n`

  const sizes = table(cli, tables, [
    { title: 'TABLE', value: ({ name }) => name },
    { title: 'SIZE', value: ({ totalBytes }) => formatBytes(totalBytes), align: 'right' },
    { title: 'INDEXES', value: ({ indexBytes }) => formatBytes(indexBytes), align: 'right' },
    { title: 'ROWS', value: ({ rows }) => rows, align: 'right' },
    { title: 'FULL SCANS', value: ({ sequentialScans }) => sequentialScans, align: 'right' },
  ])
  const warnings = invalidIndexes.map((name) => `${plain(invalidIndexText(name))}\n`)
  return sizes + warnings.join('')
}

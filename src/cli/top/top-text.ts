import { formatBytes } from '../../base/binary/bytes.ts'
import type { CliContext } from '../../client/context.ts'
import { bar } from '../output/graph.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { table } from '../../client/terminal/show.ts'
import type { Column } from '../../client/terminal/table.ts'
import { type Format, styler } from '../../client/terminal/style.ts'
import type { SortKey } from './sort-keys.ts'
import type { NodeRow, ServiceRow, TopData } from './top-data.ts'

const BAR_WIDTH = 8
/** On terminals narrower than this, the bars and the less important service columns are omitted. */
const WIDE_COLUMNS = 110
/** A node counts as offline after this long without a report (three missed reports). */
const FRESH_S = 15

/** Renders the `p2p top` tables, fitted to the terminal's height. */
export function topText(cli: CliContext, data: TopData, sort: SortKey): string {
  const available = cli.output.isTTY ? cli.output.rows : undefined
  // Reserve rows for the title, the list of keyboard shortcuts, the gap between the tables, and each table's header and overflow note.
  const lines = available === undefined ? Number.POSITIVE_INFINITY : Math.max(4, available - 9)
  const services = Math.min(data.services.length, Math.max(Math.ceil(lines / 2), lines - data.nodes.length))
  const nodesMax = Math.max(2, lines - services)
  const isWide = (cli.output.columns || WIDE_COLUMNS) >= WIDE_COLUMNS
  const more = (shown: number, all: number): string => (all > shown ? `… and ${all - shown} more\n` : '')
  return [
    titleOf(cli, data, sort),
    table(cli, data.nodes.slice(0, nodesMax), nodeColumns(sort, isWide)),
    more(nodesMax, data.nodes.length),
    '\n',
    data.services.length === 0 ? 'No services have reported yet\n' : '',
    data.services.length === 0 ? '' : table(cli, data.services.slice(0, services), serviceColumns(sort, isWide)),
    more(services, data.services.length),
  ].join('')
}

function titleOf(cli: CliContext, { timestamp, nodes, services }: TopData, sort: SortKey): string {
  const style = styler(cli.output, cli.environment)
  const reportingCount = nodes.filter(isReporting).length
  const calls = services.reduce((sum, service) => sum + service.calls_per_s, 0)
  const time = `${timestamp.slice(11, 19)} UTC`
  const count = `${reportingCount} of ${nodes.length} nodes, ${services.length} services, ${number(calls)} calls/s`
  return `${style('dim', time)}  ${style(reportingCount === nodes.length ? 'green' : 'red', count)}  sorted by ${style('bold', sort)}\n`
}

function isReporting({ age_s: age }: NodeRow): boolean {
  return age !== null && age <= FRESH_S
}

function nodeColumns(sort: SortKey, isWide: boolean): Column<NodeRow>[] {
  const gauge = (title: string, key: SortKey, value: (row: NodeRow) => number | null): Column<NodeRow>[] => {
    const style = (row: NodeRow): Format => levelStyle(value(row))
    const text = (row: NodeRow): string | undefined => percentText(value(row))
    const head = markSortColumn(title, key, sort)
    if (!isWide) return [{ title: head, value: text, align: 'right', style }]
    return [
      { title: head, value: (row) => bar(value(row) ?? 0, BAR_WIDTH), style },
      { title: '', value: text, align: 'right', style },
    ]
  }
  const statColumn = (title: string, value: (row: NodeRow) => string | undefined): Column<NodeRow> => ({
    title,
    value,
    align: 'right',
  })
  return [
    {
      title: markSortColumn('NODE', 'name', sort),
      value: (row) => row.node_id,
      style: (row) => (isReporting(row) ? 'cyan' : 'red'),
    },
    ...gauge('CPU', 'cpu', (row) => row.cpu_percent),
    ...gauge('MEMORY', 'memory', (row) => row.memory_percent),
    ...gauge('DISK', 'disk', (row) => row.disk_percent),
    statColumn(markSortColumn('LOAD', 'load', sort), (row) => row.load_1?.toFixed(2)),
    statColumn(markSortColumn('IN/S', 'network', sort), (row) => bytes(row.network_rx_bytes_s)),
    statColumn('OUT/S', (row) => bytes(row.network_tx_bytes_s)),
    statColumn('LAG', (row) => (row.loop_lag_ms === null ? undefined : `${Math.round(row.loop_lag_ms)} ms`)),
    statColumn(markSortColumn('CALLS/S', 'calls', sort), (row) =>
      row.age_s === null ? undefined : number(row.calls_per_s),
    ),
    { title: 'REPORTED', value: reportedText, style: (row) => (isReporting(row) ? 'dim' : 'red') },
  ]
}

function serviceColumns(sort: SortKey, isWide: boolean): Column<ServiceRow>[] {
  const statColumn = (title: string, value: (row: ServiceRow) => string | undefined): Column<ServiceRow> => ({
    title,
    value,
    align: 'right',
  })
  const ifWide = (column: Column<ServiceRow>): Column<ServiceRow>[] => (isWide ? [column] : [])
  return [
    { title: markSortColumn('SERVICE', 'name', sort), value: (row) => row.name, style: () => 'cyan' },
    {
      title: 'HEALTHY',
      value: ({ healthy, wanted }) => `${healthy} of ${wanted}`,
      align: 'right',
      style: ({ healthy, wanted }) => (healthy >= wanted ? 'green' : healthy === 0 ? 'red' : 'yellow'),
    },
    ...ifWide(statColumn('NODES', ({ nodes }) => String(nodes))),
    statColumn(markSortColumn('CALLS/S', 'calls', sort), (row) => number(row.calls_per_s)),
    {
      title: markSortColumn('ERRORS/S', 'errors', sort),
      value: (row) => number(row.errors_per_s),
      align: 'right',
      style: (row) => (row.errors_per_s > 0 ? 'red' : undefined),
    },
    ...ifWide(statColumn('P50', (row) => milliseconds(row.p50_ms))),
    statColumn('P99', (row) => milliseconds(row.p99_ms)),
    statColumn(markSortColumn('CPU', 'cpu', sort), (row) =>
      row.cpu_percent === null ? undefined : `${number(row.cpu_percent)} %`,
    ),
    statColumn(markSortColumn('MEMORY', 'memory', sort), (row) => bytes(row.memory_bytes)),
    ...ifWide({
      title: 'RESTARTS',
      value: (row) => row.restarts,
      align: 'right',
      style: (row) => (row.restarts > 0 ? 'yellow' : undefined),
    }),
  ]
}

function markSortColumn(title: string, key: SortKey, sort: SortKey): string {
  return key === sort ? `${title}${key === 'name' ? '▲' : '▼'}` : title
}

function percentText(percent: number | null): string | undefined {
  return percent === null ? undefined : `${Math.round(percent)} %`
}

function levelStyle(percent: number | null): Format {
  if (percent === null) return 'dim'
  return percent >= 90 ? 'red' : percent >= 70 ? 'yellow' : 'green'
}

function reportedText({ age_s: age }: NodeRow): string {
  if (age === null) return 'never'
  return age <= FRESH_S ? 'now' : `${spanText(age * 1_000)} ago`
}

function bytes(count: number | null): string | undefined {
  return count === null ? undefined : formatBytes(Math.round(count))
}

function milliseconds(ms: number | null): string | undefined {
  return ms === null ? undefined : `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`
}

function number(value: number): string {
  return value === 0 || value >= 100 ? String(Math.round(value)) : value.toFixed(1)
}

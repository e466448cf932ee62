import { type Command, Option } from '@commander-js/extra-typings'
import type { HistoryPoint, ServicePoint } from '../../../api/types.ts'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { spans, sparkline } from '../../output/graph.ts'
import { relativeTime, spanText } from '../../../base/text/relative-time.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'

interface Graph<P extends HistoryPoint | ServicePoint> {
  name: string
  /** Returns null if the point has no measurement. */
  value: (point: P) => number | null
  text: (value: number) => string
  /** Top of the scale. Defaults to the largest value. */
  top?: number
}

const percent = (value: number): string => `${value.toFixed(1)} %`
const rate = (value: number): string => `${formatBytes(Math.round(value))}/s`
const milliseconds = (value: number): string => `${value.toFixed(1)} ms`
const perSecond = (value: number): string => `${value.toFixed(value < 10 ? 2 : 0)}/s`

const MACHINE_GRAPHS: readonly Graph<HistoryPoint>[] = [
  { name: 'CPU', value: (point) => point.cpu_percent, text: percent, top: 100 },
  { name: 'Memory', value: (point) => point.memory_percent, text: percent, top: 100 },
  { name: 'Disk', value: (point) => point.disk_percent, text: percent, top: 100 },
  { name: 'Load', value: (point) => point.load_1, text: (value) => value.toFixed(2) },
  { name: 'Received', value: (point) => point.network_rx_bytes_s, text: rate },
  { name: 'Sent', value: (point) => point.network_tx_bytes_s, text: rate },
  { name: 'Loop lag', value: (point) => point.loop_lag_ms, text: milliseconds },
]

const CALLS_GRAPHS: readonly Graph<ServicePoint>[] = [
  { name: 'Calls', value: (point) => point.calls_per_s, text: perSecond },
  { name: 'Failed', value: (point) => point.errors_per_s, text: perSecond },
  { name: 'p50', value: (point) => point.p50_ms, text: milliseconds },
  { name: 'p99', value: (point) => point.p99_ms, text: milliseconds },
]

const REQUEST_GRAPHS = CALLS_GRAPHS.map((graph) => (graph.name === 'Calls' ? { ...graph, name: 'Requests' } : graph))

/** Number of data points to request. It exceeds the number of graph columns, so that each column shows an average instead of a single sample. */
const POINTS = 1_000
const WIDTH = { min: 20, max: 120, piped: 60 } as const
const STAT_WIDTH = 14

/** Graph time ranges in milliseconds, by name. */
const RANGES_MS = {
  '15m': 900_000,
  '1h': 3_600_000,
  '6h': 21_600_000,
  '1d': 86_400_000,
  '7d': 604_800_000,
  '30d': 2_592_000_000,
} as const

type Range = keyof typeof RANGES_MS

const RANGES = Object.keys(RANGES_MS) as Range[]

export function register(command: Command, wrap: ActionWrapper): void {
  metricsCommand(command).action(wrap(metrics))
}

const metricsCommand = (command: Command) =>
  withReport(command.argument('[node]'))
    .addOption(new Option('--range <range>', 'time range to show').choices(RANGES).default('15m'))
    .option('--service <name>', 'show calls to this service across all nodes')
    .option('--host <host>', 'show requests to this host across all gateways')
    .addHelpText(
      'after',
      `
Examples:
  p2p metrics worker-1
  p2p metrics --service shop --range 1d
  p2p metrics --host shop.example
  p2p metrics coordinator --range 7d
  p2p metrics worker-1 --range 1h --output json
`,
    )

/** `p2p metrics NODE`, `--service NAME` or `--host HOST` */
async function metrics(
  cli: CliContext,
  node: string | undefined,
  flags: FlagsOf<typeof metricsCommand>,
): Promise<void> {
  const { service, host: name, range, output } = flags
  if ([node, service, name].filter((each) => each !== undefined).length !== 1) {
    throw usageError('Specify exactly one of NODE, --service NAME or --host HOST, such as: p2p metrics worker-1')
  }
  const session = await connect(cli, flags)
  const query = { range, points: POINTS }
  if (service !== undefined) {
    const response = await session.call('GET /api/dashboard/services/{service}/history', { params: { service }, query })
    await show(cli, output, response, () =>
      graphs(cli, service, { range, history: response.history, shown: CALLS_GRAPHS }),
    )
    return
  }
  if (name !== undefined) {
    const response = await session.call('GET /api/dashboard/hosts/{host}/history', { params: { host: name }, query })
    await show(cli, output, response, () =>
      graphs(cli, name, { range, history: response.history, shown: REQUEST_GRAPHS }),
    )
    return
  }
  const result = await session.call('GET /api/dashboard/history/{node}', { params: { node: node ?? '' }, query })
  await show(cli, output, result, () =>
    graphs(cli, result.node_id, { range, history: result.history, shown: MACHINE_GRAPHS }),
  )
}

function graphs<P extends HistoryPoint | ServicePoint>(
  cli: CliContext,
  name: string,
  { range, history, shown }: { range: Range; history: readonly P[]; shown: readonly Graph<P>[] },
): string {
  const style = styler(cli.output, cli.environment)
  const last = history.at(-1)
  if (!last) return `No metrics from ${plain(name)} for the last ${range} yet. Try again in a few seconds\n`
  const names = Math.max(...shown.map((graph) => graph.name.length))
  const others = names + 2 + 3 * (STAT_WIDTH + 2)
  const available = (cli.output.isTTY && cli.output.columns) || WIDTH.piped + others
  const width = Math.min(WIDTH.max, Math.max(WIDTH.min, available - others))
  // End the graph at the last sample rather than at the current time, because the node's clock may differ from ours. This also keeps the last
  // data of an offline node visible.
  const endMs = Date.parse(last.timestamp)
  const span = { endMs, lengthMs: RANGES_MS[range], width }
  const head = (text: string): string => text.padStart(STAT_WIDTH)
  const lines = shown.map(({ name: title, value, text, top }) => {
    const points = history.flatMap((point) => {
      const measured = value(point)
      return measured === null ? [] : [{ timeMs: Date.parse(point.timestamp), value: measured }]
    })
    const values = points.map((point) => point.value)
    const mean = values.reduce((sum, one) => sum + one, 0) / values.length
    // The maximum can exceed the graph's peak, because the graph shows averages.
    const stats = [value(last), mean, values.reduce((max, one) => Math.max(max, one), 0)].map((one) =>
      head(one === null || values.length === 0 ? '–' : text(one)),
    )
    const graph = sparkline(spans(points, span), top)
    return `${style('bold', title.padEnd(names))}  ${style('cyan', graph)}  ${stats.join('  ')}\n`
  })
  const left = spanText(RANGES_MS[range])
  const scale = `-${left}`.padEnd(width - 3) + 'now'
  const heading = `${plain(name)}, ${relativeTime(endMs, cli.wallMs())}`
  return `${heading.padEnd(names + 2 + width)}  ${[head('now'), head('mean'), head('max')].join('  ')}\n${lines.join('')}${' '.repeat(names + 2)}${style('dim', scale)}\n`
}

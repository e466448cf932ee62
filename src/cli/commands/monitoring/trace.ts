import { type Command, Option } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, countOption, type FlagsOf, traceId, withReport } from '../../../client/options.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { show, showRows } from '../../../client/terminal/show.ts'
import { styler } from '../../../client/terminal/style.ts'
import { type Column, NAME, TEXT_WIDTH_MIN } from '../../../client/terminal/table.ts'
import type { KeptTrace } from '../../../telemetry/contract/trace-schemas.ts'
import { KEEP_REASONS, TRACES_LISTED_MAX } from '../../../telemetry/contract/trace-filters.ts'
import { durationText, traceText } from '../../output/trace-text.ts'

type TraceFlags = FlagsOf<typeof traceCommand>

const LISTED_DEFAULT = 20
const NONE_KEPT = 'No traces are kept. A request is kept if it fails, or takes a second or more'

const COLUMNS: Column<KeptTrace>[] = [
  { title: 'TRACE', value: (trace) => trace.trace_id },
  { title: 'TIME', value: ({ timestamp }) => `${timestamp.slice(0, 19)}Z`, isOptional: true },
  { title: 'STEP', value: ({ name, host }) => (host ? `${name} (${host})` : name), ...NAME },
  { title: 'COUNT', value: ({ count = 1 }) => String(count), align: 'right' },
  { title: 'TOOK', value: (trace) => durationText(trace.duration_ms), align: 'right' },
  {
    title: 'WHY',
    value: ({ reason, message }) => message ?? reason,
    widthMin: TEXT_WIDTH_MIN,
    style: ({ reason }) => (reason === 'failed' ? 'red' : 'yellow'),
  },
]

export function register(command: Command, wrap: ActionWrapper): void {
  traceCommand(command).action(wrap(trace))
}

const traceCommand = (command: Command) =>
  withReport(command)
    .argument('[id]', 'the trace to show (default: list the kept ones, newest first)', traceId)
    .addOption(new Option('--project <name>', "list only this project's traces").conflicts('service'))
    .option('--service <name>', 'list only the traces that failed or were slow in this service')
    .addOption(new Option('--reason <reason>', 'list only the traces kept for this reason').choices(KEEP_REASONS))
    .addOption(
      countOption('--limit <count>', `maximum number of traces (default: ${LISTED_DEFAULT})`, 1, TRACES_LISTED_MAX),
    )
    .addHelpText(
      'after',
      `
Examples:
  p2p trace                                    recent failed and slow requests
  p2p trace --project shop --reason slow
  p2p trace 4bf92f3577b34da6a3ce929d0e0e4736   its steps, with their logs and errors
`,
    )

/** `p2p trace`. */
async function trace(cli: CliContext, id: string | undefined, flags: TraceFlags): Promise<void> {
  if (id === undefined) return list(cli, await connect(cli, flags), flags)

  const filter = (['project', 'service', 'reason', 'limit'] as const).find((name) => flags[name] !== undefined)
  if (filter) throw usageError(`--${filter} applies only to the list. Omit it, or omit the trace ID`)

  const session = await connect(cli, flags)
  const found = await session.call('GET /api/traces/{id}', { params: { id } })
  await show(cli, flags.output, found, () => traceText(found, styler(cli.output, cli.environment)))
}

async function list(cli: CliContext, session: Session, flags: TraceFlags): Promise<void> {
  const { project, reason, limit = LISTED_DEFAULT, output } = flags
  const ofProject = project && (await session.call('GET /api/projects/{project}', { params: { project } }))
  const service = ofProject ? ofProject.services.join() : flags.service
  if (service === '') return showRows(cli, output, [], COLUMNS, NONE_KEPT)

  const group = output === 'table' ? 'true' : undefined
  const { traces, has_more: hasMore } = await session.call('GET /api/traces', {
    query: { service, reason, group, limit },
  })
  await showRows(cli, output, traces, COLUMNS, NONE_KEPT)
  if (hasMore && group) cli.stderr.write('There are older traces. To see others, use --service, --reason or --limit\n')
}

import type { Command } from '@commander-js/extra-typings'
import type { ApiQuery, ApiLogLine, ApiLogs } from '../../../api/types.ts'
import { ROWS_MAX } from '../../../base/services/bounds.ts'
import { LOG_LEVELS } from '../../../base/logging/log.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  countOption,
  type FlagsOf,
  traceId,
  upperCaseWord,
  withReport,
} from '../../../client/options.ts'
import { show } from '../../../client/terminal/show.ts'
import { styler } from '../../../client/terminal/style.ts'
import { requestFor } from '../../../client/session/api-client.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { findProject } from '../../../client/session/find-project.ts'
import { checkFollow, followList } from '../../../client/session/follow/follow-list.ts'
import { parseRange } from '../../../client/session/parse-time.ts'
import { lineText } from '../../output/log-text.ts'

type LogQuery = ApiQuery<'GET /api/logs'>

type LogFlags = FlagsOf<typeof logsCommand>

/** Upper bound for `--limit`, because all lines are held in memory. */
const LINES_MAX = 100_000

export function register(command: Command, wrap: ActionWrapper): void {
  logsCommand(command).action(wrap(logs))
}

const logsCommand = (command: Command) =>
  withReport(command)
    .argument('[service]', 'only logs from this service or project (default: all services and nodes)')
    .option('-f, --follow', 'stream new lines until Ctrl-C (one JSON object per line with --output json)')
    .option('--node <id>', 'only logs from this node (default: all nodes; a worker returns only its own)')
    .option('--level <level>', `minimum level: ${LOG_LEVELS.join(', ')}`, upperCaseWord(LOG_LEVELS))
    .option('--host <host>', 'only logs of requests to this host, as listed by "p2p hosts"')
    .option('--logger <text>', 'filter by logger name (substring)')
    .option('--grep <words>', 'only lines that contain all these words or parts of words (ignores case)')
    .option('--trace <id>', 'only lines with this trace ID, across all nodes', traceId)
    .option(
      '--since <time>',
      'start of the range: a duration such as 10m or 2h, or a time such as 2026-01-02T03:04:05Z',
    )
    .option('--until <time>', 'end of the range, in the same format as --since')
    .addOption(countOption('--limit <count>', 'maximum number of lines', 1, LINES_MAX).default(100))
    .addHelpText(
      'after',
      `
Examples:
  p2p logs
  p2p logs hello                                  logs of the hello service on all nodes
  p2p logs -f --level WARNING                     follow warnings and errors
  p2p logs --host shop.example --level WARNING    failed HTTP requests
  p2p logs --node worker-1 --level ERROR --since 10m
  p2p logs --grep "suspect worker-1" --logger Gossip --output json
  p2p logs --trace 4bf92f3577b34da6a3ce929d0e0e4736   the lines of one request on all nodes
`,
    )

/** `p2p logs`. With `--follow`, runs until interrupted. */
async function logs(cli: CliContext, service: string | undefined, flags: LogFlags): Promise<void> {
  checkFollow(flags)
  const query = filterQuery(service, flags, cli.wallMs())
  const session = await connect(cli, flags)
  let page = await newestLines(session, query, flags.limit)
  const project = service !== undefined && page.total === 0 ? await findProject(session, service) : undefined
  if (project?.services.length) {
    query.service = project.services.join()
    page = await newestLines(session, query, flags.limit)
  }
  if (flags.follow) await follow(cli, flags, { session, query, page })
  else await showPage(cli, flags, page)
}

/** Fetches the newest `limit` lines. This may take several requests, because each response holds a limited number of lines. */
async function newestLines(session: Session, query: LogQuery, limit: number): Promise<ApiLogs> {
  const first = await session.call('GET /api/logs', { query: { limit: Math.min(limit, ROWS_MAX), ...query } })
  const { url } = session
  const lines = [...first.logs]
  let { next_cursor: cursor } = first
  while (cursor !== undefined && cursor !== null && lines.length < limit) {
    const rest = Math.min(limit - lines.length, ROWS_MAX)
    const page = await session.call('GET /api/logs', { query: { limit: rest, cursor, ...query } })
    // The cursor is meaningless on another coordinator.
    if (session.url !== url) return newestLines(session, query, limit)
    if (page.logs.length === 0) break
    lines.push(...page.logs)
    cursor = page.next_cursor
  }
  return { ...first, logs: lines }
}

/** Builds the log filter from the flags. @throws {CliError} P2P_CLI_USAGE */
function filterQuery(service: string | undefined, flags: LogFlags, nowMs: number): LogQuery {
  return {
    node_id: flags.node,
    level: flags.level,
    logger_name: flags.logger,
    service,
    // Lower-case only the hostname; the path is case-sensitive.
    host: flags.host?.replace(/^[^/]+/, (name) => name.toLowerCase()),
    search: flags.grep,
    trace_id: flags.trace,
    ...parseRange(flags, nowMs),
  }
}

async function showPage(cli: CliContext, flags: LogFlags, { logs: lines, total }: ApiLogs): Promise<void> {
  if (flags.output === 'table' && total === 0) {
    cli.stderr.write('No matching log lines\n')
    return
  }
  const style = styler(cli.output, cli.environment)
  const readable = (): string =>
    lines
      .toReversed()
      .map((line) => lineText(line, style))
      .join('')
  await show(cli, flags.output, lines, readable)
  if (total > lines.length)
    cli.stderr.write(`Showing the newest ${lines.length} of ${total} lines. Raise --limit to see more\n`)
}

/** Prints the lines already fetched, oldest first, then streams each new line exactly once, reconnecting as needed. */
async function follow(
  cli: CliContext,
  { output }: LogFlags,
  { session, query, page }: { session: Session; query: LogQuery; page: ApiLogs },
): Promise<void> {
  const style = styler(cli.output, cli.environment)
  const textOf =
    output === 'json' ? (line: ApiLogLine) => `${JSON.stringify(line)}\n` : (line: ApiLogLine) => lineText(line, style)
  const write = (lines: readonly ApiLogLine[]): void => {
    if (lines.length > 0) cli.output.write(lines.map(textOf).join(''))
  }
  write(page.logs.toReversed())
  const followed = followList<ApiLogLine>(cli, session, {
    name: 'lines',
    shown: page.logs.toReversed(),
    after: page.latest_cursor ?? 0,
    pathOf: ({ after, ...range }) => requestFor('GET /api/logs/events', { query: { after, ...query, ...range } }).path,
    timeOf: (line) => line.timestamp,
    keyOf: (line) => `${line.node_id} ${line.seq} ${line.message}`,
  })
  for await (const lines of followed) write(lines)
}

import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiQuery, ApiTimelineEvent } from '../../../api/types.ts'
import { ROWS_MAX } from '../../../base/services/bounds.ts'
import { EVENT_KINDS } from '../../../telemetry/contract/timeline.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, collectChoice, countOption, type FlagsOf, withReport } from '../../../client/options.ts'
import { eventText } from '../../output/event-text.ts'
import { show } from '../../../client/terminal/show.ts'
import { styler } from '../../../client/terminal/style.ts'
import { requestFor } from '../../../client/session/api-client.ts'
import { connect } from '../../../client/session/connect.ts'
import { checkFollow, followList } from '../../../client/session/follow/follow-list.ts'
import { parseRange } from '../../../client/session/parse-time.ts'

type EventFlags = FlagsOf<typeof eventsCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  eventsCommand(command).action(wrap(events))
}

const eventsCommand = (command: Command) =>
  withReport(command)
    .option('-f, --follow', 'stream new events until Ctrl-C (one per line with --output json)')
    .option('--node <id>', 'only events for this node')
    .option('--service <name>', 'only events for this service')
    .addOption(
      new Option('--kind <kind>', `${EVENT_KINDS.join(', ')} (repeatable)`).argParser(collectChoice(EVENT_KINDS)),
    )
    .option(
      '--since <time>',
      'start of the range: a duration such as 10m or 2h, or a time such as 2026-01-02T03:04:05Z',
    )
    .option('--until <time>', 'end of the range, in the same format as --since')
    .addOption(countOption('--limit <count>', 'maximum number of events', 1, ROWS_MAX).default(50))
    .addHelpText(
      'after',
      `
Events cover deployments, nodes joining and leaving, service health, certificates,
user actions, alerts and logged errors.

Examples:
  p2p events
  p2p events -f --kind deploy --kind health
  p2p events --service hello --since 2h
`,
    )

/** `p2p events`. With `--follow`, runs until interrupted. */
async function events(cli: CliContext, flags: EventFlags): Promise<void> {
  checkFollow(flags)
  const query = filterQuery(flags, cli.wallMs())
  const session = await connect(cli, flags)
  const page = await session.call('GET /api/events', { query: { limit: flags.limit, ...query } })
  const style = styler(cli.output, cli.environment)
  if (!flags.follow) {
    if (flags.output === 'table' && page.events.length === 0) {
      cli.stderr.write('No matching events\n')
      return
    }
    const formatText = (): string =>
      page.events
        .toReversed()
        .map((event) => eventText(event, style))
        .join('')
    await show(cli, flags.output, page.events, formatText)
    if (page.cursor !== null)
      cli.stderr.write(`Showing the newest ${page.events.length} events. Raise --limit to see more\n`)
    return
  }
  const textOf = (event: ApiTimelineEvent): string =>
    flags.output === 'json' ? `${JSON.stringify(event)}\n` : eventText(event, style)
  const write = (batch: readonly ApiTimelineEvent[]): void => void cli.output.write(batch.map(textOf).join(''))
  write(page.events.toReversed())
  const followed = followList<ApiTimelineEvent>(cli, session, {
    name: 'events',
    shown: page.events.toReversed(),
    after: Number(page.latest),
    pathOf: ({ after, ...range }) =>
      requestFor('GET /api/events/follow', { query: { after, ...query, ...range } }).path,
    timeOf: (event) => event.time,
    keyOf: (event) => `${event.time} ${event.node_id} ${event.title}`,
  })
  for await (const batch of followed) write(batch)
}

/** Builds the event filter from the flags. @throws {CliError} P2P_CLI_USAGE */
function filterQuery(flags: EventFlags, nowMs: number): ApiQuery<'GET /api/events'> {
  return {
    node_id: flags.node,
    service: flags.service,
    kind: flags.kind?.join(','),
    ...parseRange(flags, nowMs),
  }
}

import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiAlert, ApiSilence } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { TARGET_FORMATS, TARGET_SEVERITIES } from '../../../telemetry/contract/alert-targets.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withConnection, withOutput } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { show, table } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { askSecret } from '../../../client/prompt.ts'
import { readSecretFrom } from '../../../client/read-secret.ts'
import { addAlertTarget, parseTargetUrl } from '../../../client/session/add-alert-target.ts'
import { connect } from '../../../client/session/connect.ts'
import { problemLines } from '../../output/problem-text.ts'
import { parseTime } from '../../../client/session/parse-time.ts'

const SEVERITY_STYLES = { error: 'red', warning: 'yellow', info: 'dim' } as const

export function register(command: Command, wrap: ActionWrapper): void {
  listAlertsCommand(command).action(wrap(listAlerts))
  acknowledgeAlertCommand(command).action(wrap(acknowledgeAlert))
  silenceAlertsCommand(command).action(wrap(silenceAlerts))
  addTargetCommand(command).action(wrap(addTarget))
  removeTargetCommand(command).action(wrap(removeTarget))
  testAlertsCommand(command).action(wrap(testAlerts))
}

const listAlertsCommand = (command: Command) =>
  withOutput(
    withConnection(
      command.command('list', { isDefault: true }).description('List firing alerts, silences and notification targets'),
    ),
  ).option('--all', 'include alerts resolved in the last 24 hours')

/** `p2p alerts list`: shows firing alerts, silences and the status of each notification target. */
async function listAlerts(cli: CliContext, flags: FlagsOf<typeof listAlertsCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const response = await session.call('GET /api/alerts')
  const alerts = response.alerts.filter(({ state }) => flags.all === true || state === 'firing')
  await show(cli, flags.output, { ...response, alerts }, () => {
    const style = styler(cli.output, cli.environment)
    const nowMs = cli.wallMs()
    const parts = alerts.map((alert) => alertText(alert, nowMs, style))
    if (alerts.length === 0) parts.push('No alerts are firing\n')
    if (response.silences.length > 0) {
      const rows = response.silences.map((silence) => ({ ...silence, what: silenceText(silence) }))
      parts.push(
        `\n${table(cli, rows, [
          { title: 'SILENCE', value: ({ id }) => plain(id) },
          { title: 'MATCHES', value: ({ what }) => plain(what) },
          { title: 'ACTIVE', value: (silence) => plain(activeText(silence, nowMs)) },
          { title: 'BY', value: ({ by }) => plain(by) },
          { title: 'REASON', value: ({ reason }) => plain(reason ?? '') },
        ])}`,
      )
    }
    if (response.targets.length > 0) {
      parts.push(
        `\n${table(cli, response.targets, [
          { title: 'TARGET', value: ({ name }) => plain(name) },
          {
            title: 'LAST SENT',
            value: ({ last_sent: last }) => (last === undefined ? 'never' : relativeTime(Date.parse(last), nowMs)),
          },
          { title: 'WAITING', value: ({ waiting }) => waiting, align: 'right' },
          { title: 'LOST', value: ({ lost }) => lost, align: 'right' },
          { title: 'SENDS', value: ({ severity }) => (severity === 'error' ? 'errors' : 'all') },
          { title: 'ERROR', value: ({ failure }) => plain(failure ?? '') },
        ])}`,
      )
    } else if (!response.hides_targets) parts.push('\nNo notification targets. Add one with: p2p alerts add\n')
    return parts.join('')
  })
}

const acknowledgeAlertCommand = (command: Command) =>
  subcommand(command, 'ack <id>', 'Acknowledge an alert').option('--note <text>', 'note to show with the alert')

/** `p2p alerts ack ID` */
async function acknowledgeAlert(
  cli: CliContext,
  id: string,
  flags: FlagsOf<typeof acknowledgeAlertCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  const body = { id, ...(flags.note !== undefined && { note: flags.note }) }
  await session.call('POST /api/alerts/acknowledge', { body })
  cli.stderr.write(`Acknowledged ${plain(id)}. No more reminders will be sent\n`)
}

const silenceAlertsCommand = (command: Command) =>
  subcommand(command, 'silence [id]', 'Temporarily suppress notifications for matching alerts')
    .option(
      '--rule <rule>',
      'match alerts of this rule, such as node, service, disk or backup; docs/reference/monitoring.md lists all rules',
    )
    .option('--node <id>', 'match alerts for this node')
    .option('--service <name>', 'match alerts for this service')
    .option('--for <time>', 'duration such as 30m or 2h, or an end time such as 2026-01-02T03:04:05Z', '1h')
    .option('--from <time>', 'start after this duration, or at this time')
    .option('--every <schedule>', 'repeat on this cron schedule; --for sets the length of each window')
    .option('--time-zone <zone>', 'time zone for --every, such as Europe/Berlin', 'UTC')
    .option('--reason <text>', 'reason to show with the silence')
    .option('--end <silence>', 'end the silence with this ID')
    .addHelpText(
      'after',
      `
Examples:
  p2p alerts silence node/worker-2 --for 2h --reason "new disk"
  p2p alerts silence --node worker-2 --rule disk --for 1d
  p2p alerts silence --node db-1 --from 2026-12-27T06:00:00Z --for 2h --reason "new disks"
  p2p alerts silence --rule service --every "0 22 * * *" --for 8h --time-zone Europe/Berlin
  p2p alerts silence --end 3f0a9c21b7d4
`,
    )

/** `p2p alerts silence`: silences the alerts that match an alert ID, rule, node or service. With `--end`, ends a silence instead. */
async function silenceAlerts(
  cli: CliContext,
  id: string | undefined,
  flags: FlagsOf<typeof silenceAlertsCommand>,
): Promise<void> {
  if (flags.end !== undefined) {
    const session = await connect(cli, flags)
    await session.call('DELETE /api/alerts/silences/{id}', { params: { id: flags.end } })
    cli.stderr.write(`Ended silence ${plain(flags.end)}\n`)
    return
  }
  if (id === undefined && flags.rule === undefined && flags.node === undefined && flags.service === undefined) {
    throw usageError('Nothing to silence. Specify an alert ID, --rule, --node or --service')
  }
  const when = timesOf(flags, cli.wallMs())
  const session = await connect(cli, flags)
  const silence = await session.call('POST /api/alerts/silences', {
    body: {
      ...(id !== undefined && { alert_id: id }),
      ...(flags.rule !== undefined && { rule: flags.rule }),
      ...(flags.node !== undefined && { node_id: flags.node }),
      ...(flags.service !== undefined && { service: flags.service }),
      ...when,
      ...(flags.reason !== undefined && { reason: flags.reason }),
    },
  })
  const text = `${plain(silenceText(silence))}, ${plain(activeText(silence, cli.wallMs()))}`
  cli.stderr.write(`Silenced: ${text}. To end the silence: p2p alerts silence --end ${plain(silence.id)}\n`)
}

/** @throws {CliError} P2P_CLI_USAGE */
function timesOf(
  flags: { for: string; from?: string; every?: string; timeZone: string },
  nowMs: number,
): Pick<ApiSilence, 'from' | 'recurrence'> & { until?: string } {
  const from = flags.from === undefined ? undefined : parseTime('--from', flags.from, nowMs, 1)
  const beginsMs = from === undefined ? nowMs : Date.parse(from)
  const until = parseTime('--for', flags.for, beginsMs, 1)
  const begin = from === undefined ? {} : { from }
  if (flags.every === undefined) return { ...begin, until }
  const durationS = Math.round((Date.parse(until) - beginsMs) / 1_000)
  return { ...begin, recurrence: { schedule: flags.every, time_zone: flags.timeZone, duration_s: durationS } }
}

/** Describes when a silence is active. */
function activeText({ from, until, recurrence }: ApiSilence, nowMs: number): string {
  if (recurrence) {
    const { schedule, time_zone: zone, duration_s: seconds } = recurrence
    return `at "${schedule}" (${zone}) for ${Math.round(seconds / 60)} min each time`
  }
  const startText =
    from !== undefined && Date.parse(from) > nowMs ? `starts ${relativeTime(Date.parse(from), nowMs)}, ` : ''
  return `${startText}ends ${relativeTime(Date.parse(until), nowMs)}`
}

const addTargetCommand = (command: Command) =>
  subcommand(command, 'add [name]', 'Send alerts to Slack, Discord, ntfy or a webhook')
    .addOption(
      new Option('--severity <level>', 'the lowest severity to send; warning by default').choices(TARGET_SEVERITIES),
    )
    .option('--project <name>', "send only this project's alerts; the default for the owner of one project")
    .addOption(new Option('--format <format>', 'by default, it is recognised from the URL').choices(TARGET_FORMATS))
    .addHelpText(
      'after',
      `
The URL is a secret, so the command prompts for it or reads it from stdin. It then sends a test,
and exits with 1 if that fails. Using the name or URL of an existing target changes that target.

Examples:
  p2p alerts add
  p2p alerts add --project shop
  p2p alerts add phone --severity error --format ntfy < url.txt
`,
    )

/** `p2p alerts add` */
async function addTarget(
  cli: CliContext,
  name: string | undefined,
  flags: FlagsOf<typeof addTargetCommand>,
): Promise<number> {
  refuseUrl(name, 'Run "p2p alerts add", and paste the URL at the prompt or pass it on stdin')
  const session = await connect(cli, flags)
  const text = await (cli.input.isTTY
    ? askSecret(cli, 'URL of the Slack, Discord, ntfy or other webhook')
    : readSecretFrom(cli, undefined, '--value-fd'))
  const url = parseTargetUrl(text, cli.input.isTTY ? 'The URL' : 'The URL on stdin')
  return (await addAlertTarget(cli, session, {
    url,
    name,
    project: flags.project,
    format: flags.format,
    severity: flags.severity,
  }))
    ? 0
    : 1
}

const removeTargetCommand = (command: Command) =>
  subcommand(command, 'remove <name>', 'Stop sending alerts to a target')

/** `p2p alerts remove NAME` */
async function removeTarget(cli: CliContext, name: string, flags: FlagsOf<typeof removeTargetCommand>): Promise<void> {
  refuseUrl(name, 'List the names with: p2p alerts')
  const session = await connect(cli, flags)
  await session.call('DELETE /api/alerts/targets/{name}', { params: { name } })
  cli.stderr.write(`Removed the target ${plain(name)}\n`)
}

function refuseUrl(name: string | undefined, fix: string): void {
  if (name?.includes('://')) throw usageError(`The argument is the target's name, because its URL is a secret. ${fix}`)
}

const testAlertsCommand = (command: Command) =>
  withOutput(subcommand(command, 'test [target]', 'Send a test notification to one target, or to all targets'))

/**
 * `p2p alerts test`
 * @returns 1 if delivery to any target failed
 */
async function testAlerts(
  cli: CliContext,
  target: string | undefined,
  flags: FlagsOf<typeof testAlertsCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  const { results } = await session.call('POST /api/alerts/test', { body: target === undefined ? {} : { target } })
  await show(cli, flags.output, results, () => {
    const style = styler(cli.output, cli.environment)
    if (results.length === 0) return 'No notification targets. Add one with: p2p alerts add\n'
    return results
      .map(({ target: name, sent, duration_ms: ms, failure }) =>
        sent
          ? `${style('green', '✓')} ${plain(name)}: delivered in ${ms} ms\n`
          : `${style('red', '✗')} ${plain(name)}: ${plain(failure ?? 'delivery failed')}\n`,
      )
      .join('')
  })
  return results.every(({ sent }) => sent) ? 0 : 1
}

function alertText(alert: ApiAlert, nowMs: number, style: ReturnType<typeof styler>): string {
  const {
    id,
    state,
    severity,
    title,
    detail,
    since,
    resolved_at: resolved,
    acknowledged,
    silenced_until: silenced,
  } = alert
  const isOver = state === 'resolved' || alert.is_cleared === true
  const notes = [
    state === 'resolved' && resolved !== undefined
      ? `resolved ${relativeTime(Date.parse(resolved), nowMs)}`
      : `started ${relativeTime(Date.parse(since), nowMs)}`,
    ...(alert.is_cleared ? ['cleared; resolves unless the problem returns'] : []),
    ...(alert.is_flapping ? ['flapping'] : []),
    ...(acknowledged
      ? [
          `acknowledged by ${acknowledged.by.replace(/^person:/, '')}${acknowledged.note === undefined ? '' : `: ${acknowledged.note}`}`,
        ]
      : []),
    ...(silenced === undefined ? [] : [`silenced, ends ${relativeTime(Date.parse(silenced), nowMs)}`]),
  ]
  const mark = isOver ? style('dim', '·') : style(SEVERITY_STYLES[severity], severity === 'error' ? '✗' : '!')
  const head = isOver ? style('dim', plain(title)) : style(SEVERITY_STYLES[severity], plain(title))
  const lines = isOver ? [plain(detail)] : problemLines(alert)
  return `${mark} ${head}\n    ${style('dim', `${plain(id)}, ${notes.map(plain).join(', ')}`)}\n${lines.map((line) => `    ${line}\n`).join('')}`
}

function silenceText({ alert_id: alert, rule, node_id: node, service }: ApiSilence): string {
  const parts = [alert, rule && `rule ${rule}`, node && `node ${node}`, service && `service ${service}`]
  return parts.filter(Boolean).join(', ')
}

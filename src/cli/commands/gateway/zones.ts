import { type Command, Option } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import type { Zone, ZonePlan, ZoneSettings } from '../../../gateway/contract/zones.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  collectList,
  countOption,
  type FlagsOf,
  optionSet,
  subcommand,
  withReport,
} from '../../../client/options.ts'
import { show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { type Column, NAME } from '../../../client/terminal/table.ts'
import { connect } from '../../../client/session/connect.ts'

/** The leader may wait for the provider several times. */
const timeoutMs = 120_000
const POLL_MS = 1_000
const POLLS_MAX = 15

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(listZones))
  addCommand(command).action(wrap(addZone))
  adoptCommand(command).action(wrap(adoptName))
  approveCommand(command).action(wrap(approveChange))
  removeCommand(command).action(wrap(removeZone))
}

const withConfirmation = optionSet((command) =>
  command.option('-y, --yes', 'do not ask for confirmation').option('--dry-run', 'only show what would change'),
)

/** `p2p zones` */
async function listZones(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const { zones } = await (await connect(cli, flags)).call('GET /api/zones')
  if (zones.length === 0 && flags.output === 'table')
    cli.stderr.write('No DNS zones. To connect one, see "p2p zones add --help"\n')
  await show(cli, flags.output, zones, () => zones.map((zone) => zoneText(cli, zone)).join('\n'))
}

function zoneText(cli: CliContext, zone: Zone): string {
  const { provider, endpoint = '', names, notes } = zone
  const settings = [
    provider !== 'none' && `${`${provider} ${endpoint}`.trim()}, TTL ${zone.ttl_s} s`,
    zone.is_private && 'private addresses',
    zone.gateway_script && `gateway script ${zone.gateway_script}`,
  ]
  // One address per line, so that none is cut off. Problems come last, next to their warnings.
  const lines = names
    .toSorted((a, b) => Number(a.state !== 'ok') - Number(b.state !== 'ok'))
    .flatMap(({ name, state, desired, actual, is_proxied: isProxied }) =>
      Array.from({ length: Math.max(1, desired.length, actual.length) }, (_, index) =>
        index === 0
          ? [name, `${state}${isProxied ? ', proxied' : ''}`, desired[0], actual[0]]
          : ['', '', desired[index] ?? '', actual[index] ?? ''],
      ),
    )
  return [
    textOf([`${zone.zone} (${settings.filter(Boolean).join(', ')})`]),
    lines.length > 0
      ? table(cli, lines, columns('NAME', 'STATE', 'SHOULD RESOLVE TO', 'RESOLVES TO'))
      : 'No records are managed\n',
    textOf(notes),
    textOf(problemsOf(zone), 'warning: '),
  ].join('')
}

const addCommand = (command: Command) =>
  withConfirmation(
    subcommand(
      command,
      'add <zone>',
      "Let the cluster manage its hosts' records in a DNS zone, or replace the zone's settings",
    ),
  )
    .addOption(new Option('--cloudflare', 'the zone is at Cloudflare').conflicts(['rfc2136', 'script']))
    .addOption(
      new Option('--rfc2136 <server>', 'send dynamic updates to this primary server, such as BIND or Knot').conflicts(
        'script',
      ),
    )
    .option('--script <path>', 'run this program on the leader to list and change records')
    .option('--secret <name>', 'the secret that holds the API token, or the TSIG key as ALGORITHM:NAME:KEY')
    .addOption(countOption('--ttl <seconds>', 'lifetime of the records (default: 30, or 60 at Cloudflare)', 1, 3_600))
    .option(
      '--address <ip>',
      "publish this floating or load-balanced address instead of the gateways' own (repeatable)",
      collectList,
    )
    .option('--gateway-script <path>', 'run this program on the leader whenever the healthy gateways change')
    .option('--private', "publish the gateways' private addresses")
    .option('--no-private', 'publish only public addresses')
    .option('--ipv4-only', 'publish no AAAA records')
    .option('--proxied', "put Cloudflare's proxy in front of new names")
    .option('--shared', 'accept that another cluster uses the zone too')
    .option('--api-url <url>', "reach Cloudflare's API at another URL")
    .addHelpText(
      'after',
      '\nExamples:\n  p2p secrets set dns/token\n  p2p zones add shop.example --cloudflare --secret dns/token\n  p2p zones add shop.example --rfc2136 ns1.shop.example --secret dns/key\n',
    )

/** `p2p zones add ZONE`. @returns 1 if the provider does not take the hosts' records */
async function addZone(cli: CliContext, name: string, flags: FlagsOf<typeof addCommand>): Promise<number> {
  if (flags.apiUrl !== undefined && !flags.cloudflare) throw usageError('--api-url needs --cloudflare')
  const body: ZoneSettings = {
    provider: (['cloudflare', 'rfc2136', 'script'] as const).find((each) => flags[each] !== undefined) ?? 'none',
    endpoint: flags.rfc2136 ?? flags.script ?? flags.apiUrl,
    secret: flags.secret,
    ttl_s: flags.ttl,
    addresses: flags.address,
    gateway_script: flags.gatewayScript,
    is_private: flags.private,
    is_ipv4_only: flags.ipv4Only,
    is_proxied: flags.proxied,
    is_shared: flags.shared,
  }
  const session = await connect(cli, flags)
  const request = { params: { zone: name }, body, timeoutMs }
  const plan = await session.call('PUT /api/zones/{zone}', { ...request, query: { dry_run: 'true' } })
  if (!(await isAccepted(cli, plan, `Connect ${plain(plan.zone)}?`, flags))) return 0
  await session.call('PUT /api/zones/{zone}', { ...request, query: approvalOf(plan) })
  const { signal } = new AbortController()
  for (let polls = 1; ; polls++) {
    await cli.pause(POLL_MS, signal)
    const zone = (await session.call('GET /api/zones')).zones.find((each) => each.zone === plan.zone)
    const isPending = zone?.names.some(({ state, desired }) => state === 'pending' && desired.length > 0)
    if (isPending && polls < POLLS_MAX) continue
    const problems = (zone ? problemsOf(zone) : []).filter((problem) => !plan.warnings.includes(problem))
    cli.stderr.write(textOf(problems, 'warning: '))
    cli.stderr.write(
      `${plain(plan.zone)} is connected${isPending ? ', and its records are still being changed' : ''}. See: p2p zones\n`,
    )
    return problems.length > 0 ? 1 : 0
  }
}

const adoptCommand = (command: Command) =>
  withConfirmation(
    subcommand(command, 'adopt <host>', "Replace a host's existing A, AAAA or CNAME records with the cluster's"),
  )

/** `p2p zones adopt HOST` */
async function adoptName(cli: CliContext, host: string, flags: FlagsOf<typeof adoptCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const request = { params: { host }, timeoutMs }
  const plan = await session.call('POST /api/hosts/{host}/adopt', { ...request, query: { dry_run: 'true' } })
  if (!(await isAccepted(cli, plan, `Point ${plain(host)} at this cluster?`, flags))) return
  await session.call('POST /api/hosts/{host}/adopt', { ...request, query: approvalOf(plan) })
  cli.stderr.write(`The cluster now manages the records of ${plain(host)}\n`)
}

const approveCommand = (command: Command) =>
  withConfirmation(
    subcommand(
      command,
      'approve <name>',
      "Add or remove a name's records although that changes what other names resolve to",
    ),
  )

/** `p2p zones approve NAME` */
async function approveChange(cli: CliContext, host: string, flags: FlagsOf<typeof approveCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const request = { params: { host }, timeoutMs }
  const plan = await session.call('POST /api/hosts/{host}/approve', { ...request, query: { dry_run: 'true' } })
  if (!(await isAccepted(cli, plan, `Change the records of ${plain(host)}?`, flags))) return
  await session.call('POST /api/hosts/{host}/approve', { ...request, query: approvalOf(plan) })
  cli.stderr.write(`Changed the records of ${plain(host)}\n`)
}

/** Limits a request to the side effects that the user has seen. */
function approvalOf({ digest }: ZonePlan): { digest?: string } {
  return digest === undefined ? {} : { digest }
}

const removeCommand = (command: Command) =>
  subcommand(command, 'remove <zone>', "Disconnect a zone, and leave the hosts' records as they are")

/** `p2p zones remove ZONE` */
async function removeZone(cli: CliContext, zone: string, flags: FlagsOf<typeof removeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const secrets = async (): Promise<Set<string>> =>
    new Set((await session.call('GET /api/zones')).zones.flatMap(({ secret }) => secret ?? []))
  const before = await secrets()
  await session.call('DELETE /api/zones/{zone}', { params: { zone }, timeoutMs })
  const [unused] = before.difference(await secrets())
  const advice = unused === undefined ? '' : `. Delete its secret ${plain(unused)}, because services could now use it`
  cli.stderr.write(
    `${plain(zone)} is disconnected. Its records stay, but no longer follow the gateways, and wildcard certificates are not renewed${advice}\n`,
  )
}

async function isAccepted(
  cli: CliContext,
  { changes, warnings }: ZonePlan,
  question: string,
  flags: { yes?: true; dryRun?: true },
): Promise<boolean> {
  const lines = changes.map(({ action, name, type, value }) => [action, name, type, value])
  cli.output.write(
    lines.length > 0
      ? table(cli, lines, columns('CHANGE', 'NAME', 'TYPE', 'VALUE'))
      : 'No record is added or removed\n',
  )
  cli.stderr.write(textOf(warnings, 'warning: '))
  if (flags.dryRun) return false
  if (!flags.yes) await confirm(cli, question)
  return true
}

function problemsOf({ problems, names }: Zone): string[] {
  return [...new Set([...problems, ...names.flatMap(({ problem }) => problem ?? [])])]
}

function columns(...titles: string[]): Column<(string | undefined)[]>[] {
  return titles.map((title, index) => ({ ...NAME, title, value: (line) => line[index] }))
}

function textOf(lines: readonly string[], prefix = ''): string {
  return lines.map((line) => `${prefix}${plain(line)}\n`).join('')
}

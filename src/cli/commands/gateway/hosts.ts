import { type Command, InvalidArgumentError, Option } from '@commander-js/extra-typings'
import type { ApiHost } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { hostProblemText } from '../../../base/net/host-problems.ts'
import { durationOf } from '../../../project-file/service/deploy-flags.ts'
import { loginBody, loginOption } from '../../../project-file/service/host-login.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  byteCount,
  collectList,
  descriptorOption,
  type FlagsOf,
  subcommand,
  withReport,
} from '../../../client/options.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { askNewSecret } from '../../../client/prompt.ts'
import { readSecretFrom } from '../../../client/read-secret.ts'
import { readTextFile } from '../../../client/read-text-file.ts'
import { connect } from '../../../client/session/connect.ts'
import { hostAdvice, recordsAfterRemoval } from '../../../client/session/host-advice.ts'
import { gatewayWarnings, hostCoverage, reportGateways } from '../../../client/session/host-coverage.ts'
import { register as registerCheck } from './check-hosts.ts'
import { register as registerDefault } from './default-domain.ts'
import { register as registerGrants } from './domain-grants.ts'
import { RATE_LIMIT_PATTERN, RATE_LIMIT_RULE } from '../../../base/net/client-rules.ts'
import { appliedClientRules } from '../../../gateway/contract/host-lines.ts'

/** Parses `--max-body`. "No limit" is returned as the string "any" rather than null, because Commander would turn null into an empty string. */
function bodyLimit(text: string): number | 'any' {
  return text === 'any' ? text : byteCount(text)
}

function parseRateLimit(text: string): string {
  if (RATE_LIMIT_PATTERN.test(text)) return text
  throw new InvalidArgumentError(`It ${RATE_LIMIT_RULE}.`)
}

function collectHeader(text: string, earlier: string[] | false | undefined): string[] {
  if (text.indexOf(':') > 0) return collectList(text, earlier)
  throw new InvalidArgumentError("Expected NAME: VALUE, such as 'X-Frame-Options: DENY'.")
}

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(listHosts))
  setHostCommand(command).action(wrap(setHost))
  registerDefault(command, wrap)
  registerGrants(command, wrap)
  registerCheck(command, wrap)
  pauseHostCommand(command).action(wrap(pauseHost))
  resumeHostCommand(command).action(wrap(resumeHost))
  removeHostCommand(command).action(wrap(removeHost))
}

/** `p2p hosts` */
async function listHosts(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const { hosts } = await session.call('GET /api/hosts')
  await showRows(
    cli,
    flags.output,
    hosts,
    [
      { title: 'HOST', value: (each) => each.host },
      { title: 'TARGET', value: (each) => each.service ?? each.redirect },
      { title: 'STATE', value: stateText },
      { title: 'REQUESTS/S', value: (each) => each.requests_per_s, align: 'right' },
      { title: 'FAILED', value: (each) => percentText(each.error_ratio), align: 'right' },
      { title: 'P99', value: (each) => latencyText(each.p99_ms), align: 'right' },
      { title: 'SETTINGS', value: settingsText },
      { title: 'HTTPS', value: (each) => certificateText(each, cli.wallMs()) },
      { title: 'UPDATED', value: (each) => relativeTime(each.set_at_ms, cli.wallMs()) },
      { title: 'BY', value: (each) => actorName(each.by) },
    ],
    'No hosts. Add one with "p2p hosts set NAME --service SERVICE"',
  )
  if (flags.output !== 'table') return
  for (const line of gatewayWarnings(await session.call('GET /api/gateways'))) cli.stderr.write(`${line}\n`)
  const [first] = hosts.filter(({ trouble }) => trouble !== undefined)
  if (first) cli.stderr.write(`To see the cause and a fix, run: p2p why ${plain(first.host)}\n`)
  for (const problem of new Set(hosts.flatMap(({ dns }) => dns?.problem ?? [])))
    cli.stderr.write(`warning: ${plain(problem)}\n`)
}

function stateText({ state, trouble, dns }: ApiHost): string | undefined {
  if (trouble) return hostProblemText(trouble)
  if (state === 'well' && dns?.problem !== undefined) return 'DNS problem'
  return state === 'well' ? 'healthy' : state
}

function latencyText(ms: number | null | undefined): string | undefined {
  return typeof ms === 'number' ? `${Math.round(ms)} ms` : undefined
}

function percentText(ratio: number | undefined): string | undefined {
  return ratio === undefined ? undefined : `${Math.round(ratio * 1_000) / 10} %`
}

function settingsText(host: ApiHost): string | undefined {
  const { login, is_paused: isPaused, has_password: hasPassword, timeout_ms: timeoutMs } = host
  const { body_bytes_max: bodyBytesMax } = host
  const { rateLimits, denyLists } = appliedClientRules(host)
  const all = [
    login !== undefined && `login: ${login}`,
    isPaused && 'paused',
    hasPassword && 'password',
    timeoutMs !== undefined && `timeout: ${timeoutMs / 1_000} s`,
    bodyBytesMax !== undefined && `max body: ${bodyBytesMax / 1e6} MB`,
    host.allow && `allow: ${host.allow.join(' ')}`,
    ...denyLists.map((list) => `deny: ${list}`),
    ...rateLimits.map((limit) => `rate limit: ${limit}`),
    host.port !== undefined && `port: ${host.port}`,
    host.strip_prefix && 'strip prefix',
    host.sticky && 'sticky',
    host.compress && 'compress',
    host.grpc && 'gRPC',
    host.headers && `headers: ${host.headers.map(({ name }) => name).join(' ')}`,
    ...(host.inherits ?? []).map(({ rule, from }) => `${rule} from ${from}`),
  ]
  return all.filter((each) => typeof each === 'string').join(', ') || undefined
}

/**
 * Summarises the host's certificate. Shows a problem if there is one; otherwise shows "cluster CA" or, for a public certificate, the expiry
 * time.
 */
function certificateText({ certificate }: ApiHost, nowMs: number): string | undefined {
  if (!certificate) return undefined
  const { is_public: isPublic, ends_at_ms: endsMs, problem } = certificate
  if (problem !== undefined) return problem
  if (!isPublic) return 'cluster CA'
  return endsMs === undefined ? undefined : `expires ${relativeTime(endsMs, nowMs)}`
}

const setHostCommand = (command: Command) =>
  subcommand(command, 'set <host>', 'Route a hostname to a service, or redirect it to a URL')
    .option('--service <name>', 'service to route requests to')
    .option('--redirect <url>', 'redirect clients to this URL instead')
    .option('--project <name>', 'with --redirect: the project whose owners manage it')
    .addOption(loginOption())
    .option('--timeout <duration>', 'maximum wait for the first response byte, up to 1h ("default" for 1m)')
    .addOption(
      new Option('--max-body <size>', 'maximum request body size, such as 100MB ("any" for no limit)').argParser(
        bodyLimit,
      ),
    )
    .option('--password', 'require a password (prompted for, or read from stdin)')
    .option('--no-password', 'remove the password')
    .addOption(descriptorOption('--password-fd <descriptor>', 'read the password from this open file descriptor'))
    .option(
      '--allow <range>',
      'only accept clients from this address or CIDR range (repeatable; replaces the list)',
      collectList,
    )
    .option('--no-allow', 'accept clients from any address')
    .option(
      '--deny <range>',
      'refuse clients from this address or CIDR range (repeatable; adds to the list)',
      collectList,
    )
    .option('--undeny <range>', 'remove an entry that --deny has added (repeatable)', collectList)
    .option('--no-deny', 'remove all entries that --deny has added')
    .option('--rate-limit <rate>', 'requests that each client may send, such as 20/s, 300/m or 5000/h', parseRateLimit)
    .option('--no-rate-limit', "return to the limit in the project's file, or to none")
    .option(
      '--header <header>',
      "set a response header, as 'Name: value' (repeatable; replaces the list)",
      collectHeader,
    )
    .option('--no-header', 'remove all custom response headers')
    .option('--port <name>', "route to this named port from the service's manifest")
    .option('--no-port', "route to the service's web port")
    .option('--strip-prefix', "remove the host's path prefix before forwarding requests")
    .option('--no-strip-prefix', 'forward the full path')
    .option('--sticky', 'keep each client on one instance')
    .option('--no-sticky', 'load-balance every request')
    .option('--compress', 'compress responses')
    .option('--no-compress', 'do not compress responses')
    .option('--grpc', 'connect to the service over HTTP/2, as gRPC requires')
    .option('--no-grpc', 'connect to the service over HTTP/1.1')
    .option(
      '--force',
      "change the host even if a project's pages would break, or an open port bypasses its access rules",
    )
    .addHelpText(
      'after',
      '\nExamples:\n  p2p hosts set shop.example --service shop\n  p2p hosts set www.shop.example --redirect https://shop.example\n  p2p hosts set shop.example --timeout 5m --max-body 1GB\n  p2p hosts set grafana.example --login viewer\n  p2p hosts set shop.example --deny 203.0.113.7 --rate-limit 300/m\n  p2p hosts set shop.example/api --service api --strip-prefix --allow 10.0.0.0/8\n',
    )

/** `p2p hosts set HOST` */
async function setHost(cli: CliContext, name: string, flags: FlagsOf<typeof setHostCommand>): Promise<void> {
  const { service, redirect, timeout, maxBody, allow, header, port } = flags
  const clientRules = {
    deny: flags.deny === false ? null : undefined,
    add_deny: flags.deny || undefined,
    remove_deny: flags.undeny,
    rate_limit: flags.rateLimit === false ? null : flags.rateLimit,
  }
  const changes = {
    service,
    redirect,
    project: flags.project,
    ...loginBody(flags.login),
    timeout_ms: timeoutOf(timeout),
    body_bytes_max: maxBody === 'any' ? null : maxBody,
    allow: allow === false ? null : allow,
    ...clientRules,
    headers: header === false ? null : header?.map(parseHeader),
    port: port === false ? null : port,
    strip_prefix: flags.stripPrefix,
    sticky: flags.sticky,
    compress: flags.compress,
    grpc: flags.grpc,
  }
  if (flags.password === false && flags.passwordFd !== undefined) {
    throw usageError('--no-password and --password-fd cannot be used together')
  }
  const isPasswordSet = flags.password !== undefined || flags.passwordFd !== undefined
  const isNothingSet = Object.values(changes).every((each) => each === undefined) && !isPasswordSet
  if (isNothingSet || (service !== undefined && redirect !== undefined)) {
    throw usageError('Specify either --service NAME or --redirect URL')
  }
  const session = await connect(cli, flags)
  const password = isPasswordSet ? await passwordOf(cli, flags) : undefined
  const body = { host: name, move: true, force: flags.force, ...changes, password }
  const set = await session.call('PUT /api/hosts', { body })
  if (Object.values(clientRules).some((each) => each !== undefined)) showClientRules(cli, set)
  const coverage = await hostCoverage(session, set)
  cli.stderr.write((await hostAdvice(cli, session, [set])) + coverage)
}

/** Shows all that applies now, because the project's file and parent hosts have rules that the flags do not change. */
function showClientRules(cli: CliContext, host: ApiHost): void {
  const { rateLimits, denyLists } = appliedClientRules(host)
  cli.stderr.write(`Denied addresses: ${plain(denyLists.join('; ') || 'none')}\n`)
  cli.stderr.write(`Rate limit for each client: ${plain(rateLimits.join('; ') || 'none')}\n`)
}

/** Parses `--timeout`. @returns null if the timeout is to be reset to its default */
function timeoutOf(text: string | undefined): number | null | undefined {
  if (text === 'default') return null
  const timeoutMs = durationOf('--timeout', text)
  if (timeoutMs === undefined || (timeoutMs >= 1_000 && timeoutMs <= 3_600_000)) return timeoutMs
  throw usageError(`--timeout ${text} is out of range: use 1s to 1h, or "default" for 1m`)
}

function parseHeader(text: string): { name: string; value: string } {
  const colonAt = text.indexOf(':')
  return { name: text.slice(0, colonAt), value: text.slice(colonAt + 1).trim() }
}

/** @returns null to remove the password */
async function passwordOf(
  cli: CliContext,
  { password, passwordFd }: { password?: boolean; passwordFd?: number },
): Promise<string | null> {
  if (password === false) return null
  const isTyped = passwordFd === undefined && cli.input.isTTY
  const provided = isTyped
    ? await askNewSecret(cli, 'Site password')
    : await readSecretFrom(cli, passwordFd, '--password-fd')
  if (provided === '') throw usageError('The password is empty; nothing was changed')
  return provided
}

const pauseHostCommand = (command: Command) =>
  subcommand(command, 'pause <host>', 'Serve a maintenance page (503) for a host').option(
    '--page <file>',
    'custom maintenance page (a single HTML file)',
  )

/** `p2p hosts pause HOST` */
async function pauseHost(
  cli: CliContext,
  name: string,
  { page: file, ...flags }: FlagsOf<typeof pauseHostCommand>,
): Promise<void> {
  const page = file === undefined ? undefined : await readTextFile(cli, file)
  const session = await connect(cli, flags)
  const set = await session.call('PUT /api/hosts', { body: { host: name, pause: { page } } })
  cli.stderr.write(`${plain(name)} now serves a maintenance page. To resume: p2p hosts resume ${plain(name)}\n`)
  cli.stderr.write(await hostCoverage(session, set))
  await reportGateways(cli, session)
}

const resumeHostCommand = (command: Command) => subcommand(command, 'resume <host>', 'Resume a paused host')

/** `p2p hosts resume HOST` */
async function resumeHost(cli: CliContext, name: string, flags: FlagsOf<typeof resumeHostCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const set = await session.call('PUT /api/hosts', { body: { host: name, pause: null } })
  const from = set.inherits?.find(({ rule }) => rule === 'pause')?.from
  cli.stderr.write(
    from === undefined
      ? `Resumed ${plain(name)}\n`
      : `${plain(name)} stays paused because ${plain(from)} is paused. To resume: p2p hosts resume ${plain(from)}\n`,
  )
  await reportGateways(cli, session)
}

const removeHostCommand = (command: Command) => subcommand(command, 'remove <host>', 'Remove a host')

/** `p2p hosts remove HOST` */
async function removeHost(cli: CliContext, name: string, flags: FlagsOf<typeof removeHostCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const before = await session.call('GET /api/hosts')
  await session.call('DELETE /api/hosts/{host}', { params: { host: name } })
  cli.stderr.write(`Removed host ${plain(name)}\n`)
  const { hosts } = await session.call('GET /api/hosts')
  const remaining = new Set(hosts.map((each) => each.host))
  for (const { host: below, inherits = [] } of before.hosts) {
    const lost = inherits.filter(({ from }) => !remaining.has(from)).map(({ rule }) => rule)
    if (lost.length > 0)
      cli.stderr.write(`Warning: ${plain(below)} no longer inherits the removed host's rules (${lost.join(', ')})\n`)
  }
  const managedNames = (some: readonly ApiHost[]): Set<string> =>
    new Set(some.flatMap(({ host, dns }) => (dns ? host.replace(/\/.*/s, '') : [])))
  for (const unused of managedNames(before.hosts).difference(managedNames(hosts)))
    cli.stderr.write(`${await recordsAfterRemoval(session, unused)}\n`)
  await reportGateways(cli, session)
}

import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { Option } from '@commander-js/extra-typings'
import type { DeployPlan, DeployRequest } from '../../api/types.ts'
import { DEPLOYED_SERVICE } from '../../base/bounds.ts'
import { PRIVILEGE, PRIVILEGE_RULE } from '../../base/privileges.ts'
import { CliError, messageOf } from '../../base/errors.ts'
import { isServiceName } from '../../base/service-name.ts'
import { decodeText } from '../../base/text-encoding.ts'
import { USE_NAME, USE_NAME_RULE, USE_TARGET, USE_TARGET_RULE } from '../../base/uses.ts'
import { DataFile, parseDuration } from '../../config/index.ts'
import type { CliContext } from '../context.ts'
import { collect, coreCount, countOption, type FlagsOf, instanceCount, optionSet } from '../options.ts'
import { variablesOf } from './variable-flags.ts'

/** Adds the options of `deploy` and `plan` that describe a deployment. */
export const withDeployment = optionSet((command) =>
  command
    .optionsGroup('Projects:')
    .option('--environment <name>', 'apply this environment of p2p.yaml, as the project NAME-ENVIRONMENT')
    .option('--merge <file>', 'merge this Compose file over the others (repeatable)', collect)
    .option('--prune', 'remove the services that are no longer in the file; their data is kept')
    .optionsGroup('Placement:')
    .addOption(new Option('--count <number>', 'total number of instances, or "every"').argParser(instanceCount))
    .option('--every', 'run one instance on every eligible node')
    .option('--label <name=value>', 'run only on nodes with this label (repeatable)', collect)
    .option('--spread-by <label>', 'spread instances across the values of this label')
    .addOption(countOption('--per-node <number>', 'maximum instances per node', 1, DEPLOYED_SERVICE.countMax))
    .addOption(countOption('--memory <MB>', 'memory to reserve for each instance', 0, DEPLOYED_SERVICE.memoryMbMax))
    .addOption(new Option('--cpus <number>', 'CPU cores to reserve for each instance').argParser(coreCount))
    .optionsGroup('Configuration and permissions:')
    .option('--name <service>', 'deploy the folder as a separate service with this name, such as shop-staging')
    .option('--env <name=value>', 'set an environment variable (repeatable)', collect)
    .option('--env-file <file>', 'set the environment variables in this file (repeatable)', collect)
    .option('--unset-env <name>', 'remove an environment variable (repeatable)', collect)
    .option(
      '--uses <name=service:port>',
      "make {uses:NAME} a local address for another service's named port (repeatable)",
      collect,
    )
    .option('--unset-uses <name>', 'remove a use that was set with --uses (repeatable)', collect)
    .option('--config <file>', 'service config file (YAML or JSON)')
    .option('--secret <name=secret>', 'expose a cluster secret to the service under this name (repeatable)', collect)
    .option('--unset-secret <name>', 'stop exposing a secret to the service (repeatable)', collect)
    .option(
      '--grant <permissions>',
      'permissions to grant: net,childProcess,subject,read=PATH,write=PATH, a container privilege such as cap=NET_ADMIN, or none',
      collect,
    )
    .optionsGroup('Containers:')
    .option('--image <name>', 'deploy this image instead of a folder; it is pulled if your engine lacks it')
    .addOption(countOption('--port <number>', 'port that the program listens on in the container', 1, 65_535))
    .option('--pull', 'pull the image or its base images, even if your engine has them')
    .option('--platform <os/arch>', 'platform to build or pull for, such as linux/arm64 (default: that of the nodes)')
    .optionsGroup('Rollout:')
    .addOption(new Option('--strategy <kind>', 'rollout strategy').choices(['rolling', 'canary', 'all-at-once']))
    .addOption(
      countOption(
        '--batch <nodes>',
        'nodes to update at a time (default: from 1 up to a quarter)',
        1,
        DEPLOYED_SERVICE.countMax,
      ),
    )
    .option('--watch <duration>', 'how long to observe a canary (default: 60s)')
    .option('--healthy-for <duration>', 'how long a new instance must stay healthy (default: 5s)')
    .option(
      '--deadline <duration>',
      'fail the rollout if new instances are not healthy within this time (default: 30s; 2m for a container with a volume)',
    )
    .option(
      '--after <service>',
      'wait until this service is running, or healthy with SERVICE=healthy (repeatable)',
      collect,
    )
    .option('--release <command>', 'shell command to run once before new instances start, such as a migration')
    .option('--no-release', 'remove the release command, or skip the one in manifest.json or the Procfile')
    .option('--release-timeout <duration>', 'kill the release command after this time (default: 10m)')
    .optionsGroup('Jobs:')
    .option('--once', 'run as a one-off job and wait for it to finish')
    .option('--cron <schedule>', 'run as a job on this cron schedule, such as "0 3 * * *"')
    .option('--time-zone <name>', 'time zone for --cron, such as Europe/Berlin (default: UTC)')
    .addOption(
      countOption('--retries <number>', 'retries after a failed run, 3 by default', 0, DEPLOYED_SERVICE.retriesMax),
    )
    .option('--no-job', 'turn a job back into a long-running service')
    .optionsGroup('Options:')
    .option(
      '--force',
      'deploy despite breaking changes, a downgrade, no eligible node or a rollout in progress; implies --empty-volumes',
    )
    .option(
      '--empty-volumes',
      'start with empty volumes if a removed project left their data on a node that is offline',
    )
    .option('--reason <text>', 'reason to record in the history'),
)

/** The flags of `p2p deploy` and `p2p plan` that describe a deployment, apart from its bundle. */
export type DeployFlags = FlagsOf<typeof withDeployment>

export const OMITTED_OPTIONS_HELP = `
Omitted options keep their current values, or use the defaults for a new service.
--label, --grant and --after replace the existing values; --env, --env-file, --secret and --uses add to them.`

/** Builds the deploy request from the flags. @throws {CliError} P2P_CLI_USAGE naming the invalid flag */
export async function deployBody(cli: CliContext, flags: DeployFlags): Promise<DeployRequest> {
  if (flags.every && flags.count !== undefined) throw usage('--count and --every cannot be used together')
  if (flags.name !== undefined && !isServiceName(flags.name)) {
    throw usage(`Invalid --name "${flags.name}": expected 1 to 63 letters, digits, "_" or "-", starting with a letter`)
  }
  if (flags.platform !== undefined && !/^linux\/\w+(\/\w+)?$/.test(flags.platform)) {
    throw usage(
      `Invalid --platform "${flags.platform}": expected one Linux platform, such as linux/amd64 or linux/arm64`,
    )
  }
  const env = await variablesOf(cli, flags)
  const count = flags.every ? 'every' : flags.count
  const update = updateOf(flags)
  const placement = placementOf(flags)
  const job = jobOf(flags)
  const healthyMs = durationOf('--healthy-for', flags.healthyFor)
  const deadlineMs = durationOf('--deadline', flags.deadline)
  const releaseTimeoutMs = durationOf('--release-timeout', flags.releaseTimeout)
  const release = flags.release === false ? null : flags.release
  if (release?.trim() === '') throw usage('--release requires a command. To remove the command, use --no-release')
  return {
    ...(count !== undefined && { count }),
    ...(placement && { placement }),
    ...(update && { update }),
    ...(update && update.kind !== 'all-at-once' && flags.batch === undefined && { grows_batches: true }),
    ...(job !== undefined && { job }),
    ...(healthyMs !== undefined && { healthy_ms: healthyMs }),
    ...(deadlineMs !== undefined && { deadline_ms: deadlineMs }),
    ...(release !== undefined && { release }),
    ...(releaseTimeoutMs !== undefined && { release_timeout_ms: releaseTimeoutMs }),
    ...(flags.after && { depends_on: flags.after.map(dependencyOf) }),
    ...((flags.memory ?? flags.cpus) !== undefined && {
      reserve: { memory_mb: flags.memory ?? 0, cpus: flags.cpus ?? 0 },
    }),
    ...(flags.config !== undefined && { config: readConfig(cli, flags.config) }),
    ...(env && { env }),
    ...((flags.secret ?? flags.unsetSecret) && { secrets: secretsOf(flags) }),
    ...((flags.uses ?? flags.unsetUses) && { uses: usesOf(flags) }),
    ...(flags.grant && { granted: grantedOf(flags.grant) }),
    ...(flags.force && { force: true }),
    ...(flags.reason !== undefined && { reason: flags.reason }),
  }
}

function secretsOf({ secret = [], unsetSecret = [] }: DeployFlags): DeployRequest['secrets'] {
  const provided = pairs('--secret', secret)
  const both = unsetSecret.find((name) => Object.hasOwn(provided, name))
  if (both !== undefined) throw usage(`--secret ${both} and --unset-secret ${both} cannot be used together`)
  return { ...provided, ...Object.fromEntries(unsetSecret.map((name) => [name, null])) }
}

function usesOf({ uses = [], unsetUses = [] }: DeployFlags): DeployRequest['uses'] {
  const provided: (readonly [string, string | null | undefined])[] = [
    ...uses.map((text) => text.split(/=(.*)/s, 2) as [string, string]),
    ...unsetUses.map((name) => [name, null] as const),
  ]
  const found = new Map<string, string | null>()
  for (const [i, [name, target]] of provided.entries()) {
    const place = i < uses.length ? `--uses "${uses[i]}"` : `--unset-uses "${name}"`
    if (target === undefined) throw usage(`Invalid ${place}: expected NAME=SERVICE:PORT, such as db=postgres:sql`)
    if (!USE_NAME.test(name)) throw usage(`Invalid ${place}: the name ${USE_NAME_RULE}`)
    if (target !== null && !USE_TARGET.test(target)) throw usage(`Invalid ${place}: the target ${USE_TARGET_RULE}`)
    if (found.has(name)) throw usage(`The use ${name} is specified twice`)
    found.set(name, target)
  }
  return Object.fromEntries(found)
}

function placementOf({ label, spreadBy, perNode }: DeployFlags): DeployRequest['placement'] {
  if (!label && spreadBy === undefined && perNode === undefined) return undefined
  return {
    labels: pairs('--label', label ?? []),
    ...(spreadBy !== undefined && { spread_by: spreadBy }),
    ...(perNode !== undefined && { per_node_max: perNode }),
  }
}

const RETRIES_DEFAULT = 3

function jobOf({ once, cron, timeZone, retries, job }: DeployFlags): DeployRequest['job'] {
  if (once && cron !== undefined) throw usage('--once and --cron cannot be used together')
  if (timeZone !== undefined && cron === undefined) throw usage('--time-zone requires --cron')
  if (retries !== undefined && !once && cron === undefined) throw usage('--retries requires --once or --cron')
  if (!job) {
    if (once || cron !== undefined) throw usage('--no-job cannot be used with --once or --cron')
    return null
  }
  const tries = { retries: retries ?? RETRIES_DEFAULT }
  if (cron !== undefined) return { kind: 'cron', schedule: cron, time_zone: timeZone ?? 'UTC', ...tries }
  return once ? { kind: 'once', ...tries } : undefined
}

/** Parses `stock` or `stock=healthy`. */
function dependencyOf(text: string): { service: string; healthy: boolean } {
  const [service = '', condition, ...rest] = text.split('=')
  if (service !== '' && (condition === undefined || condition === 'healthy') && rest.length === 0) {
    return { service, healthy: condition === 'healthy' }
  }
  throw usage(`Invalid --after "${text}": expected SERVICE or SERVICE=healthy`)
}

const WATCH_MS_DEFAULT = 60_000

function updateOf({ strategy, batch, watch }: DeployFlags): DeployRequest['update'] {
  if (watch !== undefined && strategy !== 'canary') throw usage('--watch requires --strategy canary')
  if (batch !== undefined && (strategy === undefined || strategy === 'all-at-once')) {
    throw usage('--batch requires --strategy rolling or canary')
  }
  switch (strategy) {
    case undefined:
      return undefined
    case 'rolling':
      return { kind: 'rolling', batch: batch ?? 1 }
    case 'canary':
      return { kind: 'canary', nodes: 1, watch_ms: durationOf('--watch', watch) ?? WATCH_MS_DEFAULT, batch: batch ?? 1 }
    case 'all-at-once':
      return { kind: 'all-at-once' }
  }
}

/** @throws {CliError} P2P_CLI_USAGE */
export function durationOf(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const durationMs = parseDuration(text)
  if (durationMs !== undefined) return durationMs
  throw usage(`Invalid ${flag} "${text}": expected a duration such as 30s or 5m`)
}

/** Parses `name=value` strings and rejects duplicate names. */
function pairs(flag: string, texts: readonly string[]): Record<string, string> {
  const found = new Map<string, string>()
  for (const text of texts) {
    const at = text.indexOf('=')
    if (at < 1 || at === text.length - 1) throw usage(`Invalid ${flag} "${text}": expected name=value`)
    const name = text.slice(0, at)
    if (found.has(name)) throw usage(`${flag} ${name} is specified twice`)
    found.set(name, text.slice(at + 1))
  }
  return Object.fromEntries(found)
}

/** Parses permissions such as `net,childProcess,read=/srv/data`, from one or more flags. */
export function grantedOf(texts: readonly string[]): NonNullable<DeployRequest['granted']> {
  const granted: NonNullable<DeployRequest['granted']> = { net: false, child_process: false, read: [], write: [] }
  const words = texts.flatMap((text) => text.split(',')).map((text) => text.trim())
  if (words.includes('none') && words.some((word) => word !== 'none')) {
    throw usage('--grant none cannot be combined with other permissions')
  }
  for (const word of words) {
    const [, kind, path] = /^(read|write)=(\/.*|[A-Za-z]:[\\/].*)$/.exec(word) ?? []
    if (word === 'net') granted.net = true
    else if (word === 'childProcess') granted.child_process = true
    else if (word === 'subject') granted.subject = true
    else if (PRIVILEGE.test(word)) granted.privileges = [...new Set([...(granted.privileges ?? []), word])]
    else if (kind !== undefined && path !== undefined) granted[kind as 'read' | 'write'].push(path)
    else if (word !== 'none') {
      throw usage(
        `Invalid --grant "${word}": expected net, childProcess, subject, read=PATH, write=PATH or none. Paths must be absolute. A container may also get ${PRIVILEGE_RULE}`,
      )
    }
  }
  return granted
}

/** For each refusal caused by the `--config` file, adds the file name, line and column of the invalid value. */
export function withLocations(cli: CliContext, { config: file }: DeployFlags, plan: DeployPlan): DeployPlan {
  if (file === undefined || plan.refusals.every(({ key }) => key === undefined)) return plan
  const data = new DataFile(decodeText(readFileSync(resolve(cli.workingDirectory, file))), file)
  const refusals = plan.refusals.map((refusal) => {
    const [, ...path] = refusal.key?.split(/[.[\]]+/).filter((part) => part !== '') ?? []
    const place = path.length > 0 ? data.placeOf(path) : undefined
    return place === undefined ? refusal : { ...refusal, message: `${place}: ${refusal.message}` }
  })
  return { ...plan, refusals }
}

function readConfig(cli: CliContext, file: string): Record<string, unknown> {
  let value: unknown
  try {
    value = new DataFile(decodeText(readFileSync(resolve(cli.workingDirectory, file))), file).value
  } catch (error) {
    throw new CliError('P2P_CLI_USAGE', `Cannot read --config ${file}: ${messageOf(error)}`, {}, { cause: error })
  }
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>
  throw usage(`--config ${file} must contain a YAML or JSON object`)
}

function usage(message: string): CliError {
  return new CliError('P2P_CLI_USAGE', message)
}

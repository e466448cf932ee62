import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { Option } from '@commander-js/extra-typings'
import type { ApiDeployPlan, ApiDeployRequest } from '../../api/types.ts'
import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import { usageError } from '../../base/errors.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { USE_NAME, USE_NAME_RULE, USE_TARGET, USE_TARGET_RULE } from '../../base/services/uses.ts'
import { DataFile, parseDuration } from '../../config/index.ts'
import type { CliContext } from '../../client/context.ts'
import {
  INTENDED_HELP,
  collect,
  collectList,
  coreCount,
  countOption,
  type FlagsOf,
  instanceCount,
  optionSet,
} from '../../client/options.ts'
import { requestOf, type ServiceSettings } from './service-settings.ts'
import { asFlag } from '../../deploy/contract/setting-text.ts'
import { assignmentsOf } from './variable-flags.ts'

/** Adds the options of `deploy` and `plan` that describe a deployment. */
export const withDeployment = optionSet((command) =>
  command
    .optionsGroup('Projects:')
    .option(
      '--environment <name>',
      'deploy this environment of p2p.yaml or a Compose file, as the project NAME-ENVIRONMENT',
    )
    .option('--preview <name>', 'deploy the preview of this name or branch, from the environment "preview"')
    .option('--merge <file>', 'merge this Compose file over the others (repeatable)', collect)
    .option('--prune', 'remove the services that are no longer in the file; their data is kept')
    .optionsGroup('Options:')
    .option(
      '--force',
      'deploy despite breaking changes, a downgrade, no eligible node or a rollout in progress; implies --empty-volumes',
    )
    .option('--empty-volumes', 'start with empty data although earlier data or backups exist, which are kept')
    .option('--intended', INTENDED_HELP)
    .option('--reason <text>', 'reason to record in the history')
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
    .option(
      '--image <name>',
      'deploy this image instead of a folder; it comes from its registry unless your engine has it',
    )
    .addOption(countOption('--port <number>', 'port that the program listens on in the container', 1, 65_535))
    .option('--pull', 'pull the image or its base images again, to get the newest with that tag')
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
      '--check <path>',
      "page that must work before a new version gets visitors, instead of each host's root (repeatable)",
      collectList,
    )
    .option('--no-check', 'do not request any page; for a project, only in this deploy, which implies --intended')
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
    // The options that a command adds later belong to this group.
    .optionsGroup('Options:'),
)

/** The flags of `p2p deploy` and `p2p plan` that describe a deployment, apart from its bundle. */
export type DeployFlags = FlagsOf<typeof withDeployment>

export const OMITTED_OPTIONS_HELP = `
For a single service, omitted options keep their current values. --label, --grant and --after
replace the existing values; --env, --env-file, --secret and --uses add to them.`

/** Builds the deploy request from the flags. @throws {CliError} P2P_CLI_USAGE naming the invalid flag */
export async function deployBody(cli: CliContext, flags: DeployFlags): Promise<ApiDeployRequest> {
  if (flags.name !== undefined && !isServiceName(flags.name)) {
    throw usageError(
      `Invalid --name "${flags.name}": expected 1 to 63 letters, digits, "_" or "-", starting with a letter`,
    )
  }
  return {
    ...(await requestOf(cli, specOf(flags), asFlag)),
    ...(flags.force && { force: true }),
    ...(flags.intended && { is_intended: true }),
    ...(flags.reason !== undefined && { reason: flags.reason }),
  }
}

/** @throws {CliError} P2P_CLI_USAGE if the value of a flag cannot be parsed */
export function specOf(flags: DeployFlags & { host?: string[] }): ServiceSettings {
  return {
    ...flags,
    hosts: flags.host,
    label: flags.label && pairs('--label', flags.label),
    env: (flags.env ?? flags.unsetEnv) && assignmentsOf(flags),
    secrets: (flags.secret ?? flags.unsetSecret) && secretsOf(flags),
    uses: (flags.uses ?? flags.unsetUses) && usesOf(flags),
    'env-file': flags.envFile,
    'spread-by': flags.spreadBy,
    'per-node': flags.perNode,
    'healthy-for': flags.healthyFor,
    'release-timeout': flags.releaseTimeout,
    'time-zone': flags.timeZone,
  }
}

function secretsOf({ secret = [], unsetSecret = [] }: DeployFlags): ApiDeployRequest['secrets'] {
  const provided = pairs('--secret', secret)
  const both = unsetSecret.find((name) => Object.hasOwn(provided, name))
  if (both !== undefined) throw usageError(`--secret ${both} and --unset-secret ${both} cannot be used together`)
  return { ...provided, ...Object.fromEntries(unsetSecret.map((name) => [name, null])) }
}

function usesOf({ uses = [], unsetUses = [] }: DeployFlags): ApiDeployRequest['uses'] {
  const provided: (readonly [string, string | null | undefined])[] = [
    ...uses.map((text) => text.split(/=(.*)/s, 2) as [string, string]),
    ...unsetUses.map((name) => [name, null] as const),
  ]
  const found = new Map<string, string | null>()
  for (const [i, [name, target]] of provided.entries()) {
    const place = i < uses.length ? `--uses "${uses[i]}"` : `--unset-uses "${name}"`
    if (target === undefined) throw usageError(`Invalid ${place}: expected NAME=SERVICE:PORT, such as db=postgres:sql`)
    if (!USE_NAME.test(name)) throw usageError(`Invalid ${place}: the name ${USE_NAME_RULE}`)
    if (target !== null && !USE_TARGET.test(target)) throw usageError(`Invalid ${place}: the target ${USE_TARGET_RULE}`)
    if (found.has(name)) throw usageError(`The use ${name} is specified twice`)
    found.set(name, target)
  }
  return Object.fromEntries(found)
}

/** @throws {CliError} P2P_CLI_USAGE */
export function durationOf(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const durationMs = parseDuration(text)
  if (durationMs !== undefined) return durationMs
  throw usageError(`Invalid ${flag} "${text}": expected a duration such as 30s or 5m`)
}

/** Parses `name=value` strings and rejects duplicate names. */
function pairs(flag: string, texts: readonly string[]): Record<string, string> {
  const found = new Map<string, string>()
  for (const text of texts) {
    const at = text.indexOf('=')
    if (at < 1 || at === text.length - 1) throw usageError(`Invalid ${flag} "${text}": expected name=value`)
    const name = text.slice(0, at)
    if (found.has(name)) throw usageError(`${flag} ${name} is specified twice`)
    found.set(name, text.slice(at + 1))
  }
  return Object.fromEntries(found)
}

/** For each refusal caused by the `--config` file, adds the file name, line and column of the invalid value. */
export function withLocations(cli: CliContext, { config: file }: DeployFlags, plan: ApiDeployPlan): ApiDeployPlan {
  if (file === undefined || plan.refusals.every(({ key }) => key === undefined)) return plan
  const data = new DataFile(decodeText(readFileSync(resolve(cli.workingDirectory, file))), file)
  const refusals = plan.refusals.map((refusal) => {
    const [, ...path] = refusal.key?.split(/[.[\]]+/).filter((part) => part !== '') ?? []
    const place = path.length > 0 ? data.placeOf(path) : undefined
    return place === undefined ? refusal : { ...refusal, message: `${place}: ${refusal.message}` }
  })
  return { ...plan, refusals }
}

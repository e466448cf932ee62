import type { Command } from '@commander-js/extra-typings'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { requestPlan } from '../../deploy/request-plan.ts'
import { type VariableFlags, variablesOf } from '../../../project-file/service/variable-flags.ts'
import {
  type ActionWrapper,
  collect,
  type FlagsOf,
  withChange,
  withConnection,
  withOutput,
} from '../../../client/options.ts'
import { changesAnything, planText } from '../../output/plan-text.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { reportRollout } from '../../../client/session/follow/report-rollout.ts'
import { warnOfNextPush } from '../../../client/session/push-note.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  listCommand(command).action(wrap(list))
  setCommand(command).action(wrap(set))
  unsetCommand(command).action(wrap(unset))
  command.addHelpText(
    'after',
    `
A change starts a rollout of the current bundle. Variables from manifest.json and secrets are not listed.

Examples:
  p2p env list shop
  p2p env set shop LOG_LEVEL=debug WORKERS=4
  p2p env set shop --env-file production.env
  p2p env unset shop LOG_LEVEL
`,
  )
}

const listCommand = (command: Command) =>
  withOutput(withConnection(command.command('list <service>').description('List the variables of a service')))

/** `p2p env list SERVICE` */
async function list(cli: CliContext, service: string, flags: FlagsOf<typeof listCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { env } = await session.call('GET /api/deployments/{service}/env', { params: { service } })
  await showRows(
    cli,
    flags.output,
    Object.entries(env)
      .map(([name, value]) => ({ name, value }))
      .sort((a, b) => (a.name < b.name ? -1 : 1)),
    [
      { title: 'NAME', value: ({ name }) => name },
      { title: 'VALUE', value: ({ value }) => value },
    ],
    `${service} has no variables. Set one with "p2p env set ${service} NAME=value"`,
  )
}

const setCommand = (command: Command) =>
  withChange(command.command('set <service> [name=value...]').description('Set variables and keep the others')).option(
    '--env-file <file>',
    'set the environment variables in this file (repeatable)',
    collect,
  )

/** `p2p env set SERVICE NAME=value…` */
function set(cli: CliContext, service: string, env: string[], flags: FlagsOf<typeof setCommand>): Promise<number> {
  return change(cli, service, { env, envFile: flags.envFile }, flags)
}

const unsetCommand = (command: Command) =>
  withChange(command.command('unset <service> <name...>').description('Remove variables'))

/** `p2p env unset SERVICE NAME…` */
function unset(
  cli: CliContext,
  service: string,
  names: string[],
  flags: FlagsOf<typeof unsetCommand>,
): Promise<number> {
  return change(cli, service, { unsetEnv: names }, flags)
}

/** Shows the plan, then applies it. @returns the exit code */
async function change(
  cli: CliContext,
  service: string,
  variables: VariableFlags,
  flags: FlagsOf<typeof withChange>,
): Promise<number> {
  const env = await variablesOf(cli, variables)
  if (!env) throw new CliError('P2P_CLI_USAGE', 'No variables given. Specify NAME=value or --env-file')
  const session = await connect(cli, flags)
  const request = { params: { service }, timeoutMs: PREPARATION_MS_MAX, body: { env } }
  const plan = await requestPlan(session, service, { env })
  cli.stderr.write(planText(plan, styler(cli.stderr, cli.environment)))
  if (plan.refusals.length > 0) {
    cli.stderr.write('Nothing was changed\n')
    return 1
  }
  if (!changesAnything(plan)) return 0
  await warnOfNextPush(cli, session, service, 'env')
  return reportRollout(cli, session, await session.call('PUT /api/deployments/{service}', request), flags)
}

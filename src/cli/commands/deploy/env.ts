import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { requestPlan } from '../../deploy/request-plan.ts'
import {
  assignmentsOf,
  type VariableFlags,
  variablesOf,
  withoutListenAddress,
} from '../../../project-file/service/variable-flags.ts'
import {
  type ActionWrapper,
  collect,
  type FlagsOf,
  INTENDED_HELP,
  withChange,
  withConnection,
  withOutput,
} from '../../../client/options.ts'
import { changesAnything, planText } from '../../../deploy/contract/text/plan-text.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { reportRollout } from '../../../client/session/follow/report-rollout.ts'
import { warnOfNextPush } from '../../../client/session/push-note.ts'
import { VARIABLE_NAME } from '../../../base/text/variables.ts'
import { changeProjectVariables, findVariables, showVariables } from '../../deploy/project-variables.ts'
import { secretValueOf } from './secrets.ts'
import { reportLastCheck } from '../../deploy/apply-deploy.ts'
import { intentOf } from '../../deploy/change-intent.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  listCommand(command).action(wrap(list))
  setCommand(command).action(wrap(set))
  unsetCommand(command).action(wrap(unset))
  command.addHelpText(
    'after',
    `
A project's variables reach all its services except databases, and outlive deploys and rollbacks.
If p2p.yaml sets the same name, the file wins. A value for one of its services lasts until the next deploy.

Examples:
  p2p env list shop
  p2p env set shop LOG_LEVEL=debug WORKERS=4
  p2p env set shop --secret STRIPE_KEY       prompt for the value
  p2p env set shop --env-file production.env
  p2p env set shop CHECKOUT=off --intended   keep it even if requests then fail
  p2p env unset shop LOG_LEVEL
`,
  )
}

const DRY_RUN_HELP = 'show what would change, and change nothing'
const NO_CHECK_HELP = 'accept the change even if it breaks a page; implies --intended'

const withTarget = <Args extends unknown[]>(command: Command<Args>) =>
  command
    .option('--project', 'mean the project, if a service has the same name')
    .option('--previews', "mean the variables that the project's previews share")

const listCommand = (command: Command) =>
  withOutput(
    withConnection(
      withTarget(
        command
          .command('list <target>')
          .description('List the variables of a project with their sources, or those set for a service'),
      ),
    ),
  )

/** `p2p env list TARGET` */
async function list(cli: CliContext, service: string, flags: FlagsOf<typeof listCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const ofProject = await findVariables(session, service, flags)
  if (ofProject) return showVariables(cli, service, ofProject, flags)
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
  withChange(
    withTarget(
      command
        .command('set <target> [name=value...]')
        .description('Set variables of a project or a service, and keep the others'),
    ),
  )
    .option('--secret', "store a project's variables as secrets; a lone NAME reads its value from a prompt or stdin")
    .option('--create', 'accept a project that has not been deployed yet')
    .option('--env-file <file>', 'set the environment variables in this file (repeatable)', collect)
    .option('--intended', INTENDED_HELP)
    .option('--no-check', NO_CHECK_HELP)
    .option('--dry-run', DRY_RUN_HELP)

/** `p2p env set TARGET NAME=value…` */
async function set(
  cli: CliContext,
  service: string,
  words: string[],
  flags: FlagsOf<typeof setCommand>,
): Promise<number> {
  const isLoneName = flags.secret && words.length === 1 && VARIABLE_NAME.test(words.join())
  const env = isLoneName ? [`${words.join()}=${await secretValueOf(cli, undefined)}`] : words
  return change(cli, service, { env, envFile: flags.envFile }, flags)
}

const unsetCommand = (command: Command) =>
  withChange(
    withTarget(command.command('unset <target> <name...>').description('Remove variables of a project or a service')),
  )
    .option('--intended', INTENDED_HELP)
    .option('--no-check', NO_CHECK_HELP)
    .option('--dry-run', DRY_RUN_HELP)

/** `p2p env unset TARGET NAME…` */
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
  flags: FlagsOf<typeof setCommand>,
): Promise<number> {
  const env = await variablesOf(cli, variables)
  if (!env) throw usageError('No variables given. Specify NAME=value or --env-file')
  const session = await connect(cli, flags)
  if (flags.create || (await findVariables(session, service, flags)))
    return changeProjectVariables(
      cli,
      session,
      service,
      withoutListenAddress(cli, env, assignmentsOf(variables)),
      flags,
    )

  const body = { env, ...intentOf(flags) }
  const request = { params: { service }, timeoutMs: PREPARATION_MS_MAX, body }
  const plan = await requestPlan(session, service, body)
  cli.stderr.write(planText(plan, styler(cli.stderr, cli.environment)))
  if (plan.refusals.length > 0) {
    cli.stderr.write('Nothing was changed\n')
    return 1
  }
  if (flags.dryRun || !changesAnything(plan)) return 0
  await warnOfNextPush(cli, session, service, 'env')

  const rollout = await session.call('PUT /api/deployments/{service}', request)
  const exitCode = await reportRollout(cli, session, rollout, flags)
  return exitCode !== 0 || flags.detach ? exitCode : reportLastCheck(cli, session, rollout)
}

import type { Command } from '@commander-js/extra-typings'
import type { ApiResult } from '../../../api/types.ts'
import { CliError } from '../../../base/errors.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { APPROVER_TEXTS, pushWord } from '../../../pushes/contract/push-text.ts'
import { commitText } from '../../../deploy/contract/source.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection, withOutput } from '../../../client/options.ts'
import { buildLogText } from '../../../client/terminal/build-log.ts'
import { show, showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { askSecret } from '../../../client/prompt.ts'
import { readSecretFrom } from '../../../client/read-secret.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { commandLine } from '../../../client/run-tool.ts'

type Repository = ApiResult<'GET /api/repos'>['repositories'][number]
type Push = Repository['preview_pushes'][number]

/** The coordinator asks the forge several questions before it responds. */
const FORGE_MS_MAX = 90_000
const FOLLOW_MS = 1_000

export function register(command: Command, wrap: ActionWrapper): void {
  listCommand(command).action(wrap(list))
  addCommand(command).action(wrap(add))
  deployCommand(command).action(wrap(deploy))
  approveCommand(command).action(wrap(approve))
  logCommand(command).action(wrap(log))
  removeCommand(command).action(wrap(remove))
  command.addHelpText(
    'after',
    `
Examples:
  p2p repos add git@github.com:team/shop.git --project shop --branch main
  p2p repos add https://github.com/team/shop.git --project shop --branch main --token < token.txt
  p2p repos log shop --follow
  p2p repos approve shop
`,
  )
}

const listCommand = (command: Command) =>
  withOutput(
    withConnection(
      command.command('list', { isDefault: true }).description('List the repositories and their latest pushes'),
    ),
  )

/** `p2p repos` */
async function list(cli: CliContext, flags: FlagsOf<typeof listCommand>): Promise<void> {
  const { repositories } = await (await connect(cli, flags)).call('GET /api/repos')
  await showRows(
    cli,
    flags.output,
    repositories,
    [
      { title: 'PROJECT', value: ({ name }) => name },
      { title: 'REPOSITORY', value: ({ url }) => url },
      { title: 'BRANCH', value: ({ branch }) => branch },
      { title: 'PREVIEWS', value: ({ previews }) => previews, isOptional: true },
      { title: 'STATE', value: ({ state }) => state, style: ({ error }) => (error === undefined ? 'green' : 'red') },
      { title: 'HEAD', value: ({ head }) => (head === undefined ? undefined : commitText({ commit: head })) },
      {
        title: 'LAST PUSH',
        value: ({ last_push: push }) =>
          push && `${commitText(push)} ${pushWord(push)}, ${relativeTime(push.at_ms, cli.wallMs())}`,
      },
    ],
    'No repositories. Connect one with "p2p repos add URL --project NAME --branch main"',
  )
  if (flags.output === 'table')
    for (const line of repositories.flatMap(problemLines)) cli.output.write(`${plain(line)}\n`)
}

function problemLines(repository: Repository): string[] {
  const { name, error, deploy_key: key, status_error: statusError, last_push: last } = repository
  const pushes = [...(last ? [last] : []), ...repository.preview_pushes]
  return [
    error,
    error && key && `its deploy key is ${key}`,
    repository.replaced_by,
    statusError && `cannot set a commit status: ${statusError}`,
    ...pushes.flatMap((push) => [
      push.message && `${push.branch} at ${commitText(push)} (${pushWord(push)}): ${push.message}`,
      nextStep(name, push),
    ]),
    ...(last?.warnings ?? []).map((text) => `warning: ${text}`),
  ].flatMap((line) => (line ? `${name}: ${line}` : []))
}

/** Says how to finish a push that needs no further commit. */
function nextStep(
  name: string,
  { project, branch, commit, state, approval, missing_secrets: secrets }: Push,
): string | undefined {
  const command = (verb: string): string =>
    commandLine(['p2p', 'repos', verb, name, ...(project === name ? [] : ['--branch', branch])])
  if (state !== 'failed') return undefined
  if (approval)
    return `To go ahead, ${APPROVER_TEXTS[approval.approver]} runs: ${command('approve')} --commit ${commitText({ commit })}`
  return secrets && `After setting ${secrets.join(', ')}, run: ${command('deploy')}`
}

const addCommand = (command: Command) =>
  withOutput(
    withConnection(command.command('add <url>').description('Deploy every push to a branch, or change the settings'))
      .optionsGroup('Options:')
      .requiredOption('--project <name>', 'the "name" in p2p.yaml')
      .requiredOption('--branch <name>', 'the branch to deploy')
      .option('--switch-branch', 'follow --branch instead of the branch that the project follows now')
      .option('--environment <name>', 'deploy this environment of p2p.yaml')
      .option('--name <name>', "the environment's project, if p2p.yaml gives it a name of its own")
      .option('--path <path>', 'the folder or file of the project, if it is not at the root')
      .option('--previews <pattern>', 'give each matching branch a preview; * matches any text')
      .option('--no-previews', 'remove the previews of branches, and create no more')
      .option('--token', 'read an access token from a prompt or stdin, for HTTPS and commit statuses')
      .option('--forge-url <url>', "the forge's web address, if the repository's URL does not show it")
      .option('--host-key <fingerprint>', 'accept only this key of the SSH server (SHA256:…)'),
  )

/** `p2p repos add URL` */
async function add(cli: CliContext, url: string, flags: FlagsOf<typeof addCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { project, branch, environment, name, path, forgeUrl, hostKey } = flags
  const previews = flags.previews === false ? null : flags.previews
  const token = flags.token && (await readToken(cli))
  const body = {
    url,
    project,
    branch,
    environment,
    name,
    path,
    previews,
    token,
    switch_branch: flags.switchBranch,
    forge_url: forgeUrl,
    host_key: hostKey,
  }
  const connected = await session.call('POST /api/repos', { body, timeoutMs: FORGE_MS_MAX })
  const { repository, notes, webhook_secret: secret } = connected
  const { deploy_key: key, error } = repository
  const lines = [
    `${repository.name} follows ${branch} of ${url}`,
    ...notes,
    ...repository.host_keys.map((each) => `Pinned host key (compare it with your forge's): ${each}`),
    ...(key === undefined ? [] : ['', 'Add this deploy key to the repository, without write access:', key]),
    '',
    'The branch is checked every 30 s. To deploy without that delay, add a webhook for pushes:',
    `URL: ${repository.webhook_url}`,
    `Secret: ${secret}`,
    '',
    ...(error === undefined ? [] : [`The repository cannot be read yet: ${error}`]),
    `Follow the deploy with: p2p repos log ${repository.name} --follow`,
  ]
  await show(cli, flags.output, connected, () => lines.map((line) => `${plain(line)}\n`).join(''))
}

async function readToken(cli: CliContext): Promise<string> {
  const token = cli.input.isTTY
    ? await askSecret(cli, 'Access token')
    : await readSecretFrom(cli, undefined, '--value-fd')
  if (token === '') throw new CliError('P2P_CLI_USAGE', '--token reads the token from stdin, which is empty')
  return token.trim()
}

const BRANCH_HELP = 'a branch that has a preview, instead of the main branch'

const deployCommand = (command: Command) =>
  withConnection(
    command
      .command('deploy <project>')
      .description("Deploy the branch's head now, even if it has failed, or was skipped or rolled back")
      .option('--branch <name>', BRANCH_HELP)
      .option('--detach', 'do not wait for the result'),
  )

/** `p2p repos deploy PROJECT` */
async function deploy(cli: CliContext, name: string, flags: FlagsOf<typeof deployCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const body = { branch: flags.branch }
  await session.call('POST /api/repos/{name}/deploy', { params: { name }, body, timeoutMs: FORGE_MS_MAX })
  return followQueued(cli, session, name, flags)
}

const approveCommand = (command: Command) =>
  withConnection(
    command
      .command('approve <project>')
      .description('Show the plan of a push that needs approval, and deploy it')
      .option('--branch <name>', BRANCH_HELP)
      .option('--commit <hash>', 'approve only this commit')
      .option('-y, --yes', 'skip the confirmation prompt of a terminal')
      .option('--detach', 'do not wait for the result'),
  )

/** `p2p repos approve PROJECT` */
async function approve(cli: CliContext, name: string, flags: FlagsOf<typeof approveCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const { branch } = flags
  const { push, log } = await session.call('GET /api/repos/{name}/log', { params: { name }, query: { branch } })
  const { commit = push.commit } = flags
  // The coordinator explains why anything else cannot be approved.
  if (push.approval && push.commit.startsWith(commit)) {
    const reasons = push.approval.reasons.map((reason) => `  ${plain(reason)}\n`).join('')
    cli.stderr.write(
      `${buildLogText(log, 0)}\n${plain(push.branch)} at ${commitText(push)} needs approval for:\n${reasons}`,
    )
    if (!flags.yes && cli.input.isTTY) await confirm(cli, 'Approve and deploy it?', '--yes')
  }
  const body = { branch, commit, at_ms: push.at_ms }
  await session.call('POST /api/repos/{name}/approve', { params: { name }, body, timeoutMs: FORGE_MS_MAX })
  return followQueued(cli, session, name, flags)
}

/** @returns the exit code */
async function followQueued(
  cli: CliContext,
  session: Session,
  name: string,
  flags: { branch?: string; detach?: true },
): Promise<number> {
  if (!flags.detach) return printLog(cli, session, name, { ...flags, follow: true })
  cli.stderr.write(`The deploy is queued. Follow it with: p2p repos log ${plain(name)} --follow\n`)
  return 0
}

const logCommand = (command: Command) =>
  withConnection(
    command
      .command('log <project>')
      .description('Show the log of the latest push')
      .option('--branch <name>', BRANCH_HELP)
      .option('-f, --follow', 'wait for the result, and exit with 1 if it fails or needs approval'),
  )

/** `p2p repos log PROJECT` */
async function log(cli: CliContext, name: string, flags: FlagsOf<typeof logCommand>): Promise<number> {
  return printLog(cli, await connect(cli, flags), name, flags)
}

/** @returns the exit code */
async function printLog(
  cli: CliContext,
  session: Session,
  name: string,
  { branch, follow }: { branch?: string; follow?: true },
): Promise<number> {
  const interruption = cli.interruption()
  const { signal } = interruption
  let [printed, shown] = [0, '']
  try {
    for (;;) {
      const { push, log } = await session.call('GET /api/repos/{name}/log', {
        params: { name },
        query: { branch, poll: follow && shown === '' ? 'true' : undefined },
        timeoutMs: FORGE_MS_MAX,
        signal,
      })
      cli.output.write(buildLogText(log, log.total < printed ? 0 : printed))
      printed = log.total
      const line = [`${push.branch} at ${commitText(push)}`, pushWord(push), push.message].filter(Boolean).join(': ')
      if (line !== shown) cli.stderr.write(`${plain([line, nextStep(name, push)].filter(Boolean).join('. '))}\n`)
      shown = line
      if (!follow || push.state === 'succeeded') return 0
      if (push.state === 'failed') return 1
      await cli.pause(FOLLOW_MS, signal)
    }
  } catch (error) {
    if (signal.aborted) return INTERRUPTED
    throw error
  } finally {
    interruption.dispose()
  }
}

const removeCommand = (command: Command) =>
  withConnection(
    command
      .command('remove <project>')
      .description('Stop deploying pushes. The project and its previews keep running')
      .option('-y, --yes', 'skip the confirmation prompt'),
  )

/** `p2p repos remove PROJECT` */
async function remove(cli: CliContext, name: string, flags: FlagsOf<typeof removeCommand>): Promise<void> {
  if (!flags.yes && cli.input.isTTY)
    await confirm(cli, `The deploy key, token and webhook secret of ${name} will be deleted. Continue?`, '--yes')
  await (await connect(cli, flags)).call('DELETE /api/repos/{name}', { params: { name } })
  cli.stderr.write(`Pushes no longer deploy ${plain(name)}. Delete its deploy key, token and webhook on the forge\n`)
}

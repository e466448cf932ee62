import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiResult } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { ALL_CHECKS, APPROVER_TEXTS, awaitsChecks, checksText, pushWord } from '../../../pushes/contract/push-text.ts'
import { commitText } from '../../../deploy/contract/source.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { unlessInterrupted } from '../../../client/interruption.ts'
import {
  type ActionWrapper,
  collect,
  type FlagsOf,
  subcommand,
  withConnection,
  withOutput,
} from '../../../client/options.ts'
import { buildLogText } from '../../../deploy/contract/text/build-log.ts'
import { show, showRows } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { askSecret } from '../../../client/prompt.ts'
import { readSecretFrom } from '../../../client/read-secret.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { askForValues, draftText, printFile, readReplacement, withFile } from './stored-file.ts'
import { comparisonText } from '../../../deploy/contract/text/plan-text.ts'
import { proposalLine } from '../../output/proposal-text.ts'
import { approveProposal, listProposals } from './proposals.ts'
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
  rejectCommand(command).action(wrap(reject))
  fileCommand(command).action(wrap(file))
  logCommand(command).action(wrap(log))
  removeCommand(command).action(wrap(remove))
  command.addHelpText(
    'after',
    `
Examples:
  p2p repos add https://github.com/team/shop.git
  p2p repos add git@github.com:team/shop.git --project shop --branch main
  p2p repos add https://github.com/team/shop.git --project shop --branch main --token < token.txt
  p2p repos add https://github.com/team/shop.git --project shop --wait-for-checks
  p2p repos log shop --follow
  p2p repos approve shop
  p2p repos file shop > p2p.yaml
  p2p repos file shop --set p2p.yaml
`,
  )
}

const listCommand = (command: Command) =>
  withOutput(
    withConnection(
      command
        .command('list', { isDefault: true })
        .description('List the repositories, their latest pushes, and the proposals of agents'),
    ),
  )

/** `p2p repos` */
async function list(cli: CliContext, flags: FlagsOf<typeof listCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { repositories } = await session.call('GET /api/repos')
  await showRows(
    cli,
    flags.output,
    repositories,
    [
      { title: 'PROJECT', value: ({ name }) => name },
      { title: 'REPOSITORY', value: ({ url }) => url || undefined },
      { title: 'BRANCH', value: ({ branch }) => branch },
      { title: 'PREVIEWS', value: ({ previews }) => previews, isOptional: true },
      { title: 'CHECKS', value: ({ checks }) => checks && checksText(checks), isOptional: true },
      { title: 'STATE', value: ({ state }) => state, style: ({ error }) => (error === undefined ? 'green' : 'red') },
      { title: 'HEAD', value: ({ head }) => (head === undefined ? undefined : commitText({ commit: head })) },
      {
        title: 'LAST PUSH',
        value: ({ last_push: push }) =>
          push && `${commitText(push)} ${pushWord(push)}, ${relativeTime(push.at_ms, cli.wallMs())}`,
      },
    ],
    'No repositories. Connect one with "p2p repos add URL"',
  )
  if (flags.output !== 'table') return
  for (const line of repositories.flatMap(problemLines)) cli.output.write(`${plain(line)}\n`)
  for (const proposal of await listProposals(session)) cli.output.write(proposalLine(proposal, cli.wallMs()))
}

function problemLines(repository: Repository): string[] {
  const { name, error, deploy_key: key, status_error: statusError, last_push: last } = repository
  const pushes = [...(last ? [last] : []), ...repository.preview_pushes]
  return [
    error,
    error && key && `its deploy key is ${key}`,
    repository.replaced_by,
    repository.without_sandbox &&
      'its pushes run even without a sandbox. To end that, repeat p2p repos add with --require-sandbox',
    repository.stored_file?.has_draft &&
      !last?.is_draft &&
      `its stored file has a draft. See it with: p2p repos file ${name}`,
    statusError && `cannot set a commit status: ${statusError}`,
    ...pushes.flatMap((push) => [
      push.message && `${push.branch} at ${commitText(push)} (${pushWord(push)}): ${push.message}`,
      nextStep(name, push),
    ]),
    ...(last?.warnings ?? []).map((text) => `warning: ${text}`),
  ].flatMap((line) => (line ? `${name}: ${line}` : []))
}

/** Says how to finish a push that needs no further commit. */
function nextStep(name: string, push: Push): string | undefined {
  const { project, branch, commit, state, approval, missing_secrets: secrets } = push
  const command = (verb: string): string =>
    commandLine(['p2p', 'repos', verb, name, ...(project === name ? [] : ['--branch', branch])])
  if (awaitsChecks(push))
    return `It is deployed once its checks pass. To deploy it anyway, run: ${command('deploy')} --skip-checks`
  if (state !== 'failed') return undefined
  if (approval)
    return `${secrets ? `Set ${secrets.join(', ')} with p2p secrets set. ` : ''}To go ahead, ${APPROVER_TEXTS[approval.approver]} runs: ${command('approve')} --commit ${commitText({ commit })}`
  return secrets && `After setting ${secrets.join(', ')}, run: ${command('deploy')}`
}

const addCommand = (command: Command) =>
  withOutput(
    subcommand(command, 'add <url>', 'Deploy every push to a branch, or change the settings')
      .optionsGroup('Options:')
      .option('--project <name>', `the "name" in p2p.yaml (default: the repository's name)`)
      .option('--branch <name>', "the branch to deploy (default: the repository's default branch)")
      .option('--switch-branch', 'follow --branch instead of the branch that the project follows now')
      .option('--environment <name>', 'deploy this environment of p2p.yaml')
      .option('--name <name>', "the environment's project, if p2p.yaml gives it a name of its own")
      .option('--path <path>', 'the folder or file of the project, if it is not at the root')
      .option('--previews <pattern>', 'give each matching branch a preview; * matches any text')
      .option('--no-previews', 'remove the previews of branches, and create no more')
      .option('--wait-for-checks', 'deploy a commit only after its checks on GitHub, GitLab or Gitea have passed')
      .option('--no-wait-for-checks', 'deploy without waiting for checks')
      .option('--check <name>', 'wait only for this check; * matches any text (repeatable)', collect)
      .option(
        '--without-sandbox',
        "deploy pushes even if a node has no sandbox, so that a commit can read that node's keys",
      )
      .addOption(new Option('--require-sandbox', 'take --without-sandbox back').conflicts('withoutSandbox'))
      .option('--token', 'read an access token from a prompt or stdin, for HTTPS, commit statuses and checks')
      .option('--forge-url <url>', "the forge's web address, if the repository's URL does not show it")
      .option('--host-key <fingerprint>', 'accept only this key of the SSH server (SHA256:…)')
      .option('--detach', 'do not follow the first deploy in a terminal'),
  )

/** `p2p repos add URL` */
async function add(cli: CliContext, url: string, flags: FlagsOf<typeof addCommand>): Promise<number> {
  const checks = checksOf(flags)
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
    checks,
    token,
    without_sandbox: flags.requireSandbox ? false : flags.withoutSandbox,
    switch_branch: flags.switchBranch,
    forge_url: forgeUrl,
    host_key: hostKey,
  }
  const connected = await session.call('POST /api/repos', { body, timeoutMs: FORGE_MS_MAX })
  const { repository, notes, webhook_secret: secret } = connected
  const { deploy_key: key, error } = repository
  const follows =
    cli.input.isTTY &&
    cli.output.isTTY &&
    flags.output === 'table' &&
    !flags.detach &&
    error === undefined &&
    repository.last_push?.state !== 'succeeded'
  const lines = [
    `${repository.name} follows ${repository.branch} of ${url}`,
    ...notes,
    ...repository.host_keys.map((each) => `Pinned host key (compare it with your forge's): ${each}`),
    ...(key === undefined ? [] : ['', 'Add this deploy key to the repository, without write access:', key]),
    '',
    'The branch is checked every 30 s. To deploy without that delay, add a webhook for pushes:',
    `URL: ${repository.webhook_url}`,
    `Secret: ${secret}`,
    '',
    ...(error === undefined ? [] : [`The repository cannot be read yet: ${error}`]),
    ...(follows ? [] : [`Follow the deploy with: p2p repos log ${repository.name} --follow`]),
  ]
  await show(cli, flags.output, connected, () => lines.map((line) => `${plain(line)}\n`).join(''))
  // Scripts rely on an exit code that is about the connection, whatever becomes of the deploy.
  return follows && (await followDraft(cli, session, repository.name, {})) === INTERRUPTED ? INTERRUPTED : 0
}

/** Returns undefined to keep the setting, and null to turn it off. */
function checksOf({ waitForChecks, check }: FlagsOf<typeof addCommand>): string[] | null | undefined {
  if (waitForChecks !== false) return check ?? (waitForChecks && [ALL_CHECKS])
  if (check) throw usageError('--check contradicts --no-wait-for-checks. Omit one of them')
  return null
}

async function readToken(cli: CliContext): Promise<string> {
  const token = cli.input.isTTY
    ? await askSecret(cli, 'Access token')
    : await readSecretFrom(cli, undefined, '--value-fd')
  if (token === '') throw usageError('--token reads the token from stdin, which is empty')
  return token.trim()
}

const BRANCH_HELP = 'a branch that has a preview, instead of the main branch'

const deployCommand = (command: Command) =>
  withConnection(
    command
      .command('deploy <project>')
      .description("Deploy the branch's head now, even if it has failed, or was skipped or rolled back")
      .option('--branch <name>', BRANCH_HELP)
      .option('--skip-checks', "do not wait for the commit's checks")
      .option('--detach', 'do not wait for the result'),
  )

/** `p2p repos deploy PROJECT` */
async function deploy(cli: CliContext, name: string, flags: FlagsOf<typeof deployCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const body = { branch: flags.branch, skip_checks: flags.skipChecks }
  await session.call('POST /api/repos/{name}/deploy', { params: { name }, body, timeoutMs: FORGE_MS_MAX })
  return followQueued(cli, session, name, flags)
}

const approveCommand = (command: Command) =>
  withConnection(
    command
      .command('approve <project>')
      .description("Show the plan of a push or an agent's proposal that needs approval, and deploy it")
      .option('--branch <name>', BRANCH_HELP)
      .option('--commit <hash>', 'approve only this commit')
      .addOption(new Option('--proposal <id>', 'approve only this proposal').conflicts(['branch', 'commit']))
      .option('-y, --yes', 'skip the confirmation prompt of a terminal')
      .option('--detach', 'do not wait for the result'),
  )

/** `p2p repos approve PROJECT` */
async function approve(cli: CliContext, name: string, flags: FlagsOf<typeof approveCommand>): Promise<number> {
  const session = await connect(cli, flags)
  return (await approveProposal(cli, session, name, flags)) ?? approvePush(cli, session, name, flags)
}

const rejectCommand = (command: Command) =>
  withConnection(
    command
      .command('reject <project>')
      .description("Delete an agent's proposal")
      .option('--proposal <id>', 'the proposal, as "p2p repos" lists it'),
  )

/** `p2p repos reject PROJECT` */
async function reject(cli: CliContext, project: string, flags: FlagsOf<typeof rejectCommand>): Promise<void> {
  if (flags.proposal === undefined) throw usageError('Name the proposal with --proposal. List them with: p2p repos')
  const params = { project, id: flags.proposal }
  await (await connect(cli, flags)).call('DELETE /api/proposals/{project}/{id}', { params })
  cli.stderr.write(`Rejected proposal ${plain(params.id)}\n`)
}

/** @param followed the push whose plan has just been printed @returns the exit code */
async function approvePush(
  cli: CliContext,
  session: Session,
  name: string,
  flags: { branch?: string; commit?: string; yes?: true; detach?: true },
  followed?: Push,
): Promise<number> {
  const { branch } = flags
  const { push, log } = await session.call('GET /api/repos/{name}/log', { params: { name }, query: { branch } })
  const { commit = push.commit } = flags
  // The coordinator explains why anything else cannot be approved.
  if (push.approval && push.commit.startsWith(commit)) {
    const reasons = push.approval.reasons.map((reason) => `  ${plain(reason)}\n`).join('')
    const stored = push.is_draft ? await session.call('GET /api/repos/{name}/file', { params: { name } }) : undefined
    const draft = stored ? draftText(name, stored) : ''
    // If no comparison was recorded, the log has the plan.
    const plan = push.comparison
      ? comparisonText(push.comparison, styler(cli.stderr, cli.environment), push.warnings)
      : buildLogText(log, 0)
    cli.stderr.write(
      `${draft}${followed ? '' : plan}\n${plain(push.branch)} at ${commitText(push)} needs approval for:\n${reasons}`,
    )
    if (!flags.yes && cli.input.isTTY) await confirm(cli, 'Approve and deploy it?')
    if (cli.input.isTTY && !flags.yes)
      await askForValues(cli, session, name, { secrets: push.missing_secrets, draft: stored?.draft })
  }
  const body = { branch, commit, at_ms: (followed ?? push).at_ms }
  await session.call('POST /api/repos/{name}/approve', { params: { name }, body, timeoutMs: FORGE_MS_MAX })
  return followQueued(cli, session, name, flags)
}

/**
 * Follows a push, and offers to approve it if it plans a draft.
 * @param version of the user's own draft, so that `--yes` approves no other
 * @returns the exit code
 */
async function followDraft(
  cli: CliContext,
  session: Session,
  name: string,
  { yes }: { yes?: true },
  version?: number,
): Promise<number> {
  const find = async (): Promise<Repository | undefined> =>
    (await session.call('GET /api/repos')).repositories.find((each) => each.name === name)
  for (let now = await find(); now?.stored_file?.is_pending; now = await find()) {
    if (now.error !== undefined) throw usageError(`The draft is stored, but cannot be planned yet: ${now.error}`)
    await cli.pause(FOLLOW_MS, new AbortController().signal)
  }
  const exitCode = await printLog(cli, session, name, { follow: true })
  const { last_push: push, stored_file: stored } = (await find()) ?? {}
  if (exitCode !== 1 || !push?.is_draft || !push.approval || !(yes || cli.input.isTTY)) return exitCode
  if (version !== undefined && stored?.version !== version)
    throw usageError(
      `Someone has replaced your draft, so nothing was approved. See theirs with: p2p repos file ${name}`,
    )
  return approvePush(cli, session, name, { ...(yes && { yes }) }, push)
}

const fileCommand = (command: Command) =>
  withConnection(
    command
      .command('file <project> [name]')
      .description('Print or replace the project file that the cluster stores, or the stored file NAME')
      .option('--set <path>', 'store this file as a draft, show its plan, and ask to deploy it')
      .option('--head', "with --set, deploy the branch's newest commit instead of keeping the running one")
      .addOption(new Option('--discard', 'discard the draft').conflicts('set'))
      .option('--if-version <number>', 'refuse the change unless the file still has this version')
      .option('-y, --yes', 'with --set, deploy without asking'),
  )

/** `p2p repos file PROJECT [NAME]` */
async function file(
  cli: CliContext,
  name: string,
  path: string | undefined,
  flags: FlagsOf<typeof fileCommand>,
): Promise<number> {
  const { set, discard, ifVersion, yes } = flags
  if (yes && set === undefined) throw usageError('--yes requires --set')
  if (flags.head && set === undefined) throw usageError('--head requires --set')
  if (discard && path !== undefined) throw usageError('--discard discards the draft of every file. Omit the name')
  if (ifVersion !== undefined && (!/^[1-9]\d*$/.test(ifVersion) || (set === undefined && !discard)))
    throw usageError('--if-version takes the number that p2p repos file prints, and requires --set or --discard')
  const text = set === undefined ? undefined : await readReplacement(cli, set)
  const session = await connect(cli, flags)
  const request = { params: { name }, timeoutMs: FORGE_MS_MAX }
  const stored = await session.call('GET /api/repos/{name}/file', request)
  const version = Number(ifVersion ?? stored.version)
  if (discard) {
    await session.call('POST /api/repos/{name}/discard', { ...request, body: { version } })
    cli.stderr.write(`Discarded the draft${stored.approved ? '' : '. The cluster proposes a new file'}\n`)
    return 0
  }
  if (text === undefined) {
    printFile(cli, stored, path)
    return 0
  }
  if (stored.draft?.by !== undefined && ifVersion === undefined)
    throw usageError(
      `${actorName(stored.draft.by)} has a draft that is not deployed. See it with p2p repos file ${name}. To replace it, add --if-version ${version}`,
    )
  const body = { version, files: withFile(stored, path, text), with_head: flags.head }
  await session.call('PUT /api/repos/{name}/file', { ...request, body })
  return followDraft(cli, session, name, flags, version + 1)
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
  let printed = 0
  let shown = ''
  const exitCode = await unlessInterrupted(cli, async (signal) => {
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
  })
  return exitCode ?? INTERRUPTED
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
  const session = await connect(cli, flags)
  const { url, stored_file: stored } =
    (await session.call('GET /api/repos')).repositories.find((each) => each.name === name) ?? {}
  const deleted = url === '' ? 'stored file' : 'deploy key, token and webhook secret'
  const kept = url && stored ? '. Its stored file is kept for its next repository, but only while it runs' : ''
  if (!flags.yes && cli.input.isTTY) await confirm(cli, `The ${deleted} of ${name} will be deleted${kept}. Continue?`)
  await session.call('DELETE /api/repos/{name}', { params: { name } })
  cli.stderr.write(
    url === ''
      ? `Deleted the stored file of ${plain(name)}\n`
      : `Pushes no longer deploy ${plain(name)}. Delete its deploy key, token and webhook on the forge${kept}\n`,
  )
}

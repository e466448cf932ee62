import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiDeploymentHistoryEntry, ApiOperation, ApiProject, ApiRevision } from '../../../api/types.ts'
import { versionText } from '../../../deploy/contract/deployment.ts'
import { commitText } from '../../../deploy/contract/source.ts'
import type { CliContext } from '../../../client/context.ts'
import { usageError } from '../../../base/errors.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { ROLLOUT_STYLES } from '../../../deploy/contract/text/rollout-text.ts'
import { show, showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import {
  offerUndoReleaseCommand,
  offerUndoServiceReleaseCommand,
} from '../../../client/terminal/undo-release-command.ts'
import { TEXT_WIDTH_MIN } from '../../../client/terminal/table.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { forServiceOrProject } from '../../../client/session/find-project.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { reportRollout } from '../../../client/session/follow/report-rollout.ts'
import { buildLogText } from '../../../deploy/contract/text/build-log.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  historyCommand(command).action(wrap(history))
}

const historyCommand = (command: Command) =>
  withReport(command.argument('<service>'))
    .option('-f, --follow', "follow the latest rollout, or a project's latest operation, until it finishes")
    .addOption(
      new Option(
        '--by <unit>',
        "list a project's revisions or its services' generations (default: revision in a table, otherwise generation)",
      ).choices(['revision', 'generation'] as const),
    )
    .addOption(
      new Option('--build <revision>', "print the build logs of a project's revision").conflicts(['follow', 'by']),
    )
    .addHelpText(
      'after',
      '\nExamples:\n  p2p history shop\n  p2p history shop --build 7\n  p2p history shop --follow\n',
    )

/** The newest release command may have changed nothing. */
const RELEASE_COMMANDS_SHOWN = 3
const TRIALS_SHOWN = 3

const COMMIT_COLUMN = {
  title: 'COMMIT',
  value: ({ deployment }: ApiDeploymentHistoryEntry) => commitText(deployment.source),
}

/** `p2p history SERVICE` */
async function history(cli: CliContext, service: string, flags: FlagsOf<typeof historyCommand>): Promise<number> {
  const session = await connect(cli, flags)
  if (flags.build !== undefined) return showBuilds(cli, session, { project: service, revision: flags.build }, flags)
  return forServiceOrProject(session, service, {
    async service() {
      if (flags.by !== 'revision') return showHistory(cli, session, service, [service], flags)
      await session.call('GET /api/deployments/{service}', { params: { service } })
      throw usageError(`${service} is a service, and only projects have revisions. Omit --by`)
    },
    project: (project) => (flags.follow ? followLatest : showRevisions)(cli, session, project, flags),
  })
}

async function showBuilds(
  cli: CliContext,
  session: Session,
  params: { project: string; revision: string },
  flags: FlagsOf<typeof historyCommand>,
): Promise<number> {
  if (!/^[1-9]\d*$/.test(params.revision))
    throw usageError(`--build takes the number of a revision. List them with: p2p history ${params.project}`)
  const { builds } = await session.call('GET /api/projects/{project}/revisions/{revision}/builds', { params })
  const texts = builds.map(({ service, state, message, log }) => {
    const result = state === 'reused' ? 'an earlier revision had built the same' : (message ?? state)
    return `${log ? buildLogText(log) : ''}${plain(`${service}: ${state === 'failed' ? 'failed: ' : ''}${result}`)}\n`
  })
  await show(cli, flags.output, builds, () => texts.join('') || `Revision ${params.revision} has no builds\n`)
  return 0
}

async function followLatest(
  cli: CliContext,
  session: Session,
  project: ApiProject,
  flags: FlagsOf<typeof historyCommand>,
): Promise<number> {
  const { operations } = await session.call('GET /api/operations', { query: { subject: project.name } })
  const latest = operations.find(({ scope }) => scope === 'project') ?? lastDeployOf(project)
  if (latest) return reportOperation(cli, session, latest, flags)
  cli.stderr.write(`No operation of ${plain(project.name)} is in progress\n`)
  return 0
}

/** The coordinator keeps only recent operations, but a project still knows how its last deploy ended. */
function lastDeployOf({ name, deploy }: ApiProject): ApiOperation | undefined {
  if (!deploy) return undefined
  const { state, reason, by, at_ms } = deploy
  const left = deploy.steps.filter((step) => step.state !== 'succeeded').map(({ service }) => service)
  const failure = `${reason ?? `Not deployed: ${left.join(', ')}`}. Fix the cause and deploy again to continue`
  const steps = deploy.steps.map((step) => ({ ...step, title: step.service, message: step.reason }))
  const message = state === 'failed' ? failure : undefined
  return { id: 0, kind: 'deploy', scope: 'project', subject: name, by, at_ms, state, steps, message }
}

async function showRevisions(
  cli: CliContext,
  session: Session,
  { name, services }: ApiProject,
  flags: FlagsOf<typeof historyCommand>,
): Promise<number> {
  // Scripts rely on the generations in JSON and YAML.
  const { by = flags.output === 'table' ? 'revision' : 'generation' } = flags
  if (by === 'generation') return showHistory(cli, session, name, services, flags)
  const { revisions } = await session.call('GET /api/projects/{project}/revisions', { params: { project: name } })
  await showRows(
    cli,
    flags.output,
    revisions,
    [
      { title: 'REVISION', value: ({ number }) => number, align: 'right' },
      {
        title: 'STATE',
        value: (row) => revisionWord(row) + (row.is_running ? ', current' : ''),
        style: ({ state, failed_trial: failure }) => ROLLOUT_STYLES[failure ? 'failed' : state],
      },
      { title: 'COMMIT', value: ({ source }) => commitText(source) },
      { title: 'SUBJECT', value: ({ source }) => source?.subject, widthMin: TEXT_WIDTH_MIN },
      { title: 'CHANGED', value: (row) => row.changed_services.join(', ') || undefined, isOptional: true },
      { title: 'WHEN', value: (row) => relativeTime(row.at_ms, cli.wallMs()) },
      { title: 'BY', value: (row) => actorName(row.by), widthMin: TEXT_WIDTH_MIN },
      { title: 'REASON', value: ({ reason }) => reason, widthMin: TEXT_WIDTH_MIN },
    ],
    `${name} has no revisions`,
  )
  if (flags.output === 'table') explainTrials(cli, revisions)
  await offerUndoServiceReleaseCommand(cli, session, name)
  const released = revisions.filter((revision) => revision.undo_release)
  for (const revision of released.slice(0, RELEASE_COMMANDS_SHOWN)) offerUndoReleaseCommand(cli, revision)
  return 0
}

function revisionWord({ state, cancelled_by: cancelledBy, failed_trial: failure }: ApiRevision): string {
  if (state === 'running') return 'deploying'
  if (failure) return failure.undone_by === undefined ? 'failed its trial' : 'failed its trial, undone'
  return cancelledBy === undefined ? state : 'cancelled'
}

function explainTrials(cli: CliContext, revisions: readonly ApiRevision[]): void {
  const texts = revisions.flatMap(({ number, failed_trial: failure }) =>
    failure ? `Revision ${number} failed its trial: ${failure.title}. ${failure.detail} ${failure.remedy}` : [],
  )
  for (const text of texts.slice(0, TRIALS_SHOWN)) cli.stderr.write(`${plain(text)}\n`)
}

async function showHistory(
  cli: CliContext,
  session: Session,
  service: string,
  services: readonly string[],
  flags: FlagsOf<typeof historyCommand>,
): Promise<number> {
  if (flags.follow) {
    const { rollout } = await session.call('GET /api/deployments/{service}/rollout', { params: { service } })
    if (rollout) return reportRollout(cli, session, rollout, flags)
    cli.stderr.write(`No rollout of ${plain(service)} is in progress\n`)
    return 0
  }
  const entries: ApiDeploymentHistoryEntry[] = []
  for (const each of services)
    entries.push(
      ...(await session.call('GET /api/deployments/{service}/history', { params: { service: each } })).history,
    )
  const isProject = services[0] !== service
  if (isProject) entries.sort((a, b) => b.deployment.at_ms - a.deployment.at_ms)
  await showRows(
    cli,
    flags.output,
    entries,
    [
      ...(isProject
        ? [{ title: 'SERVICE', value: ({ deployment }: ApiDeploymentHistoryEntry) => deployment.service }]
        : []),
      { title: 'GENERATION', value: ({ deployment }) => deployment.generation, align: 'right' },
      { title: 'VERSION', value: ({ deployment }) => versionText(deployment.version) },
      ...(entries.some(({ deployment }) => deployment.source?.commit) ? [COMMIT_COLUMN] : []),
      {
        title: 'STATE',
        value: ({ state, failed_trial: failure }) => (failure ? 'failed its trial' : state),
        style: ({ state, failed_trial: failure }) => ROLLOUT_STYLES[failure ? 'failed' : state],
      },
      { title: 'COUNT', value: ({ deployment }) => deployment.count, align: 'right', isOptional: true },
      { title: 'WHEN', value: ({ deployment }) => relativeTime(deployment.at_ms, cli.wallMs()) },
      { title: 'BY', value: ({ deployment }) => actorName(deployment.by), widthMin: TEXT_WIDTH_MIN },
      {
        title: 'REASON',
        value: ({ deployment, reason }) => reason ?? (deployment.reason || undefined),
        widthMin: TEXT_WIDTH_MIN,
      },
    ],
    `${service} has no history`,
  )
  const [newest] = entries
  // On a terminal the table truncates the reason, so print it in full.
  if (flags.output === 'table' && cli.output.isTTY && newest?.reason !== undefined) {
    cli.stderr.write(`Generation ${newest.deployment.generation}: ${plain(newest.reason)}\n`)
  }
  if (newest?.deployment.release && newest.deployment.project !== undefined)
    await offerUndoServiceReleaseCommand(cli, session, service)
  return 0
}

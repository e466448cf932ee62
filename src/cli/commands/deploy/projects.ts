import type { Command } from '@commander-js/extra-typings'
import type { ApiProject } from '../../../api/types.ts'
import { commitText, revisionText } from '../../../deploy/contract/source.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { STATUS_STYLES } from '../../../client/terminal/status-style.ts'
import { TEXT_WIDTH_MIN } from '../../../client/terminal/table.ts'
import { allServices, combinedStatus } from '../../../client/session/all-services.ts'
import { connect } from '../../../client/session/connect.ts'
import { allow, allowCommand } from './project-access.ts'
import { deleteCommand, deleteProject } from './project-delete.ts'
import { limit, limitCommand } from './project-limits.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  createCommand(command).action(wrap(create))
  deleteCommand(command).action(wrap(deleteProject))
  withReport(command).action(wrap(projects))
  limitCommand(command).action(wrap(limit))
  allowCommand(command).action(wrap(allow))
}

/** `p2p projects` */
async function projects(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const [response, services] = await Promise.all([session.call('GET /api/projects'), allServices(session)])
  const statusOf = (project: ApiProject): string =>
    combinedStatus(
      services.filter(({ name }) => project.services.includes(name)).map(({ status }) => status),
      project,
    )
  await showRows(
    cli,
    flags.output,
    response.projects.map((project) => ({ ...project, status: statusOf(project) })),
    [
      { title: 'PROJECT', value: ({ name }) => name },
      { title: 'STATUS', value: ({ status }) => status, style: ({ status }) => STATUS_STYLES[status] ?? 'dim' },
      { title: 'SERVICES', value: (project) => project.services.join(', '), widthMin: TEXT_WIDTH_MIN },
      { title: 'VOLUMES', value: ({ volumes }) => volumes.join(', ') || undefined, isOptional: true },
      { title: 'HOSTS', value: ({ hosts }) => hosts.join(', ') || undefined, isOptional: true },
      {
        title: 'REVISION',
        value: ({ revision }) => revision && revisionText({ ...revision, source: undefined }).replace('revision ', ''),
      },
      { title: 'COMMIT', value: ({ source }) => commitText(source) },
      {
        title: 'LAST DEPLOY',
        value: ({ deploy, failed_trials: failed = [] }) =>
          deploy &&
          `${failed.includes(deploy.number) ? 'failed its trial' : deploy.state}, ${relativeTime(deploy.at_ms, cli.wallMs())}`,
      },
    ],
    'No projects. Create a p2p.yaml with "p2p init --from .", then run "p2p deploy"',
  )
}

const createCommand = (command: Command) =>
  subcommand(command, 'create <name>', 'Create a project that you own, if an admin lets you')

/** `p2p projects create NAME` */
async function create(cli: CliContext, name: string, flags: FlagsOf<typeof createCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('POST /api/projects', { body: { name } })
  cli.stderr.write(
    `You now own the project ${name}. Run p2p deploy in its folder, or: p2p repos add URL --project ${name}\n`,
  )
}

import type { Command } from '@commander-js/extra-typings'
import type { ApiProject } from '../../../api/types.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { forServiceOrProject } from '../../../client/session/find-project.ts'

/** The coordinator waits this long for each service to stop. */
const STOP_MS_MAX = 15_000

export function register(command: Command, wrap: ActionWrapper): void {
  removeCommand(command).action(wrap(remove))
}

const removeCommand = (command: Command) =>
  withConnection(command.argument('<service>')).option('-y, --yes', 'skip the confirmation prompt')

/** `p2p remove SERVICE` */
async function remove(cli: CliContext, service: string, flags: FlagsOf<typeof removeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await forServiceOrProject(session, service, {
    service: () => removeService(cli, session, service, flags),
    project: (project) => removeProject(cli, session, project, flags),
  })
}

async function removeProject(
  cli: CliContext,
  session: Session,
  { name, services, hosts }: ApiProject,
  { yes }: { yes?: boolean },
): Promise<void> {
  const parts = plain([...services, ...hosts].join(', '))
  // A deploy token may not list the repositories, and the removal itself reports any other error.
  const { repositories } = await session.call('GET /api/repos').catch(() => ({ repositories: [] }))
  const repository = repositories.find((each) => each.name === name)
  const returns =
    repository?.url === ''
      ? `. So is its stored file, unless you also run: p2p repos remove ${name}`
      : repository
        ? `. The next push deploys it again if it changes the project, unless you also run: p2p repos remove ${name}`
        : ''
  const stays = `Its volumes and secrets are kept for the next deploy${returns}`
  if (!yes) await confirm(cli, `The project ${name} will be removed: ${parts}. ${stays}. Continue?`)
  await session.call('DELETE /api/projects/{project}', {
    params: { project: name },
    timeoutMs: PREPARATION_MS_MAX + services.length * STOP_MS_MAX,
  })
  cli.stderr.write(`Removed: ${parts || name}. ${stays}\n`)
  cli.stderr.write(`To delete all that it has left, run: p2p projects delete ${name}\n`)
}

async function removeService(
  cli: CliContext,
  session: Session,
  service: string,
  flags: { yes?: boolean },
): Promise<void> {
  const { data, removal_note: note } = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (note !== undefined) cli.stderr.write(`${plain(note)}\n`)
  const stays = data ? `. Its data stays on ${data.node_ids.map(plain).join(', ')}` : ''
  if (!flags.yes)
    await confirm(cli, `${service} will be stopped on all nodes and its history deleted${stays}. Continue?`)
  await session.call('DELETE /api/deployments/{service}', { params: { service } })
  cli.stderr.write(`Removed: ${service}${stays}\n`)
}

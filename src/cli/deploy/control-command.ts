import type { Command } from '@commander-js/extra-typings'
import type { ApiProject } from '../../api/types.ts'
import type { CliContext } from '../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withChange } from '../../client/options.ts'
import { show } from '../../client/terminal/show.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { forServiceOrProject } from '../../client/session/find-project.ts'
import { reportOperation } from '../../client/session/follow/follow-operation.ts'
import { warnOfSwitchovers } from '../../client/session/switchover-warnings.ts'
import { control, reportStart, stopService } from './change-service.ts'

type Action = 'stop' | 'start' | 'restart'
type Flags = FlagsOf<typeof controlCommand>

const controlCommand = (command: Command) =>
  withChange(command.argument('<service>')).option(
    '--node <id>',
    'only on this node (also works for services not installed with p2p deploy)',
  )

/** Defines `p2p stop`, `p2p start` or `p2p restart`, for a service or a project. */
export function registerControl(action: Action): (command: Command, wrap: ActionWrapper) => void {
  const run = async (cli: CliContext, name: string, flags: Flags): Promise<number> => {
    if (flags.node !== undefined) return control(cli, { service: name, node: flags.node, action }, flags)
    const session = await connect(cli, flags)
    const params = { service: name }
    if (action === 'restart')
      await warnOfSwitchovers(
        cli,
        session,
        ({ deployment }) => deployment.service === name || deployment.project === name,
      )
    return forServiceOrProject(session, name, {
      service: async () =>
        action === 'stop'
          ? stopService(cli, session, name, flags)
          : reportStart(
              cli,
              session,
              name,
              await session.call(`POST /api/deployments/{service}/${action}`, { params }),
              flags,
            ),
      project: (project) => controlProject(cli, session, project, action, flags),
    })
  }
  return (command, wrap) =>
    void controlCommand(command)
      .addHelpText('after', `\nExamples:\n  p2p ${action} shop\n  p2p ${action} inventory --node worker-1\n`)
      .action(wrap(run))
}

async function controlProject(
  cli: CliContext,
  session: Session,
  project: ApiProject,
  action: Action,
  flags: Flags,
): Promise<number> {
  const params = { project: project.name }
  const started = await session.call(`POST /api/projects/{project}/${action}`, { params })
  const exitCode = await reportOperation(cli, session, started, flags)
  if (action !== 'stop' || flags.output === 'table') return exitCode
  const { deployments } = await session.call('GET /api/deployments')
  for (const status of deployments)
    if (project.services.includes(status.deployment.service)) await show(cli, flags.output, status, () => '')
  return exitCode
}

import type { Command } from '@commander-js/extra-typings'
import type { ApiProject } from '../../../api/types.ts'
import { toCamelCase } from '../../../base/json/field-names.ts'
import { moveProgress } from '../../../deploy/contract/move-progress.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { moveService, requestMove } from '../../deploy/move-service.ts'
import { type ActionWrapper, type FlagsOf, withChange } from '../../../client/options.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { forServiceOrProject } from '../../../client/session/find-project.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'

type Flags = FlagsOf<typeof moveCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  moveCommand(command).action(wrap(move))
}

const moveCommand = (command: Command) =>
  withChange(command.arguments('<service> <node>'))
    .option('--from <id>', 'source node, if the service has data on several nodes')
    .option('--without-data', 'start with empty data, if the old node or its disk is lost')
    .option('-y, --yes', 'do not ask before starting without data, or replacing more data with less')
    .addHelpText(
      'after',
      `
Copies the data, stops the service to copy what has changed, and starts it on the new
node. The old copy is kept until it runs there. A failed move is rolled back automatically.
To cancel a move, move the service back. Data that the new node already holds is set
aside; see p2p data. Services that share a volume or a container network move together.
A project's name moves all of its services, or none.
Exit codes: 0 moved, 1 refused or rolled back, 130 interrupted.

Examples:
  p2p move wiki worker-2
  p2p move shop worker-2                   the project shop
  p2p move wiki worker-2 --without-data    worker-1 is permanently gone
  p2p move wiki worker-1 --without-data    worker-1 was reinstalled
`,
    )

/**
 * `p2p move NAME NODE`: waits until the service, or every service of the project, is running on the node with its data.
 * @returns 1 if a move was rolled back, 130 if interrupted
 */
async function move(cli: CliContext, name: string, node: string, flags: Flags): Promise<number> {
  if (flags.withoutData && !flags.yes) {
    const question = `${plain(name)} will start on ${plain(node)} without its data, as will any service that has to move with it. Continue?`
    await confirm(cli, question)
  }
  const session = await connect(cli, flags)
  return forServiceOrProject(session, name, {
    async service() {
      const status = await moveService(cli, session, { service: name, node }, flags)
      if (!status) return INTERRUPTED
      await show(cli, flags.output, status, () => '')
      return !flags.detach && moveProgress(toCamelCase(status), node).state === 'failed' ? 1 : 0
    },
    project: (project) => moveProject(cli, session, project, node, flags),
  })
}

async function moveProject(
  cli: CliContext,
  session: Session,
  project: ApiProject,
  node: string,
  flags: Flags,
): Promise<number> {
  const request = { params: { project: project.name }, timeoutMs: PREPARATION_MS_MAX }
  const started = await requestMove(cli, node, flags, (body) =>
    session.call('POST /api/projects/{project}/move', { ...request, body }),
  )
  const exitCode = await reportOperation(cli, session, started, flags)
  if (flags.output === 'table' || exitCode === INTERRUPTED) return exitCode
  const { deployments } = await session.call('GET /api/deployments')
  const own = deployments.filter(({ deployment }) => deployment.project === project.name)
  await show(cli, flags.output, { deployments: own }, () => '')
  return exitCode
}

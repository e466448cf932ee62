import { Argument, type Command } from '@commander-js/extra-typings'
import { confirmPlans } from '../../deploy/confirm-plan.ts'
import { requestPlan } from '../../deploy/request-plan.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, instanceCount, withChange } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { reportRollout } from '../../../client/session/follow/report-rollout.ts'
import { warnOfNextPush } from '../../../client/session/push-note.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  scaleCommand(command).action(wrap(scale))
}

const scaleCommand = (command: Command) =>
  withChange(command)
    .argument('<service>')
    .addArgument(
      new Argument('<count>', 'total number of instances, or "every" for one per node').argParser(instanceCount),
    )
    .option('-y, --yes', 'skip the confirmation prompt for a service with data')
    .addHelpText('after', '\nExamples:\n  p2p scale shop 5\n  p2p scale agent every\n')

/** `p2p scale SERVICE COUNT` */
async function scale(
  cli: CliContext,
  service: string,
  count: number | 'every',
  flags: FlagsOf<typeof scaleCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  if (!flags.yes) await confirmPlans(cli, [await requestPlan(session, service, { count })], flags)
  const rollout = await session.call('POST /api/deployments/{service}/scale', { params: { service }, body: { count } })
  await warnOfNextPush(cli, session, service, 'count')
  return reportRollout(cli, session, rollout, flags)
}

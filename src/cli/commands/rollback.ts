import { Argument, type Command } from '@commander-js/extra-typings'
import { startChange } from '../deploy/change-service.ts'
import type { CliContext } from '../context.ts'
import { type Act, type FlagsOf, wholeNumber, withChange } from '../options.ts'
import type { Session } from '../session/connect.ts'

export function register(command: Command, act: Act): void {
  rollbackCommand(command).action(act(rollback))
}

const rollbackCommand = (command: Command) =>
  withChange(command)
    .argument('<service>')
    .addArgument(
      new Argument('[generation]', 'generation from "p2p history" (default: the last successful one)').argParser(
        wholeNumber(1, Number.MAX_SAFE_INTEGER),
      ),
    )
    .option('--force', "roll back even if a container's volume would be left unused")
    .addHelpText('after', '\nExamples:\n  p2p rollback shop\n  p2p history shop && p2p rollback shop 4\n')

/** `p2p rollback SERVICE [GENERATION]` */
async function rollback(
  cli: CliContext,
  service: string,
  generation: number | undefined,
  flags: FlagsOf<typeof rollbackCommand>,
): Promise<number> {
  const send = (session: Session) =>
    session.call('POST /api/deployments/{service}/rollback', {
      params: { service },
      body: generation === undefined && !flags.force ? undefined : { generation, force: flags.force },
    })
  return startChange(cli, service, { send }, flags)
}

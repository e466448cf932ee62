import { type Command, InvalidArgumentError, Option } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { DAY_MS } from '../../../base/time.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { parseDuration } from '../../../config/duration.ts'
import { projectFileOf } from '../../../project-file/project/read-project.ts'
import { TEST_DEADLINE_MS } from '../../../pushes/contract/rehearsals.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  tryCommand(command).action(wrap(rehearse))
}

const tryCommand = (command: Command) =>
  withReport(command.argument('[folder]'))
    .option('--keep', 'keep it running until Ctrl-C, to look at it')
    .option('--from-running', 'start from the running revision, as a deploy with "rehearse: true" does')
    .addOption(new Option('--intended', 'accept that pages no longer show the old data').implies({ fromRunning: true }))
    .option('--environment <name>', 'rehearse this environment of p2p.yaml')
    .addOption(
      new Option('--deadline <duration>', 'time limit for the test')
        .argParser(deadlineMs)
        .default(TEST_DEADLINE_MS, '10m'),
    )
    .addHelpText(
      'after',
      `
Deploys p2p.yaml without production's data and secrets, and runs its "test" on this computer with
the address in SITE_URL. Then it replaces every instance, and checks that what the test wrote is
still there.
Exit codes: 0 passed or unproven, 1 failed or unknown, 130 interrupted.

Examples:
  p2p try
  p2p try ./shop --keep
  p2p try -o json
`,
    )

function deadlineMs(text: string): number {
  const ms = parseDuration(text)
  if (!ms || ms > DAY_MS) throw new InvalidArgumentError('Expected a duration of up to a day, such as 90s or 20m.')
  return ms
}

/** `p2p try [FOLDER]` */
async function rehearse(
  cli: CliContext,
  folder: string | undefined,
  flags: FlagsOf<typeof tryCommand>,
): Promise<number> {
  const file = projectFileOf(cli, folder)
  if (file === undefined)
    throw usageError(`${folder ?? 'This folder'} has no p2p.yaml. Create one with: p2p init --from .`)
  return (await import('../../rehearsal/try-project.ts')).tryProject(cli, file, flags)
}

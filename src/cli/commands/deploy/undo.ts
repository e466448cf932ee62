import { Argument, type Command } from '@commander-js/extra-typings'
import type { ApiResult } from '../../../api/types.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, wholeNumber, withChange } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { revisionText } from '../../../deploy/contract/source.ts'
import { confirmPlans } from '../../deploy/confirm-plan.ts'
import { changesAnything, projectChangesText, remarkLines } from '../../../deploy/contract/text/plan-text.ts'

type Flags = FlagsOf<typeof undoCommand>
type Preview = ApiResult<'GET /api/projects/{project}/undo'>

export function register(command: Command, wrap: ActionWrapper): void {
  undoCommand(command).action(wrap(undo))
}

const undoCommand = (command: Command) =>
  withChange(command)
    .argument('<project>')
    .addArgument(
      new Argument(
        '[revision]',
        'from "p2p history" (default: a recent change that has failed its trial, or else the latest)',
      ).argParser(wholeNumber(1, Number.MAX_SAFE_INTEGER)),
    )
    .option('--force', 'override the same checks as for a rollback')
    .option('-y, --yes', 'do not ask before it restores access, removes later services or may harm data')
    .addHelpText('after', '\nExamples:\n  p2p undo shop\n  p2p history shop && p2p undo shop 7\n')

/** `p2p undo PROJECT [REVISION]` */
async function undo(cli: CliContext, project: string, chosen: number | undefined, flags: Flags): Promise<number> {
  const session = await connect(cli, flags)
  const { force } = flags
  const request = { params: { project }, timeoutMs: PREPARATION_MS_MAX }
  const query = { ...(chosen && { revision: String(chosen) }), ...(force && { force: 'true' as const }) }
  const preview = await session.call('GET /api/projects/{project}/undo', { ...request, query })

  // A refused undo is sent too, so that the coordinator audits the attempt and words the error.
  const { plan, revision } = preview
  const isAccepted = [plan, ...plan.services].every(({ refusals }) => refusals.length === 0)
  if (isAccepted) await review(cli, preview, flags)

  const body = { revision: revision.number, force }
  const { operation } = await session.call('POST /api/projects/{project}/undo', { ...request, body })
  if (operation) return reportOperation(cli, session, operation, flags)

  cli.stderr.write(`Revision ${revision.number} of ${plain(project)} is undone. No service had to restart\n`)
  return 0
}

/** Shows the plan, and asks if it would restore or remove something. */
async function review(cli: CliContext, { revision, plan, prunes }: Preview, flags: Flags) {
  const { restored = [], unlisted, services, warnings } = plan
  const style = styler(cli.stderr, cli.environment)
  const heading = [`Undo ${revisionText(revision)} of ${plan.project}`, revision.reason].filter(Boolean).join(': ')
  const remarks = remarkLines({ ...plan, incompatible: [], warnings: [...warnings, ...restored] }, style)

  cli.stderr.write(`${plain(heading)}\n`)
  cli.stderr.write(projectChangesText({ ...plan, services: services.filter(changesAnything) }, style))
  for (const line of remarks) cli.stderr.write(`${line}\n`)

  await confirmPlans(cli, services, flags)
  const needsConsent = plan.needs_consent || restored.length > 0 || (prunes && unlisted.length > 0)
  if (needsConsent && cli.input.isTTY && !flags.yes) await confirm(cli, 'Undo it anyway?')
}

import { Argument, type Command } from '@commander-js/extra-typings'
import type { ApiProject } from '../../../api/types.ts'
import { revisionText } from '../../../deploy/contract/source.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { confirmPlans } from '../../deploy/confirm-plan.ts'
import { type ActionWrapper, type FlagsOf, wholeNumber, withChange } from '../../../client/options.ts'
import {
  changesAnything,
  projectChangesText,
  remarkLines,
  rollbackText,
} from '../../../deploy/contract/text/plan-text.ts'
import { offerUndoReleaseCommand } from '../../../client/terminal/undo-release-command.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { findProject, forServiceOrProject } from '../../../client/session/find-project.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { reportRollout } from '../../../client/session/follow/report-rollout.ts'

type Flags = FlagsOf<typeof rollbackCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  rollbackCommand(command).action(wrap(rollback))
}

const rollbackCommand = (command: Command) =>
  withChange(command)
    .argument('<service>')
    .addArgument(
      new Argument(
        '[generation]',
        `a service's generation or a project's revision, from "p2p history" (default: the last successful one)`,
      ).argParser(wholeNumber(1, Number.MAX_SAFE_INTEGER)),
    )
    .option(
      '--force',
      "roll back even if a page would break, a container's volume would be left unused, or a project is being deployed",
    )
    .option('-y, --yes', 'do not ask before it restores access, removes later services or may harm data')
    .addHelpText('after', '\nExamples:\n  p2p rollback shop\n  p2p history shop && p2p rollback shop 4\n')

/** `p2p rollback NAME [NUMBER]` */
async function rollback(cli: CliContext, name: string, chosen: number | undefined, flags: Flags): Promise<number> {
  const session = await connect(cli, flags)
  // An agent can roll back only whole projects.
  const whole = session.login.program === 'agent' ? await findProject(session, name) : undefined
  if (whole) return rollBackProject(cli, session, whole, chosen, flags)
  return forServiceOrProject(session, name, {
    service: () => rollBackService(cli, session, name, chosen, flags),
    project: (project) => rollBackProject(cli, session, project, chosen, flags),
  })
}

async function rollBackService(
  cli: CliContext,
  session: Session,
  service: string,
  generation: number | undefined,
  flags: Flags,
): Promise<number> {
  const { force } = flags
  const params = { service }
  const query = { ...(generation && { generation: String(generation) }), ...(force && { force: 'true' as const }) }
  const preview = await session.call('GET /api/deployments/{service}/rollback', { params, query })
  cli.stderr.write(rollbackText(preview, styler(cli.stderr, cli.environment)))
  const restored = preview.refusals.length === 0 ? preview.restored : []
  // Objects that have been public cannot be taken back, so a script has to agree too.
  const publishes = preview.changes.some(({ path, to }) => path === 'bucket' && to === 'public')
  if (restored.length > 0) await ask(cli, flags, publishes)
  // A refused rollback is sent too, so that the coordinator audits the attempt and words the error.
  const body = { generation, force, fingerprint: preview.fingerprint }
  return reportRollout(
    cli,
    session,
    await session.call('POST /api/deployments/{service}/rollback', { params, body }),
    flags,
  )
}

async function rollBackProject(
  cli: CliContext,
  session: Session,
  project: ApiProject,
  chosen: number | undefined,
  flags: Flags,
): Promise<number> {
  const { force } = flags
  const request = { params: { project: project.name }, timeoutMs: PREPARATION_MS_MAX }
  const query = { ...(chosen && { revision: String(chosen) }), ...(force && { force: 'true' as const }) }
  const preview = await session.call('GET /api/projects/{project}/rollback', { ...request, query })
  const { revision, plan, prunes } = preview
  const { restored = [], unlisted, services } = plan
  if ([plan, ...services].every(({ refusals }) => refusals.length === 0)) {
    const style = styler(cli.stderr, cli.environment)
    // A comparison has a row for each removed service.
    const unmentioned = prunes && plan.comparison ? [] : unlisted
    const later = unmentioned.map((service) =>
      prunes
        ? `${service} will be removed, because revision ${revision.number} does not have it; its data stays`
        : `${service} stays, although revision ${revision.number} does not have it: only an admin or a token of the project may remove it`,
    )
    const remarks = remarkLines(
      { ...plan, incompatible: [], warnings: [...plan.warnings, ...later, ...restored] },
      style,
    )
    cli.stderr.write(`Roll back ${plain(`${project.name} to ${revisionText(revision)}`)}\n`)
    cli.stderr.write(projectChangesText({ ...plan, services: services.filter(changesAnything) }, style))
    for (const line of remarks) cli.stderr.write(`${line}\n`)
    offerUndoReleaseCommand(cli, preview.withdrawn_release)
    await confirmPlans(cli, services, flags)
    if (plan.needs_consent || restored.length > 0 || (prunes && unlisted.length > 0)) await ask(cli, flags)
  }
  const body = { revision: revision.number, force }
  const { operation } = await session.call('POST /api/projects/{project}/rollback', { ...request, body })
  if (operation) return reportOperation(cli, session, operation, flags)
  cli.stderr.write(`${plain(project.name)} already runs revision ${revision.number}\n`)
  cli.stderr.write(`Nothing has changed. To choose an earlier revision, see: p2p history ${plain(project.name)}\n`)
  return 0
}

async function ask(cli: CliContext, { yes }: Flags, isRequired = false): Promise<void> {
  if ((cli.input.isTTY || isRequired) && !yes) await confirm(cli, 'Roll back anyway?')
}

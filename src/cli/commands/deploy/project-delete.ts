import type { Command } from '@commander-js/extra-typings'
import { CliError, usageError } from '../../../base/errors.ts'
import { askText, confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type FlagsOf, subcommand } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { DeletionPlan } from '../../../deploy/contract/project-deletion.ts'

/** The coordinator stops every service and preview, and waits for each node to erase the data. */
const DELETION_MS_MAX = 30 * 60_000

export const deleteCommand = (command: Command) =>
  subcommand(command, 'delete <name>', 'Delete a project with its secrets, and free its name')
    .option('--delete-data', 'also delete its volumes and databases; required if it has any')
    .option('--dry-run', 'only show what would be deleted and kept')
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p projects delete NAME` */
export async function deleteProject(
  cli: CliContext,
  project: string,
  flags: FlagsOf<typeof deleteCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  const request = { params: { project }, timeoutMs: DELETION_MS_MAX }
  const plan = await session.call('GET /api/projects/{project}/deletion', request)

  const stream = flags.dryRun ? cli.output : cli.stderr
  stream.write(deletionText(plan))
  if (plan.problems.length > 0)
    throw new CliError('P2P_DEPLOY_REFUSED', plain(`${project} cannot be deleted: ${plan.problems.join('; ')}`))
  if (flags.dryRun) return

  let deletesData = flags.deleteData === true
  if (!flags.yes && plan.data.length > 0 && cli.input.isTTY) {
    const typed = await askText(cli, `To delete ${project} and its data for good, type its name: `)
    if (typed.trim() !== project) throw usageError('Aborted')
    deletesData = true
  } else if (!flags.yes) {
    await confirm(cli, `Delete ${project} for good?`, plan.data.length > 0 ? '--yes --delete-data' : '--yes')
  }

  await session.call('POST /api/projects/{project}/deletion', { ...request, body: { delete_data: deletesData } })
  cli.stderr.write(`Deleted: ${project}\n`)
}

function deletionText({ project, deleted, warnings }: DeletionPlan): string {
  const lines = [
    `Deleting ${project} deletes its history${deleted.length > 0 ? ', and:' : ''}`,
    ...deleted.map(({ what, names }) => `  ${what}: ${names.join(', ')}`),
    ...warnings.map((text) => `warning: ${text}`),
  ]
  return lines.map((line) => `${plain(line)}\n`).join('')
}

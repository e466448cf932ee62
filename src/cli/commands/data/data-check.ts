import type { Command } from '@commander-js/extra-typings'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { findDirectories } from '../../../client/session/backup-directories.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import {
  offeredProtection,
  protectData,
  protectionLines,
  readDataSafety,
} from '../../../client/session/protect-data.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { copiesText, type DataSafety } from '../../../machines/contract/data-safety.ts'
import { dataNamed, riskLines } from '../../../machines/contract/data-risks.ts'

export function registerCheck(command: Command, wrap: ActionWrapper): void {
  checkCommand(command).action(wrap(check))
  protectCommand(command).action(wrap(protect))
}

const named = (command: Command, name: string, description: string) =>
  subcommand(command, name, description).argument('[name]')
const checkCommand = (command: Command) =>
  withOutput(named(command, 'check', 'Show whether each database, bucket, volume and task queue is safe'))
const protectCommand = (command: Command) =>
  named(command, 'protect', 'Give existing data the backups and copies that have become possible').option(
    '-y, --yes',
    'skip the confirmation prompt',
  )

/** `p2p data check [NAME]` */
async function check(cli: CliContext, name: string | undefined, flags: FlagsOf<typeof checkCommand>): Promise<void> {
  const rows = await dataOf(await connect(cli, flags), name)
  const testedText = ({ tested_restore: test }: DataSafety): string =>
    test ? `${test.is_good ? '' : 'failed '}${relativeTime(Date.parse(test.time), cli.wallMs())}` : 'never'

  await showRows(
    cli,
    flags.output,
    rows,
    [
      { title: 'NAME', value: (row) => row.name },
      { title: 'KIND', value: (row) => row.kind },
      { title: 'STATE', value: (row) => row.state },
      { title: 'COPIES', value: copiesText },
      { title: 'ONE MACHINE LOST', value: (row) => row.machine_loss.text },
      { title: 'ALL LOST', value: (row) => row.total_loss.text },
      { title: 'RESTORE TESTED', value: testedText },
    ],
    `${name === undefined ? 'The cluster' : plain(name)} has no data to protect. That of previews is disposable`,
  )
  for (const line of riskLines(rows)) cli.stderr.write(`${plain(line)}\n`)
}

/** `p2p data protect [NAME]` */
async function protect(
  cli: CliContext,
  name: string | undefined,
  flags: FlagsOf<typeof protectCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  const all = await readDataSafety(session)
  const chosen = offeredProtection(await dataOf(session, name))
  // A project gets all its copies in one change.
  const copies = offeredProtection(all).copies.filter(({ project }) =>
    chosen.copies.some((each) => each.project === project),
  )
  const protection = { ...chosen, copies }

  const lines = protectionLines(protection)
  if (lines.length === 0) {
    cli.stderr.write('No backups or copies can be added now. See: p2p data check\n')
    return 0
  }

  for (const line of lines) cli.stderr.write(`${plain(line)}\n`)
  // Like a deploy, which would add the same copies, it needs no flag in a script.
  if (cli.input.isTTY && !flags.yes) await confirm(cli, 'Continue?')
  return (await protectData(cli, session, protection)) ? 0 : 1
}

/** @throws {DeployError} P2P_DEPLOY_UNKNOWN_SERVICE if nothing has that name */
async function dataOf(session: Session, name: string | undefined): Promise<DataSafety[]> {
  const all = await readDataSafety(session)
  if (name === undefined) return all

  const found = dataNamed(all, name)
  if (found.length === 0) await findDirectories(session, name)
  return found
}

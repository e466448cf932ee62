import { formatBytes } from '../../../base/binary/bytes.ts'
import { CliError } from '../../../base/errors.ts'
import { BACKUP_PHASES, hasKnownTotal } from '../../../backups/contract/backup-progress.ts'
import type { BackupOperation } from '../../../backups/contract/service-backups.ts'
import type { CliContext, Output } from '../../context.ts'
import { canRedraw, createLiveText } from '../../terminal/live-text.ts'
import { progressBar } from '../../../base/text/progress-bar.ts'
import { plain } from '../../terminal/style.ts'
import type { Session } from '../connect.ts'
import { watchUntil } from './watch-until.ts'

/** Without a terminal, a long operation prints a line this often. */
const LINE_EVERY_MS = 10_000
const BAR_WIDTH = 20

/**
 * Shows an operation's progress until it ends, and then its result.
 * @param subject the directory that the operation changes, if that is not the one whose backups it uses
 * @param showsSuccess whether to print a result other than a failure
 * @throws {CliError} if the leader no longer knows the operation
 */
export async function followBackup(
  cli: CliContext,
  session: Session,
  name: string,
  started: BackupOperation,
  { subject = name, showsSuccess = started.kind !== 'scan' } = {},
): Promise<BackupOperation> {
  const live = canRedraw(cli) ? createLiveText(cli.stderr) : undefined
  let operation = started
  let printedMs = cli.wallMs()
  const isEnough = (): boolean => {
    if (operation.state !== 'running') return true
    const line = `${plain(subject)}: ${progressText(operation)}\n`
    if (live) live.draw(line)
    else if (cli.wallMs() - printedMs >= LINE_EVERY_MS) {
      cli.stderr.write(line)
      printedMs = cli.wallMs()
    }
    return false
  }
  const write: Output['write'] = (text) => {
    live?.draw('')
    return cli.stderr.write(text)
  }
  let isKnown = true
  try {
    if (!isEnough())
      await watchUntil(Object.create(cli, { stderr: { value: { write } } }), session, 'GET /api/backups/{name}', {
        params: { name },
        signal: new AbortController().signal,
        isEnough({ operations }) {
          const found = operations.find(({ id }) => id === started.id)
          isKnown = found !== undefined
          operation = found ?? operation
          return !isKnown || isEnough()
        },
      })
  } catch (error) {
    write(`The operation may still be running.${outcomeText(subject, started)} Check it with: p2p backups\n`)
    throw error
  } finally {
    live?.draw('')
  }
  if (!isKnown) interrupted(subject, started)
  const { kind, state, data, message = '', notes } = operation
  const title = {
    set: 'set up the backups of',
    scan: 'read the backups of',
    backup: 'back up',
    verify: 'verify the backup of',
    restore: subject === name ? 'restore' : `restore ${name} into`,
  }[kind]
  const failure = data ? `${subject}: ${message}` : `Cannot ${title} ${subject}. ${message}`
  const result = state === 'failed' ? [failure] : showsSuccess ? [message] : []
  // The warnings of a scan matter, but those of a dry run would be printed twice.
  const isQuiet = kind === 'set' && !showsSuccess
  for (const line of [...result, ...(isQuiet ? [] : notes)]) cli.stderr.write(`${plain(line)}\n`)
  return operation
}

function progressText(operation: BackupOperation): string {
  const { phase, bytes, total_bytes: totalBytes = 0 } = operation
  if (bytes === 0 || phase === 'pruning') return BACKUP_PHASES[phase]
  if (!hasKnownTotal(operation)) return `${BACKUP_PHASES[phase]}, ${formatBytes(bytes)}`
  return `${BACKUP_PHASES[phase]} ${progressBar(bytes / totalBytes, BAR_WIDTH)} ${formatBytes(bytes)} of about ${formatBytes(totalBytes)}`
}

function outcomeText(name: string, { kind }: BackupOperation): string {
  return kind === 'restore' ? ` ${plain(name)} has either all of its previous data or all of the restored data.` : ''
}

function interrupted(name: string, operation: BackupOperation): never {
  throw new CliError(
    'P2P_CLI_UNREACHABLE',
    `The leader changed or restarted, which ended the operation.${outcomeText(name, operation)} Run the command again`,
  )
}

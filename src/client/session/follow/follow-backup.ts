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
const VERBS: Readonly<Record<BackupOperation['kind'], string>> = {
  set: 'set up the backups of',
  scan: 'read the backups of',
  backup: 'back up',
  verify: 'verify the backup of',
  restore: 'restore',
}

/**
 * Shows an operation's progress until it ends, and then its result.
 * @param showsSuccess whether to print a result other than a failure
 * @throws {CliError} if the leader no longer knows the operation
 */
export async function followBackup(
  cli: CliContext,
  session: Session,
  name: string,
  started: BackupOperation,
  { showsSuccess = started.kind !== 'scan' } = {},
): Promise<BackupOperation> {
  const live = canRedraw(cli) ? createLiveText(cli.stderr) : undefined
  let operation = started
  let printedMs = cli.wallMs()
  const isEnough = (): boolean => {
    if (operation.state !== 'running') return true
    const line = `${plain(name)}: ${progressText(operation)}\n`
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
    write('The operation may still be running. Check it with: p2p backups\n')
    throw error
  } finally {
    live?.draw('')
  }
  if (!isKnown)
    throw new CliError('P2P_CLI_UNREACHABLE', 'The leader no longer knows the operation. Run the command again')

  const { kind, state, message = '', notes } = operation
  const result = state === 'failed' ? [`Cannot ${VERBS[kind]} ${name}. ${message}`] : showsSuccess ? [message] : []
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

import { messageOf } from '../../base/errors.ts'
import { type Clock, idleTimer } from '../../base/time.ts'
import { asWorkload, CRASH_FILE_VARIABLE, startChild } from '../../platform/os/index.ts'
import { backupProcessEntry } from '../../platform/release-files.ts'
import type { BackupJob, DestinationResult, NodeAnswer, NodeQuestion } from './backup-job.ts'
import type { AskNode } from './open-place.ts'

/**
 * Runs a backup job in a separate process.
 * @returns the results received. There is no result for a destination that hung.
 */
export type RunBackup = (job: BackupJob, signal: AbortSignal) => Promise<DestinationResult[]>

/** Time limit for writing and test-restoring the backup at all destinations. It restarts whenever a transfer to or from a bucket or a node makes progress. */
const PROCESS_MS_MAX = 15 * 60_000

/**
 * Returns a function that runs a backup process. The function resolves only after the process has exited, so a second process never starts
 * while the first is hung.
 */
export function backupRunner(clock: Clock, asker: (signal: AbortSignal) => AskNode): RunBackup {
  return (job, signal) =>
    new Promise((resolve, reject) => {
      const { entry, nodeArgs } = backupProcessEntry()
      // Pass only a minimal environment, because ours holds unrelated secrets. Everything else that the process needs is in the job.
      const env = {
        PATH: process.env['PATH'],
        TMPDIR: process.env['TMPDIR'],
        NODE_EXTRA_CA_CERTS: process.env['NODE_EXTRA_CA_CERTS'],
        SSL_CERT_FILE: process.env['SSL_CERT_FILE'],
        SSL_CERT_DIR: process.env['SSL_CERT_DIR'],
        NODE_USE_SYSTEM_CA: '1',
        [CRASH_FILE_VARIABLE]: process.env[CRASH_FILE_VARIABLE],
      }
      const [command, ...args] = asWorkload([process.execPath, ...nodeArgs, entry])
      const child = startChild(command, args, {
        env,
        serialization: 'advanced',
        stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      })
      const results: DestinationResult[] = []
      const end = (): void => void child.kill('SIGKILL')
      const limit = idleTimer(clock, PROCESS_MS_MAX, end)
      signal.addEventListener('abort', end, { once: true })
      const answer = async ({ id, question }: NodeQuestion): Promise<void> => {
        const outcome = await asker(signal)(...question).then(
          (response) => ({ response }),
          (error: unknown) => ({ failure: messageOf(error) }),
        )
        child.send({ id, ...outcome } satisfies NodeAnswer)
      }
      child.onMessage((received) => {
        const message = received as 'progress' | NodeQuestion | DestinationResult
        if (message === 'progress') limit.restart()
        else if ('question' in message) void answer(message)
        else results.push(message)
      })
      const cleanUp = (): void => {
        limit.cancel()
        signal.removeEventListener('abort', end)
      }
      child.exited.finally(cleanUp).then(() => resolve(results), reject)
      child.send(job, reject)
    })
}

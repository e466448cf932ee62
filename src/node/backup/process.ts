import { type BackupJob, type DestinationResult, runBackupJob } from './backup-job.ts'

/*
 * Entry point of the process that writes a backup to its destinations and test-restores each copy. A hung network disk can block a process
 * indefinitely, so the coordinator does not do this itself.
 */

const PROGRESS_INTERVAL_MS = 10_000

process.once('message', (job: BackupJob) => {
  const report = (result: DestinationResult): void => void process.send?.(result)
  let reportedMs = performance.now()
  const onProgress = (): void => {
    if (performance.now() - reportedMs < PROGRESS_INTERVAL_MS) return
    reportedMs = performance.now()
    process.send?.('progress')
  }
  runBackupJob(job, report, onProgress).then(
    () => process.disconnect?.(),
    (error: unknown) => {
      throw error
    },
  )
})
// The coordinator has exited.
process.once('disconnect', () => process.exit())

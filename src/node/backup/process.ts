import { reportOwnCrashes } from '../../platform/os/index.ts'
import {
  type BackupJob,
  type DestinationResult,
  type NodeAnswer,
  type NodeQuestion,
  runBackupJob,
} from './backup-job.ts'
import type { AskNode } from './open-place.ts'

/*
 * Entry point of the process that writes a backup to its destinations and test-restores it from each. A hung network disk can block a process
 * indefinitely, so the coordinator does not do this itself.
 */

const PROGRESS_INTERVAL_MS = 10_000

reportOwnCrashes('backup process')

process.once('message', (job: BackupJob) => {
  const report = (result: DestinationResult): void => void process.send?.(result)
  let reportedMs = performance.now()
  const onProgress = (): void => {
    if (performance.now() - reportedMs < PROGRESS_INTERVAL_MS) return
    reportedMs = performance.now()
    process.send?.('progress')
  }
  const waiting = new Map<number, (answer: NodeAnswer) => void>()
  let lastId = 0
  process.on('message', (answer: NodeAnswer) => waiting.get(answer.id)?.(answer))
  const askNode: AskNode = async (...question) => {
    const id = ++lastId
    process.send?.({ id, question } satisfies NodeQuestion)
    const answer = await new Promise<NodeAnswer>((resolve) => waiting.set(id, resolve))
    waiting.delete(id)
    if ('failure' in answer) throw new Error(answer.failure)
    return answer.response
  }
  runBackupJob(job, report, { onProgress, askNode }).then(
    () => process.disconnect?.(),
    (error: unknown) => {
      throw error
    },
  )
})
// The coordinator has exited.
process.once('disconnect', () => process.exit())

import { abortAfter, type Clock, MINUTE_MS, untilAborted } from '../../base/time.ts'
import type { TaskOf, TaskResult } from '../contract/backup-task.ts'
import type { ScriptRunner } from '../../databases/engines/service-script.ts'

/** How long a task may make no progress. restic's own limits are shorter, and give better errors, but a hung disk escapes them. */
const SILENCE_MS_MAX = { query: MINUTE_MS, task: 6 * MINUTE_MS, pruning: 30 * MINUTE_MS }

/** Gives up a task of the log that makes no progress, even if it cannot be interrupted, so that the next one can begin. */
export function withLogDeadline(
  clock: Clock,
  task: TaskOf<'store_log' | 'scan_log' | 'end_log'>,
  signal: AbortSignal,
  work: (signal: AbortSignal, onProgress: () => void) => Promise<TaskResult>,
): Promise<TaskResult> {
  const limitMs = task.action === 'scan_log' && task.keep ? SILENCE_MS_MAX.pruning : SILENCE_MS_MAX.task
  const expired = new AbortController()
  const late = (): Error => {
    expired.abort(new Error(`The server or the destination did not respond for ${limitMs / MINUTE_MS} minutes`))
    return expired.signal.reason as Error
  }
  // A cancelled task is awaited, so that restic has removed its lock before the next one.
  return abortAfter(clock, limitMs, { signal, late }, (limited, onProgress) =>
    untilAborted(work(limited, onProgress), expired.signal),
  )
}

/** Limits the scripts that only query the server. The one that reads the log has its names as input. */
export function withQueryDeadline(clock: Clock, run: ScriptRunner): ScriptRunner {
  return (script) => {
    if (script.input) return run(script)
    const late = (): Error => new Error(`${script.title} did not finish within a minute`)
    return abortAfter(clock, SILENCE_MS_MAX.query, { signal: script.signal, late }, (signal) =>
      run({ ...script, signal }),
    )
  }
}

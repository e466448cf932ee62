import type { ProblemCause } from './problem.ts'

/** Whether a problem is a matter of security that leaves the cluster healthy, such as a published flaw. */
export function isAdvisory({ cause }: { cause: ProblemCause }): boolean {
  return cause === 'image-advisory' || cause === 'nodejs-advisory' || cause === 'inherited-access'
}

/** The causes that say which protection data lacks, although nothing has failed. */
export const DATA_REMINDERS: readonly string[] = ['no-service-backup', 'backup-beside-data', 'copies-possible']

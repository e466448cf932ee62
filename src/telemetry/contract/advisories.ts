import type { ProblemCause } from './problem.ts'

/** Whether a problem is a matter of security that leaves the cluster healthy, such as a published flaw. */
export function isAdvisory({ cause }: { cause: ProblemCause }): boolean {
  return ['image-advisory', 'nodejs-advisory', 'inherited-access', 'open-port'].includes(cause)
}

/** The causes that say which protection data lacks, although nothing has failed. */
export const DATA_REMINDERS: readonly string[] = ['no-service-backup', 'backup-beside-data', 'copies-possible']

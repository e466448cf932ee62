import type { ProblemCause } from './problem.ts'

/** Whether a problem says that software has a published security flaw. */
export function isAdvisory({ cause }: { cause: ProblemCause }): boolean {
  return cause === 'image-advisory' || cause === 'nodejs-advisory'
}

import type { ExitCause } from './restart-policy.ts'

export interface RunExit {
  cause: ExitCause
  /** Human-readable reason, with file and line if known. */
  reason: string
  isOutOfMemory?: boolean
  /** Exit code of a program, unless it was killed by a signal. */
  exitCode?: number
}

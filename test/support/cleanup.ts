import type { Cleanup } from '../e2e/support/node-process.ts'

/** Runs `work`, then its registered cleanup steps in reverse order. */
export async function withCleanup<T>(work: (cleanup: Cleanup) => Promise<T>): Promise<T> {
  const steps: (() => unknown)[] = []
  try {
    return await work({ after: (step) => void steps.push(step) })
  } finally {
    for (const step of steps.reverse()) await step()
  }
}

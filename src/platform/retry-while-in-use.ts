import { setTimeout as delay } from 'node:timers/promises'
import { systemCode } from '../base/system-errors.ts'

const IN_USE = new Set(['EPERM', 'EACCES', 'EBUSY'])
/** About five seconds in total. */
const DELAYS_MS = [10, 40, 150, 300, 500, 1_000, 1_000, 1_000, 1_000]

/**
 * Runs a rename or a removal. Windows refuses these while a file is open, and virus scanners and indexers briefly open every new file, so
 * there the operation is retried.
 * @throws the error of the last attempt
 */
export async function retryWhileInUse(
  operation: () => Promise<void>,
  platform = process.platform,
  wait: (ms: number) => Promise<unknown> = delay,
): Promise<void> {
  for (const delayMs of platform === 'win32' ? DELAYS_MS : []) {
    try {
      return await operation()
    } catch (error) {
      if (!IN_USE.has(systemCode(error) ?? '')) throw error
    }
    await wait(delayMs)
  }
  return operation()
}

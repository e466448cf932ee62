import { PkiError } from '../base/errors.ts'
import { Semaphore } from '../base/async/semaphore.ts'

/**
 * Limits the number of running and queued requests. Excess requests are rejected with P2P_PKI_BUSY.
 * @param what used in the error message, for example `certificate requests`
 */
export function createGate(what: string, runningMax: number, waitingMax: number): Semaphore {
  const message = `The coordinator is handling too many ${what}. Try again in a moment`
  return new Semaphore(runningMax, { waitingMax, full: () => new PkiError('P2P_PKI_BUSY', message) })
}

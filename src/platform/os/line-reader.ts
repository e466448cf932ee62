import { createInterface, type Interface, type ReadLineOptions } from 'node:readline'

/**
 * Reads a stream line by line. readline re-emits the stream's errors, even after a loop over its lines has ended, and
 * an error without a listener would crash this process. A loop that is still running gets the error as usual.
 */
export function createLineReader(options: ReadLineOptions): Interface {
  return createInterface(options).on('error', () => {})
}

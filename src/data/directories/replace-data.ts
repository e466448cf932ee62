import { messageOf, UnknownOutcome } from '../../base/errors.ts'
import type { DataImport } from './data-imports.ts'

export interface DataReplacement {
  /** Fills the import with the new data. */
  unpack(): Promise<void>
  /** Whether the services must be stopped for `unpack` too. */
  needsStop: boolean
  /** Stops the services that use the directory. See `ServiceHost.whileStopped`. */
  whileStopped(work: () => Promise<void>, undo: () => Promise<void>): Promise<string | undefined>
  signal: AbortSignal
}

/**
 * Replaces a directory's data with an imported archive or dump. If a running service does not start with it, the previous data is put back.
 * @returns where the previous data is kept, and why the service is not running
 * @throws {UnknownOutcome}, or any other error if nothing has changed
 */
export async function replaceData(
  incoming: DataImport,
  replacement: DataReplacement,
): Promise<{ previous: string | undefined; failure: string | undefined }> {
  const { needsStop, signal } = replacement
  let previous: string | undefined
  let mayHaveChanged = false
  const commit = async (): Promise<void> => {
    if (needsStop) await replacement.unpack()
    signal.throwIfAborted()
    mayHaveChanged = true
    previous = await incoming.commit()
  }
  const undo = async (): Promise<void> => {
    await incoming.undo()
    mayHaveChanged = false
  }

  if (!needsStop) await replacement.unpack()
  signal.throwIfAborted()

  const failure = await replacement.whileStopped(commit, undo).catch((error: unknown) => {
    throw mayHaveChanged ? new UnknownOutcome(messageOf(error), { cause: error }) : error
  })
  return { previous, failure }
}

import { bundleError } from '../../bundles/archive/bundle-error.ts'

/** Creates the error for a folder that cannot be packed. The message is `entry` followed by `sentence`. */
export function invalidFolder(reason: string, entry: string | undefined, sentence: string, cause?: unknown): Error {
  const options = cause === undefined ? undefined : { cause }
  return bundleError('P2P_BUNDLE_FOLDER_INVALID', reason, entry, sentence, options)
}

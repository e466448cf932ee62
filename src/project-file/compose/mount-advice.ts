import { DeployError } from '../../base/errors.ts'
import { CHECKOUT_GAPS } from '../../builds/packing/incomplete-checkout.ts'

export const CREDENTIAL_FIX = 'To store it encrypted, use "secrets" in the Compose file instead of a mount'

const NARROW = 'or mount only the files that the container needs'
const TOO_LARGE = `makes the mounted files too large to deploy. Copy them into the image, ${NARROW}`

/** Problems with mounted files by their reason, whose usual advice refers to manifest.json. */
const ADVICE: Readonly<Record<string, string>> = {
  ...CHECKOUT_GAPS,
  'symbolic-link': `is a symbolic link to a folder, or to a file outside the project. Replace it with a copy, ${NARROW}`,
  'special-file': `is not a regular file. Remove it, ${NARROW}`,
  'missing-mount': 'is missing, or holds only credentials, which are left out of folders. Mount each file separately',
  'file-too-large': TOO_LARGE,
  'too-many-files': TOO_LARGE,
}

/** Rewords an error about a mounted file for a user who has a Compose file and no manifest.json. Other errors are returned unchanged. */
export function asMountError(service: string, error: unknown): unknown {
  if (!(error instanceof DeployError)) return error
  const { reason, entry } = error.details
  const advice = ADVICE[String(reason)]
  if (advice === undefined || typeof entry !== 'string') return error
  return new DeployError(error.code, `services.${service}.volumes: ${entry} ${advice}`, error.details, { cause: error })
}

import { DeployError, messageOf, P2PError } from '../../base/errors.ts'

/** Marks an error in fetching or loading an image that only a user can fix, so that a rollout fails instead of waiting for a retry. */
export function imageFailure(cause: unknown, message = messageOf(cause)): DeployError {
  return new DeployError('P2P_ARTIFACT_UNAVAILABLE', message, { reason: 'image' }, { cause })
}

export function isImageFailure(error: unknown): boolean {
  return error instanceof P2PError && error.details['reason'] === 'image'
}

import { DeployError } from '../../base/errors.ts'
import { isDiskFull } from '../../base/system/system-errors.ts'

/** Converts a "disk full" error into a DeployError that includes the fix. Returns any other error unchanged. */
export function asDiskFull(error: unknown, path: string): unknown {
  if (!isDiskFull(error)) return error
  return new DeployError(
    'P2P_ARTIFACT_NO_ROOM',
    `The disk containing ${path} is full, and the partially written data was removed. Free up space on that disk; no other action is needed`,
    { reason: 'disk-full' },
    { cause: error },
  )
}

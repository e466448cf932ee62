import { DeployError } from '../../base/errors.ts'
import { usesSdk } from '../../builds/detect/detect-service.ts'
import { hasBuildScript } from '../../builds/tool/buildable.ts'
import type { PackedBundle } from '../../bundles/index.ts'

/** The errors about a program that a build on this machine can end. */
const UNBUILT_PROGRAM = /^(not-built|no-service|no-main|missing-file|service-manifest)$/

/**
 * Packs a folder as a deploy does, but writes nothing.
 * @returns undefined if only a deploy can tell, because the folder needs an image or has not been built yet
 * @throws the errors of `pack`
 */
export async function packDry(
  folder: string,
  pack: (output: string, options: { isDryRun: true }) => Promise<PackedBundle | undefined>,
): Promise<PackedBundle | undefined> {
  try {
    return await pack('', { isDryRun: true })
  } catch (error) {
    const reason = error instanceof DeployError ? String(error.details['reason']) : ''
    const isUnbuilt = usesSdk(folder)
      ? reason === 'missing-file' && hasBuildScript(folder)
      : UNBUILT_PROGRAM.test(reason)
    if (isUnbuilt || reason === 'no-site' || reason === 'container') return undefined
    throw error
  }
}

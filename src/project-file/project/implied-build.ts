import { join } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { usesSdk } from '../../builds/detect/detect-service.ts'
import { has } from '../../builds/detect/project.ts'
import { lacksImportedFile } from '../../builds/packing/check-reach.ts'
import { dependenciesOf, readPackageJson } from '../../builds/packing/installed-packages.ts'
import { packBundle, type PackOptions } from '../../builds/packing/pack-bundle.ts'
import { missingNodePackages } from '../../builds/packing/requirements.ts'
import { hasBuildScript } from '../../builds/tool/buildable.ts'
import { MAIN_FILES } from '../../runtime/index.ts'

const UNBUILT = /^(not-built|no-site|no-service|no-main|missing-file)$/

/**
 * Whether a commit lacks what `p2p deploy` takes from the user's computer: the installed packages, or the output of the build script. A push
 * then builds the service, although its file does not ask for that.
 */
export async function lacksLocalBuild(folder: string, options: PackOptions): Promise<boolean> {
  const canBuild = hasBuildScript(folder)
  const hasPackages = dependenciesOf(readPackageJson(folder)).length > 0 || readPackageJson(folder).devDependencies
  if (!canBuild && !hasPackages) return false

  try {
    const { manifest, contents: files = [] } = await packBundle(folder, '', { ...options, isDryRun: true })
    if (!usesSdk(folder)) return (await missingNodePackages({ folder, manifest: manifest.manifest, files })).length > 0

    const main = MAIN_FILES.find((name) => has(folder, name))
    return canBuild && main !== undefined && lacksImportedFile(join(folder, main))
  } catch (error) {
    // Packing reports any other error again.
    const reason = error instanceof DeployError ? String(error.details['reason']) : ''
    return reason === 'not-installed' || (canBuild && UNBUILT.test(reason))
  }
}

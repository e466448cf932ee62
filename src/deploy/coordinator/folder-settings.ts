import { ownValue } from '../../base/json/own-value.ts'
import { servedFolders } from '../../base/services/served-paths.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { DescribedDeployment } from './check-variables.ts'

function isBuiltProgram(deployment: Deployment | undefined): boolean {
  return deployment?.requires?.includes('builds') === true
}

/** A program that we build can write to its folder, unless it has been deployed since before that was the default. */
export function withFolderDefault(deployment: Deployment, base: Deployment | undefined): Deployment {
  const staysReadOnly = isBuiltProgram(base) && !base?.isWritableByDefault
  if (staysReadOnly || !isBuiltProgram(deployment)) return deployment
  return { ...deployment, isWritableByDefault: true }
}

/** Returns the reasons why the keys `readOnly` and `serve` cannot take effect. */
export function folderRefusals({ deployment, manifest }: DescribedDeployment): string[] {
  const refusals: string[] = []
  if (manifest.readOnly === false && !isBuiltProgram(deployment))
    refusals.push('"readOnly: false" needs a program that a node builds: add "build: true", or use "scratch"')

  const mounted = Object.values(manifest.container?.volumes ?? {})
  for (const { prefix, volume } of servedFolders(manifest.serve)) {
    if (ownValue(deployment.volumes ?? {}, volume) || mounted.includes(volume)) continue
    refusals.push(`"serve" takes ${prefix} from the volume ${volume}, which the service lacks: add it to "volumes"`)
  }
  return refusals
}

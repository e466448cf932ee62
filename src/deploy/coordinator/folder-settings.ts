import { ownValue } from '../../base/json/own-value.ts'
import { servedFolders } from '../../base/services/served-paths.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { DescribedDeployment } from './check-variables.ts'

export function isBuiltProgram(deployment: Deployment | undefined): boolean {
  return deployment?.requires?.includes('builds') === true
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

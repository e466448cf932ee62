import { type Manifest, PRODUCTION_DEFAULTS } from '../../service/index.ts'
import type { Deployment } from '../contract/deployment.ts'
import { isBuiltProgram } from './folder-settings.ts'

/**
 * Gives a service that we build the defaults of 3.17, such as a writable folder and threads. One that has been built
 * since before then never gets them, because its code may rely on what they change.
 */
export function withProductionDefaults(
  deployment: Deployment,
  base: Deployment | undefined,
  { container }: Manifest = {},
): Deployment {
  const isNewProgram = isBuiltProgram(deployment) && !isBuiltProgram(base)
  const isNewContainer = !base && container?.env?.[PRODUCTION_DEFAULTS] !== undefined
  const hasDefaults = base?.hasProductionDefaults ?? (isNewProgram || isNewContainer)
  return hasDefaults ? { ...deployment, hasProductionDefaults: true } : deployment
}

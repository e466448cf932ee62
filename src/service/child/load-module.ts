import { basename } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type ServiceSource, sourceOfModule, sourceOfSite } from '../definition/loaded-service.ts'
import type { LoadRequest } from './child-message.ts'

/** Packages pass `process.execArgv` on. A worker refuses these options, and a fork would ask for the same debugger port. */
const OF_THIS_PROCESS = /^--(max-old-space-size|inspect)/

/** Loads a TypeScript service or a static site into this process, whose environment it changes. `installServiceLoader` has run by then. */
export async function loadModule({ main, manifest, folder, env }: LoadRequest): Promise<ServiceSource> {
  Object.assign(process.env, env)
  process.execArgv = process.execArgv.filter((option) => !OF_THIS_PROCESS.test(option))
  if (main === undefined) return sourceOfSite(manifest, basename(folder))

  const module = (await import(pathToFileURL(main).href)) as Record<string, unknown>
  return sourceOfModule(module, manifest, basename(folder))
}

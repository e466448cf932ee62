import { readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type ServiceSource, sourceOfModule, sourceOfSite } from '../definition/loaded-service.ts'
import { ModuleLoader } from '../definition/module-loader.ts'
import { showSourceLines } from '../definition/transpile.ts'
import { hideDeniedPaths } from './hide-denied-paths.ts'
import type { LoadRequest } from './child-message.ts'

/** Loads a TypeScript service or a static site into this process, whose environment it changes. */
export async function loadModule(request: LoadRequest): Promise<ServiceSource> {
  const { main, manifest, folder, translated, sdkUrl } = request
  Object.assign(process.env, request.env)
  hideDeniedPaths()
  // Source maps are also needed for a bundled main.js, which contains its own source map.
  showSourceLines()
  if (main === undefined) return sourceOfSite(manifest, basename(folder))

  const loader = new ModuleLoader({
    sdkUrl,
    translate(url) {
      const path = translated[fileURLToPath(url)]
      return path === undefined ? undefined : readFileSync(path, 'utf8')
    },
  })
  return sourceOfModule(await loader.load(main, folder), manifest, basename(folder))
}

import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { ModuleLoader } from '../definition/module-loader.ts'
import { showSourceLines } from '../definition/transpile.ts'
import type { LoaderIndex } from './child-message.ts'
import { hideDeniedPaths } from './hide-denied-paths.ts'

/**
 * Lets this thread import a service's modules. Node.js runs it before the entry point of the service's process, and of its workers and forks.
 * @param url of the module that `--import` names, whose query has the path of the {@link LoaderIndex} and the URL of the SDK
 */
export function installServiceLoader(url: string): void {
  const query = new URL(url).searchParams
  const { folder, translated, shared } = JSON.parse(readFileSync(query.get('index') as string, 'utf8')) as LoaderIndex
  hideDeniedPaths()
  // Source maps are also needed for a bundled main.js, which contains its own source map.
  showSourceLines()

  const loader = new ModuleLoader({
    sdkUrl: query.get('sdk') as string,
    translate(source) {
      const path = translated[fileURLToPath(source)]
      return path === undefined ? undefined : readFileSync(path, 'utf8')
    },
  })
  loader.add(folder, shared)
}

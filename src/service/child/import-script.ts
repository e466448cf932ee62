/* Imports a script as if it were a file of the service, although it is on no disk of the node. */
import { existsSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { basename, join, posix } from 'node:path'
import { pathToFileURL } from 'node:url'
import { isWithin } from '../../base/system/is-within.ts'
import { messageWithLocation } from '../definition/module-loader.ts'
import { importedFile, isRelative } from '../definition/source-imports.ts'
import { showSourceLines, transpile } from '../definition/transpile.ts'
import { aliasedPaths } from '../definition/typescript-config.ts'
import type { LoadRequest } from './child-message.ts'

/** See `SCRIPT` in runtime/contract/script.ts. */
export interface ScriptFile {
  path: string
  folder: string
  source: string
}

/** Distinguishes the script from a deployed file of the same name. */
const QUERY = '?script'

/** @throws any error of the script */
export async function importScript(script: ScriptFile, { folder, sdkUrl }: LoadRequest): Promise<void> {
  const placeOf = (path: string): string => join(folder, posix.relative(`/${script.folder}`, posix.join('/', path)))
  // Packages are looked up from the service's folder, wherever the script is.
  const isInside = isWithin(placeOf(script.path), folder)
  const path = isInside ? placeOf(script.path) : join(folder, basename(script.path))
  const url = pathToFileURL(path).href + QUERY

  const code = await transpile(path, script.source).catch((error: unknown) => {
    throw new SyntaxError(messageWithLocation(error, folder))
  })
  // The script is the entry point, as under `node`. This adds no line, so its source map still holds.
  const source = code.replace(/^(#!.*\n)?/, '$&import.meta.main = true;')
  const ownModules: Record<string, string | undefined> = {
    'p2p-core/service': sdkUrl,
    'p2p-core/script': new URL(sdkUrl.endsWith('.ts') ? '../script.ts' : 'script.js', sdkUrl).href,
  }
  const deployedName = (specifier: string): string => {
    const places = isRelative(specifier)
      ? [placeOf(posix.join(posix.dirname(script.path), specifier))]
      : aliasedPaths(specifier, path).aliased
    const file = places.map((place) => importedFile(place, path)).find((each) => each !== undefined)
    if (file !== undefined) return pathToFileURL(file).href
    if (!isRelative(specifier)) return specifier

    throw new Error(
      `${script.path} imports ${specifier}, which is not deployed with the service. Only the script is sent, so move that code into it`,
    )
  }

  // The service's hooks read the importing file.
  const neighbours = ['package.json', 'main.ts', 'main.js'].map((name) => join(folder, name))
  const standIn = pathToFileURL(neighbours.find((each) => existsSync(each)) ?? path).href

  // The service's own files need the same hooks as in a test.
  await import('../decorators.ts')
  registerHooks({
    resolve(specifier, context, next) {
      const own = specifier === url ? url : ownModules[specifier]
      if (own !== undefined) return { url: own, shortCircuit: true }
      if (context.parentURL !== url) return next(specifier, context)
      return next(deployedName(specifier), { ...context, parentURL: standIn })
    },
    load: (each, context, next) =>
      each === url ? { format: 'module', source, shortCircuit: true } : next(each, context),
  })

  showSourceLines()
  process.argv[1] = path
  await import(url)
}

/* Reads what a frontend's settings declare about its API. */
import { readdirSync } from 'node:fs'
import { envValuesIn } from '../../../base/text/env-file.ts'
import { isPublicName } from '../../../base/text/variables.ts'
import { appCode, codeSigns } from '../../../builds/detect/app-code.ts'
import { has, text } from '../../../builds/detect/project.ts'
import { runtimesOf } from '../../../builds/detect/runtime-pins.ts'
import { readPackageJson } from '../../../builds/packing/installed-packages.ts'
import { findSource } from '../../../builds/tool/source-files.ts'

export interface AddressVariable {
  name: string
  /** Its value in development, which is a local address or a path. */
  example: string
}

export const LOCAL_ORIGIN = /\b(?:https?|wss?):\/\/(?:localhost|127\.0\.0\.1|0\.0\.0\.0)\b/
const BUNDLER = /^(vite|react-scripts|@angular\/core|@vue\/cli-service|parcel|webpack|@rsbuild\/core)$/
const RENDERER = /^(next|nuxt|astro|@sveltejs\/kit|@(remix-run|react-router)\/node|@tanstack\/\w+-start)$/
const API_NAME = /(^|_)(API|BACK_?END|SERVER|GRAPHQL|TRPC|WS|(WEB)?SOCKET)(_|$)/

/** Tells a frontend that builds files for browsers from one with its own server. Returns undefined for other apps. */
export function frontendKind(folder: string): 'static' | 'rendered' | undefined {
  if (runtimesOf(folder).join() !== 'node') return undefined

  const { dependencies, devDependencies, scripts = {} } = readPackageJson(folder)
  const packages = Object.keys({ ...dependencies, ...devDependencies })
  if (packages.some((name) => RENDERER.test(name))) return 'rendered'

  const start = scripts['start'] ?? ''
  const startsServer =
    /\b(node|nodemon|tsx|ts-node|bun) (?!scripts\/)/.test(start) || (start === '' && has(folder, 'server.js'))
  const hasPage = ['.', 'public', 'src'].some((place) => has(folder, `${place}/index.html`))
  const isBundled = packages.some((name) => BUNDLER.test(name)) || 'build' in scripts
  return hasPage && isBundled && !startsServer ? 'static' : undefined
}

/** Returns the subfolder whose build a server sends to browsers. @param excluded the subfolders that hold other apps */
export async function servedFolder(server: string, excluded: readonly string[]): Promise<string | undefined> {
  const { paths } = await findSource(server, server)
  const own = paths.filter((path) => !excluded.some((other) => path.startsWith(`${other}/`)))
  return codeSigns(appCode(server, own)).servedFolder?.value
}

/** Lists the variables that the folders' `.env` files point at the developer's machine, or at a path. */
export function localAddresses(folders: readonly string[]): AddressVariable[] {
  const entries = folders.flatMap((folder) => {
    const files = readdirSync(folder).filter((name) => /(^|\.)env(\.|$)/.test(name) && !/test|\.[cm]?[jt]s$/.test(name))
    return files.sort().flatMap((file) => Object.entries(envValuesIn(text(folder, file))))
  })

  const addresses = new Map<string, AddressVariable>()
  for (const [name, example] of entries) {
    const isLocal = LOCAL_ORIGIN.test(example) || (example.startsWith('/') && isPublicName(name))
    if (isLocal && !addresses.has(name)) addresses.set(name, { name, example })
  }
  return [...addresses.values()]
}

/** @param root the project's folder, whose files of variables may be shared */
export function apiVariables(folder: string, root: string): AddressVariable[] {
  const isRendered = frontendKind(folder) === 'rendered'
  return localAddresses([folder, root]).filter(({ name }) => API_NAME.test(name) && (isRendered || isPublicName(name)))
}

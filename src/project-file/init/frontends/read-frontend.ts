/* Searches a frontend's source for the ways in which it reaches an API. */
import { readdirSync } from 'node:fs'
import { parseEnv } from 'node:util'
import { isPublicName } from '../../../base/text/variables.ts'
import { appCode, type CodeFile } from '../../../builds/detect/app-code.ts'
import { has, matches, names, text } from '../../../builds/detect/project.ts'
import { runtimesOf } from '../../../builds/detect/runtime-pins.ts'
import { readPackageJson } from '../../../builds/packing/installed-packages.ts'
import { findSource } from '../../../builds/tool/source-files.ts'
import { type ProxyRule, proxyRules } from './dev-proxies.ts'

export interface AddressVariable {
  name: string
  /** Its value in development, which is a local address or a path. Empty if none was found. */
  example: string
}

/** All paths here are first segments, such as `/api`. */
export interface FrontendFacts {
  rules: ProxyRule[]
  /** The variables that hold the address of an API. */
  variables: AddressVariable[]
  /** Variables of that kind whose only known value is on another site. */
  foreignVariables: string[]
  /** The variables that hold its own origin. */
  ownAddressVariables: string[]
  /** The paths that it requests, from its own origin or below a variable. */
  calls: string[]
  /** The paths of its own pages and files. */
  ownPaths: string[]
  /** An address of the developer's machine that production would use too. */
  fixedAddress: { file: string; origin: string } | undefined
  usesSocketIo: boolean
}

export const LOCAL_ORIGIN = /\b(?:(?:https?|wss?):\/\/)?(?:localhost|127\.0\.0\.1|0\.0\.0\.0)(?::\d+)?/
const BUNDLER = /^(vite|react-scripts|@angular\/core|@vue\/cli-service|parcel|webpack|@rsbuild\/core)$/
const RENDERER = /^(next|nuxt|astro|@sveltejs\/kit|@(remix-run|react-router)\/node|@tanstack\/\w+-start)$/
const SETTINGS = /(^|\/)([\w.-]+\.(config|conf)\.|setupProxy\.|webpack\.|mocks?\/)|serviceWorker/i

const PUBLIC_PREFIX = /^(VITE|REACT|VUE|NG|GATSBY|NEXT|NUXT|EXPO)?_?(PUBLIC_)?(REACT_)?(APP_)?/
/** Without its prefix, the name of an API's address has only these words. Any other may name a third party. */
const API_NAME =
  /^(BASE_?|REST_)?(API|BACK_?END|SERVER|GRAPHQL|TRPC|WS|(WEB)?SOCKET(_?IO)?)(_?(API|SERVER|BASE|ROOT|UR[LI]|HOST|ORIGIN|ENDPOINT|ADDRESS|DOMAIN))*$/
const OWN_ADDRESS_NAME = /^URL$|(^|_)(WEB|SITE|CLIENT|FRONT_?END|REDIRECT|CALLBACK)(_|$)/

/** A path in the first argument of a request, alone or after a base address. */
const CALL =
  /(?:\b(?:fetch|useFetch|useSWR|axios|EventSource|WebSocket)|\.(?:get|post|put|patch|delete))(?:<[^()\n]{0,80}>)?\(\s*(?:[\w.]+ *\+ *)?["'`](?:[\w:/]{0,6}\$\{[^}]{1,80}\}){0,2}(\/[\w-]+)(?![\w.-])/g
/** These paths belong to an API wherever they appear, except in imports and in the addresses of other sites. */
const USUAL_PATH =
  /(?<!(?:from|import\(?|require\() *)(?:["'`}]\/|["'`](?=api\/)|localhost:\d+\/)(api|graphql|trpc|ws)(?=["'`/?$])/g
const BASE_PATH = /\b(?:base|api)_?(?:url|path|base)\w* *[:=][^\n]{0,160}?["'`}](\/[\w-]+)/gi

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

/** Reads a folder's code. @param excluded the subfolders that hold other apps */
export async function codeOf(folder: string, excluded: readonly string[]): Promise<CodeFile[]> {
  const { paths } = await findSource(folder, folder)
  return appCode(
    folder,
    paths.filter((path) => !excluded.some((other) => path.startsWith(`${other}/`))),
  )
}

/** @param root the project's folder, whose files of variables may be shared */
export function readFrontend(folder: string, root: string, code: readonly CodeFile[]): FrontendFacts {
  const pages = code.filter(([path]) => !SETTINGS.test(path))
  const source = pages.map(([, each]) => each).join('\n')

  return {
    rules: proxyRules(folder),
    ...addressVariables([folder, root], code.map(([, each]) => each).join('\n')),
    calls: calledPaths(source),
    ownPaths: ownPaths(folder, source),
    fixedAddress: fixedAddress(pages),
    usesSocketIo: /socket\.io-client|ngx-socket-io/.test(text(folder, 'package.json') + source),
  }
}

/** Returns the values that each variable has in the folders' `.env` files. They may be credentials. */
export function writtenValues(folders: readonly string[]): Map<string, string[]> {
  const values = new Map<string, string[]>()
  for (const folder of folders) {
    const files = readdirSync(folder).filter((name) => /(^|\.)env(\.|$)/.test(name) && !/test|\.[cm]?[jt]s$/.test(name))
    const entries = files.sort().flatMap((file) => Object.entries(parseEnv(text(folder, file))))
    for (const [name, value = ''] of entries) values.set(name, [...(values.get(name) ?? []), value])
  }
  return values
}

function addressVariables(
  folders: string[],
  source: string,
): Pick<FrontendFacts, 'variables' | 'foreignVariables' | 'ownAddressVariables'> {
  const written = writtenValues(folders)
  const words = new Set(source.match(/\b[A-Z][A-Z\d_]{2,127}\b/g))
  const read = new Set(matches(source, /\benv(?:\.|\[["'])(\w+)/g))
  // Nuxt reads its variables without the code naming them.
  const ofNuxt = [...written.keys()].filter((name) => name.startsWith('NUXT_PUBLIC_'))
  const candidates = [...words, ...ofNuxt].filter((name) => isPublicName(name) || read.has(name))

  const variables: AddressVariable[] = []
  const foreignVariables: string[] = []
  for (const name of new Set(candidates)) {
    const fallback = new RegExp(
      `${RegExp.escape(name)}\\b[^\\n,;]{0,30}?\\s*(?:\\|\\||\\?\\?)\\s*["'\`]([^"'\`]*)`,
      'g',
    )
    const values = [...(written.get(name) ?? []), ...matches(source, fallback)]
    const example = values.find((value) => LOCAL_ORIGIN.test(value) || value.startsWith('/')) ?? ''
    if (!holdsApiAddress(name, example)) continue

    const isForeign = example === '' && values.some((value) => /^\w+:\/\/(?!.*(example|your|<))/i.test(value))
    if (isForeign) foreignVariables.push(name)
    else variables.push({ name, example })
  }

  const isOwn = (name: string): boolean =>
    /^(WEB|CLIENT|FRONT_?END)_(URL|ORIGIN)$/.test(name.replace(PUBLIC_PREFIX, ''))
  return { variables, foreignVariables, ownAddressVariables: candidates.filter(isOwn) }
}

function holdsApiAddress(name: string, example: string): boolean {
  const bare = name.replace(PUBLIC_PREFIX, '')
  if (API_NAME.test(bare)) return true
  if (!isPublicName(name) || OWN_ADDRESS_NAME.test(bare)) return false

  // Next.js apps use this name for their own address, and Vite apps also for the path of their pages.
  if (/^BASE_?URL$/.test(bare)) return !name.startsWith('NEXT_') && !/^\/(?!api)/.test(example)
  return /(^|_)(API|BACKEND|SERVER)(_|$)/.test(bare) && LOCAL_ORIGIN.test(example)
}

function calledPaths(source: string): string[] {
  const usual = matches(source, USUAL_PATH).map((name) => `/${name}`)
  const bases = matches(source, BASE_PATH)

  // With a base path, the paths in the calls are below it.
  return [...new Set([...usual, ...(bases.length > 0 ? bases : matches(source, CALL))])]
}

function ownPaths(folder: string, source: string): string[] {
  const declared = matches(source, /\b(?:path *[=:] *\{?|createFileRoute\()["'`]\/?(?!api\b|socket\b)([\w-]+)/g)
  const routers =
    frontendKind(folder) === 'rendered'
      ? ['app', 'pages', 'server', 'src/app', 'src/pages', 'src/routes', 'app/routes']
      : []
  const files = ['public', 'static', ...routers].flatMap((place) => names(folder, place))
  const output = text(folder, 'package.json').includes('react-scripts') ? 'static' : 'assets'

  return [...declared, ...files, output].map((name) => `/${name.replace(/\..*/, '')}`)
}

function fixedAddress(pages: readonly CodeFile[]): FrontendFacts['fixedAddress'] {
  const hasProductionFile = pages.some(([file]) => /environment\.prod/.test(file))

  for (const [file, source] of pages) {
    if (/\.(dev|development|local)\.\w+$/.test(file) || (hasProductionFile && file.endsWith('environment.ts'))) continue

    for (const { 0: origin, index } of source.matchAll(/(?<=["'`])(https?|wss?):\/\/(localhost|127\.0\.0\.1):\d+/g)) {
      const before = source.slice(Math.max(0, index - 160), index)
      const isConditional = /\benv\b|\bdev(elopment)?\b|is(Dev|Prod)|hostname|(\|\||\?)\s*.$/i.test(before)
      if (!isConditional) return { file, origin }
    }
  }
  return undefined
}

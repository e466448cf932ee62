/* Decides which paths of a frontend's hostname go to its API. */
import { pathOf } from './dev-proxies.ts'
import type { ApiFacts } from './read-api.ts'
import type { AddressVariable, FrontendFacts } from './read-frontend.ts'

export interface RoutePlan {
  /** The paths that go to the API. */
  paths: string[]
  /** Those of them that are removed from requests. */
  stripped: string[]
  /** What comes between the hostname and the path that a variable has in development. */
  prefix: string
  /** Set if the variables lead to a hostname of the API's own. */
  isSeparate?: true
}

const API_PATH = '/api'
/** For a frontend that has routes of its own below `/api`. */
const SPARE_PATH = '/backend'

/** @param isRendered whether the frontend has a server, which may answer its relative calls itself */
export function planRoutes(frontend: FrontendFacts, api: ApiFacts, isRendered: boolean): RoutePlan {
  const { rules, variables, ownPaths } = frontend
  const named = rules.filter(
    ({ path }, index) => path !== '/' && rules.findIndex((each) => each.path === path) === index,
  )
  const proxied = named.map(({ path }) => path)
  const stripped = named.filter(({ rewrite }) => rewrite === 'strip').map(({ path }) => path)

  const needed = neededPaths(frontend, api, isRendered)
  const isTaken = needed.some((path) => ownPaths.includes(path) && !proxied.includes(path))
  const isKnown = proxied.length > 0 || api.hasApiPrefix || !variables.some(isBareOrigin)

  // Without a variable, nothing can move the requests to other paths.
  if (!variables.some(isAbsolute) || (isKnown && !isTaken)) {
    const found = [...proxied, ...needed, ...(frontend.usesSocketIo ? ['/socket.io'] : [])]
    const linked = found.length === 0 ? [] : api.linkedPaths.filter((path) => !ownPaths.includes(path))
    // A variable that bypasses the proxy has the API's own paths, which the proxy's prefix has to precede.
    const prefix = variables.some(isBareOrigin) && !needed.includes(stripped[0] ?? '') ? (stripped[0] ?? '') : ''
    return { paths: [...new Set([...found, ...linked])], stripped, prefix }
  }

  // A prefix breaks the API's redirects, and Socket.IO would take it for a namespace.
  if (api.acceptsOtherOrigin || frontend.usesSocketIo) return { paths: proxied, stripped, prefix: '', isSeparate: true }

  const prefix = [...ownPaths, ...proxied].includes(API_PATH) ? SPARE_PATH : API_PATH
  return { paths: [...proxied, prefix], stripped: [...stripped, prefix], prefix }
}

/** Lists the paths that the frontend requests apart from those that a proxy names. */
function neededPaths(
  { rules, variables, calls, fixedAddress }: FrontendFacts,
  api: ApiFacts,
  isRendered: boolean,
): string[] {
  const ofVariables = variables.flatMap(({ example }) => /^\/[^/]+/.exec(pathOf(example))?.[0] ?? [])
  const usual = api.hasApiPrefix ? [API_PATH] : []

  if (variables.some(isBareOrigin) || rules.some(({ path }) => path === '/') || fixedAddress)
    return [...ofVariables, ...usual, ...calls]
  if (variables.length > 0 || rules.length > 0 || isRendered) return ofVariables
  return calls.length > 0 ? [...usual, ...calls] : []
}

function isAbsolute({ example }: AddressVariable): boolean {
  return !example.startsWith('/')
}

/** Whether the code adds the whole path of each HTTP request to a variable. */
function isBareOrigin({ name, example }: AddressVariable): boolean {
  return pathOf(example) === '' && !/SOCKET/.test(name)
}

/** Gives a variable without an example the path `/api`, if the API has that prefix and the frontend never adds it. */
export function withGuessedPath(variable: AddressVariable, { calls }: FrontendFacts, api: ApiFacts): AddressVariable {
  const isPrefixMissing = api.hasApiPrefix && calls.length > 0 && !calls.includes(API_PATH)
  if (variable.example !== '' || !isPrefixMissing || /SOCKET|WS/.test(variable.name)) return variable

  return { ...variable, example: `http://localhost${api.apiBase}` }
}

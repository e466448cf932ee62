/* Gives each frontend and its API one origin, and tells them each other's address. See docs/reference/init.md. */
import { join, posix } from 'node:path'
import { isPublicName } from '../../../base/text/variables.ts'
import { codeSigns, type CodeFile } from '../../../builds/detect/app-code.ts'
import type { AppFacts } from '../../../builds/detect/app-facts.ts'
import { has, names, text } from '../../../builds/detect/project.ts'
import { embeddedFrontends } from '../../../builds/generators/frontends.ts'
import { readPackageJson } from '../../../builds/packing/installed-packages.ts'
import { pathFrom } from '../../../builds/workspaces/repository.ts'
import { hostPlaceholder } from '../../project/host-placeholder.ts'
import { addVariables, type Draft, isSet, type Proposal } from '../proposal.ts'
import { pathOf } from './dev-proxies.ts'
import { planRoutes, type RoutePlan, withGuessedPath } from './plan-routes.ts'
import { type ApiFacts, readApi } from './read-api.ts'
import {
  type AddressVariable,
  codeOf,
  type FrontendFacts,
  frontendKind,
  LOCAL_ORIGIN,
  readFrontend,
} from './read-frontend.ts'

interface Server {
  draft: Draft
  api: ApiFacts
  /** The frontends that call it. */
  sites: Draft[]
}

const PATHS_MAX = 16

/** Runs before the services are completed, so that its variables take precedence over the general guesses. */
export async function connectFrontends(proposal: Proposal): Promise<void> {
  const served = proposal.drafts.filter(({ hosts, keys }) => hosts && keys.path && has(proposal.folder, keys.path))
  const sites = served.filter((draft) => kindOf(proposal, draft) !== undefined)

  const servers: Server[] = []
  for (const draft of served.filter((each) => !sites.includes(each))) {
    const code = await ownCode(proposal, draft)
    if (sites.length === 0) await connectServedFrontend(proposal, draft, code)
    else servers.push({ draft, api: readApi(folderOf(proposal, draft), proposal.folder, code), sites: [] })
  }
  if (servers.length === 0) return

  for (const site of sites) await connectSite(proposal, site, servers)
  for (const server of servers) addOriginVariables(proposal, server)
}

/** One server may be the other's frontend, as with Streamlit, but only frontends in JavaScript are connected. */
export function nameSeparateServers(proposal: Proposal): void {
  const served = proposal.drafts.filter(({ hosts }) => hosts)
  if (served.length < 2 || served.some((draft) => kindOf(proposal, draft) !== undefined)) return

  const keys = served.map(({ key }) => key).join(' and ')
  proposal.warnings.add(
    `${keys} are separate services. Give each the other's address where it needs one, or route a path such as HOST/api to the API`,
  )
}

/** A static frontend may contain its API's folder or import its types, but needs neither its database nor its keys. */
export function withoutServerNeeds(app: AppFacts): AppFacts {
  const { variables } = app
  const onlyPublic = (all: Set<string>): Set<string> => new Set([...all].filter(isPublicName))

  return {
    ...app,
    drivers: new Map(),
    signs: {},
    variables: {
      ...variables,
      read: onlyPublic(variables.read),
      required: onlyPublic(variables.required),
      schemes: new Map(),
    },
  }
}

function folderOf({ folder }: Proposal, { keys }: Draft): string {
  return join(folder, keys.path ?? '.')
}

function kindOf(proposal: Proposal, draft: Draft): ReturnType<typeof frontendKind> {
  if (draft.isSite || draft.buildsSite) return 'static'

  const kind = frontendKind(folderOf(proposal, draft))
  return kind === 'static' && draft.keys.command !== undefined ? undefined : kind
}

function ownCode(proposal: Proposal, draft: Draft): Promise<CodeFile[]> {
  const others = proposal.drafts.map(({ keys }) => posix.relative(draft.keys.path ?? '.', keys.path ?? '.'))
  return codeOf(folderOf(proposal, draft), others)
}

/** A server that sends the frontend's files has one origin already, so only the addresses are missing. */
async function connectServedFrontend(proposal: Proposal, draft: Draft, code: readonly CodeFile[]): Promise<void> {
  const server = folderOf(proposal, draft)
  const [embedded] = embeddedFrontends(server)
  const path = embedded === undefined ? codeSigns(code).servedFolder?.value : pathFrom(server, embedded)
  if (path === undefined || !has(server, `${path}/package.json`) || draft.dockerfile !== undefined) return

  const folder = join(server, path)
  const frontend = readFrontend(folder, proposal.folder, await codeOf(folder, []))
  const api = readApi(server, proposal.folder, code)
  for (const variable of frontend.variables.filter((each) => isPublicName(each.name)))
    setAddress(proposal, draft, withGuessedPath(variable, frontend, api), hostPlaceholder(draft.key))

  addOriginVariables(proposal, { draft, api, sites: [draft] })
  nameFixedAddress(proposal, posix.join(draft.keys.path ?? '.', path), frontend)
}

async function connectSite(proposal: Proposal, site: Draft, servers: readonly Server[]): Promise<void> {
  const folder = folderOf(proposal, site)
  const isRendered = kindOf(proposal, site) === 'rendered'
  const code = await ownCode(proposal, site)
  const frontend = readFrontend(folder, proposal.folder, [...code, ['index.html', text(folder, 'index.html')]])
  frontend.variables = frontend.variables.filter(({ name }) => !isSet(site, name) && (isRendered || isPublicName(name)))
  site.isStaticFrontend = !isRendered

  for (const server of servers) {
    const part = partFor(frontend, server, servers)
    const plan = planRoutes(part, server.api, isRendered)
    if (plan.paths.length === 0 && !plan.isSeparate) continue

    applyPlan(proposal, site, server, plan)
    const host = hostPlaceholder(plan.isSeparate ? server.draft.key : site.key)
    for (const variable of part.variables) setAddress(proposal, site, variable, host + plan.prefix)
    nameConflicts(proposal, site, server, { ...part, plan })
  }

  if (!servers.some(({ sites }) => sites.includes(site))) nameUnconnected(proposal, site, servers)
  for (const name of frontend.ownAddressVariables)
    addVariables(site, { [name]: `https://${hostPlaceholder(site.key)}` })
  nameOtherSites(proposal, site, frontend)
  nameFixedAddress(proposal, site.keys.path ?? '.', frontend)
  keepOutputInside(site, folder)
}

/** Returns the rules, variables and calls of a frontend that lead to one of the servers. */
function partFor(frontend: FrontendFacts, server: Server, servers: readonly Server[]): FrontendFacts {
  const isMain = serverAt(frontend.rules.find(({ path }) => path === '/')?.target ?? '', servers) === server
  const variables = frontend.variables.filter(({ example }) => serverAt(example, servers) === server)
  const rules = frontend.rules.filter(({ target = '' }) => !isForeign(target) && serverAt(target, servers) === server)

  // The calls may belong to a rule or a variable that leads elsewhere.
  const leadsElsewhere = frontend.rules.length + frontend.variables.length + frontend.foreignVariables.length > 0
  const getsCalls = variables.length + rules.length > 0 || (isMain && !leadsElsewhere)

  return {
    ...frontend,
    rules,
    variables: variables.map((variable) => withGuessedPath(variable, frontend, server.api)),
    ...(!getsCalls && { calls: [], fixedAddress: undefined, usesSocketIo: false }),
  }
}

/** Finds the server that has an address in development: the only one, the one with that port, or else by its name. */
function serverAt(address: string, servers: readonly Server[]): Server | undefined {
  const [, port = ''] = /:(\d+)/.exec(address) ?? []
  const byPort = servers.filter(({ api }) => api.ports.includes(port))
  const byName = servers.filter(({ draft }) => /^(api|back-?end|server)$/i.test(draft.key))

  return [servers, byPort, byName].find(({ length }) => length === 1)?.[0]
}

/** A name without a dot is that of a container. */
function isForeign(address: string): boolean {
  return /:\/\/[\w-]+\.[\w.-]*[a-z]/.test(address) && !LOCAL_ORIGIN.test(address) && !address.includes('.internal')
}

function applyPlan({ drafts, guesses }: Proposal, site: Draft, server: Server, plan: RoutePlan): void {
  const { draft } = server
  server.sites.push(site)
  if (plan.isSeparate) {
    draft.keepsHost = true
    guesses.add(
      `${draft.key} has its own host, because its routes have no prefix that sets them apart from ${site.key}`,
    )
  }

  const taken = drafts.flatMap(({ mounts = [] }) => mounts.filter((each) => each.site === site).map(({ path }) => path))
  const paths = plan.paths.filter((path) => !taken.includes(path)).slice(0, PATHS_MAX)
  if (paths.length === 0) return

  draft.mounts = [...(draft.mounts ?? []), ...paths.map((path) => ({ site, path }))]
  guesses.add(
    `${draft.key} gets ${paths.join(', ')} on the host of ${site.key}. Add any other path of the API to its "hosts"`,
  )

  const stripped = new Set([draft.keys['strip-prefix'] ?? [], plan.stripped].flat())
  if (stripped.size > 0) draft.keys['strip-prefix'] = [...stripped]
}

/** @param place a hostname, with the prefix of the API if it has one */
function setAddress(proposal: Proposal, site: Draft, variable: AddressVariable, place: string): void {
  const { key, keys, dockerfile } = site
  const { name } = variable
  const value = productionAddress(variable, place)
  addVariables(site, { [name]: value })
  if (dockerfile === undefined || !isPublicName(name)) return

  // A Dockerfile's build gets only its arguments, which come from "build.env".
  const build = typeof keys.build === 'object' ? keys.build : {}
  keys.build = { ...build, env: { [name]: value, ...build.env } }
  if (!new RegExp(`^ARG .*\\b${RegExp.escape(name)}\\b`, 'm').test(text(folderOf(proposal, site), dockerfile)))
    proposal.warnings.add(
      `the build of ${key} does not get the address of its API. Add "ARG ${name}" to its ${dockerfile}, before the step that builds`,
    )
}

/** Keeps the form of the example, because the code may add a scheme or a slash itself. */
function productionAddress({ name, example }: AddressVariable, place: string): string {
  const path = pathOf(example) + (example.endsWith('/') ? '/' : '')
  if (example.startsWith('/')) return path
  if (example !== '' && !example.includes('://')) return place + path

  const isSocket = example === '' ? /_(WS|WEBSOCKET)(_|$)/.test(name) : example.startsWith('ws')
  return `${isSocket ? 'wss' : 'https'}://${place}${path}`
}

function addOriginVariables({ drafts }: Proposal, { draft, api, sites }: Server): void {
  const origins = sites.map(({ key }) => `https://${hostPlaceholder(key)}`)
  if (origins.length === 0) return

  // Workers load the same settings, and put the address in their mails.
  const processes = drafts.filter(({ keys }) => keys.path === draft.keys.path)
  for (const { name, isJsonList } of api.originVariables) {
    const listed = /(S|LIST)$/.test(name) ? origins : origins.slice(0, 1)
    const value = isJsonList ? JSON.stringify(origins) : listed.join(',')
    for (const each of processes) addVariables(each, { [name]: value })
  }
}

/** Vite may write into the server's folder, where the frontend's own service would not find the files. */
function keepOutputInside({ keys, dockerfile }: Draft, folder: string): void {
  const settings = text(folder, names(folder, '.').find((name) => name.startsWith('vite.config.')) ?? '')
  const endsWithVite = /\bvite build[^&|;]*$/.test(readPackageJson(folder).scripts?.['build'] ?? '')
  if (dockerfile !== undefined || !endsWithVite || !/^[^/\n]*\boutDir:.*["'`]\.\.["'`/]/m.test(settings)) return

  keys.build = { command: 'npm run build -- --outDir dist', ...(typeof keys.build === 'object' && keys.build) }
}

function nameConflicts(
  { warnings }: Proposal,
  site: Draft,
  { draft: { key }, api }: Server,
  { rules, ownPaths, plan }: FrontendFacts & { plan: RoutePlan },
): void {
  for (const { file, path } of rules.filter(({ rewrite }) => rewrite === 'other'))
    warnings.add(
      `${posix.join(site.keys.path ?? '.', file)} rewrites ${path} in a way that a host cannot. Make ${site.key} call the paths that ${key} serves, and list them in the "hosts" of ${key}`,
    )

  const shared = plan.paths.filter((path) => ownPaths.includes(path))
  if (shared.length > 0)
    warnings.add(
      `${site.key} and ${key} both use ${shared.join(', ')}. Those requests go to ${key}, so reloading such a page fails. Move the API below /api`,
    )
  if (plan.paths.length > PATHS_MAX)
    warnings.add(`${site.key} calls more than ${PATHS_MAX} paths of ${key}. Add the others to the "hosts" of ${key}`)
  if (api.mountsFrontendIn !== undefined)
    warnings.add(
      `${api.mountsFrontendIn} of ${key} fails without the files that ${site.key} now serves. Remove that mount, or pass check_dir=False`,
    )
  if (plan.isSeparate && !api.acceptsOtherOrigin)
    warnings.add(
      `${site.key} calls ${key} on another host. Allow the origin of ${site.key} in the CORS settings of ${key}`,
    )
}

function nameUnconnected(proposal: Proposal, site: Draft, servers: readonly Server[]): void {
  const keys = servers.map(({ draft }) => draft.key)
  proposal.warn(
    `${keys.join(', ')} and ${site.key} are separate services, and it is not known how ${site.key} reaches an API. If it calls one, give it that address, or add a path such as HOST/api to the API's "hosts"`,
    { until: { service: keys[0] ?? site.key, path: ['hosts'] } },
  )
}

function nameOtherSites(proposal: Proposal, { key }: Draft, { rules, foreignVariables }: FrontendFacts): void {
  for (const name of foreignVariables)
    proposal.warn(
      `the repository points ${name} at another site. To use this project's API, set it for ${key} under "env"`,
      {
        until: { service: key, path: ['env', name] },
      },
    )

  for (const { file, path } of rules.filter(({ target = '' }) => isForeign(target)))
    proposal.warnings.add(
      `${file} of ${key} forwards ${path} to another site, which a host does not do. Call that site directly, or add the path to the "hosts" of a service`,
    )
}

function nameFixedAddress({ warnings }: Proposal, path: string, { fixedAddress }: FrontendFacts): void {
  if (!fixedAddress) return

  const { file, origin } = fixedAddress
  warnings.add(
    `${posix.join(path, file)} seems to call ${origin}, which visitors cannot reach. Remove that origin wherever the code has it, so that requests go to the site's own host`,
  )
}

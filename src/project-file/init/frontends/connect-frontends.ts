/* Connects a frontend with its API, as far as its proxy settings and `.env` files say how. See docs/reference/init.md. */
import { join, posix } from 'node:path'
import { isPublicName } from '../../../base/text/variables.ts'
import type { AppFacts } from '../../../builds/detect/app-facts.ts'
import { has, names, text } from '../../../builds/detect/project.ts'
import { embeddedFrontends } from '../../../builds/generators/frontends.ts'
import { readPackageJson } from '../../../builds/packing/installed-packages.ts'
import { pathFrom } from '../../../builds/workspaces/repository.ts'
import { hostPlaceholder } from '../../project/host-placeholder.ts'
import { addVariables, type Draft, isSet, type Proposal } from '../proposal.ts'
import { pathOf, type ProxyRule, proxyRules } from './dev-proxies.ts'
import {
  type AddressVariable,
  apiVariables,
  frontendKind,
  LOCAL_ORIGIN,
  localAddresses,
  servedFolder,
} from './read-frontend.ts'

/** The variables that tell an API the address of its frontend. */
const ORIGIN_NAME =
  /CORS|(ALLOW(ED)?|TRUSTED)_ORIGIN|(^|_)(FRONT(_?END)?|CLIENT|WEB|UI)(_BASE)?_(UR[LI]S?|ORIGINS?|HOST)$/
const USUAL_PATH = '/api'
const DOCS = 'docs/reference/init.md#a-frontend-and-its-api'

/** Runs before the services are completed, so that its variables take precedence over the general guesses. */
export async function connectFrontends(proposal: Proposal): Promise<void> {
  const served = proposal.drafts.filter(({ hosts, keys }) => hosts && keys.path && has(proposal.folder, keys.path))
  const sites = served.filter((draft) => kindOf(proposal, draft) !== undefined)
  const servers = served.filter((draft) => !sites.includes(draft))
  const [server] = servers
  if (!server) return

  if (sites.length === 0) {
    for (const each of servers) await connectServedFrontend(proposal, each)
    return
  }

  const connected: Draft[] = []
  for (const site of sites) {
    site.frontend = kindOf(proposal, site)
    keepOutputInside(site, folderOf(proposal, site))

    // The settings name ports of the developer's machine, which do not say which of several servers is meant.
    if (servers.length === 1 && connectSite(proposal, site, server)) connected.push(site)
    else nameUnconnected(proposal, site, servers)
  }
  addOriginVariables(proposal, server, connected)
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

  return {
    ...app,
    drivers: new Map(),
    signs: {},
    variables: {
      ...variables,
      read: new Set([...variables.read].filter(isPublicName)),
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

/** A server that sends the frontend's files has one origin already, so only the addresses are missing. */
async function connectServedFrontend(proposal: Proposal, draft: Draft): Promise<void> {
  if (draft.dockerfile !== undefined) return

  const server = folderOf(proposal, draft)
  const others = proposal.drafts.map(({ keys }) => posix.relative(draft.keys.path ?? '.', keys.path ?? '.'))
  const [embedded] = embeddedFrontends(server)
  const path = embedded === undefined ? await servedFolder(server, others) : pathFrom(server, embedded)
  if (path === undefined || frontendKind(join(server, path)) === undefined) return

  const folder = join(server, path)
  const variables = apiVariables(folder, proposal.folder).filter(({ name }) => isPublicName(name))
  for (const variable of variables) setAddress(proposal, draft, variable, draft)
  addOriginVariables(proposal, draft, [draft])

  if (variables.length + proxyRules(folder).length === 0)
    proposal.summary.add(
      `If ${pathFrom(proposal.folder, folder)} calls its API at localhost, make it call its own host instead. See ${DOCS}`,
    )
}

/** @returns whether the frontend declares how it reaches the server */
function connectSite(proposal: Proposal, site: Draft, server: Draft): boolean {
  const folder = folderOf(proposal, site)
  const rules = usableRules(proposal, site, proxyRules(folder))
  const variables = apiVariables(folder, proposal.folder).filter(({ name }) => !isSet(site, name))

  // A proxy for every request names no path.
  const pathOfRule = ({ path }: ProxyRule): string => (path === '/' ? USUAL_PATH : path)
  const paths = rules.map(pathOfRule)
  const stripped = rules.filter(({ rewrite }) => rewrite === 'strip').map(pathOfRule)

  for (const variable of variables) {
    const path = pathOf(variable.example).split('/', 2).join('/')
    const isRelative = variable.example.startsWith('/')
    // A frontend with a server may have routes of its own at that path.
    const canShareHost = path !== '' && site.frontend === 'static' && !stripped.includes(path)

    if (canShareHost) paths.push(path)
    if (canShareHost || isRelative) setAddress(proposal, site, variable, site)
    else callOwnHost(proposal, site, server, variable)
  }

  mountPaths(proposal, site, server, paths, stripped)
  return paths.length > 0 || variables.some(({ example }) => !example.startsWith('/'))
}

/** Returns the first rule for each path that leads to this project, and warns of those that a host cannot follow. */
function usableRules({ warnings }: Proposal, { key }: Draft, all: readonly ProxyRule[]): ProxyRule[] {
  const rules = all.filter(({ path }, index) => all.findIndex((each) => each.path === path) === index)

  for (const { file, path, target = '', rewrite } of rules) {
    if (isForeign(target))
      warnings.add(
        `${file} of ${key} forwards ${path} to another site, which a host does not do. Call that site directly, or add the path to the "hosts" of a service`,
      )
    else if (rewrite === 'other')
      warnings.add(
        `${file} of ${key} rewrites ${path} in a way that a host cannot. Make ${key} call the paths that the API serves, and list them in the API's "hosts"`,
      )
  }
  return rules.filter(({ target = '' }) => !isForeign(target))
}

/** A name without a dot is that of a container. */
function isForeign(address: string): boolean {
  return /:\/\/[\w-]+\.[\w.-]*[a-z]/.test(address) && !LOCAL_ORIGIN.test(address) && !address.includes('.internal')
}

function mountPaths({ summary }: Proposal, site: Draft, server: Draft, all: string[], stripped: string[]): void {
  const paths = [...new Set(all)]
  if (paths.length === 0) return

  server.mounts = [...(server.mounts ?? []), ...paths.map((path) => ({ site, path }))]
  summary.add(
    `${server.key} gets ${paths.join(', ')} on the host of ${site.key}. Add any other path of the API, such as that of its uploads, to its "hosts"`,
  )

  const prefixes = new Set([server.keys['strip-prefix'] ?? [], stripped].flat())
  if (prefixes.size > 0) server.keys['strip-prefix'] = [...prefixes]
}

function callOwnHost(proposal: Proposal, site: Draft, server: Draft, variable: AddressVariable): void {
  server.keepsHost = true
  setAddress(proposal, site, variable, server)
  proposal.warnings.add(
    `${site.key} calls ${server.key} on another host, as in development. Check that the CORS settings of ${server.key} allow the origin of ${site.key}`,
  )
}

/** @param target the service whose host the variable names */
function setAddress(proposal: Proposal, site: Draft, { name, example }: AddressVariable, target: Draft): void {
  const { key, keys, dockerfile } = site
  const value = productionAddress(example, hostPlaceholder(target.key))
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

/** Keeps the form of the example, because the code may add a slash itself. */
function productionAddress(example: string, host: string): string {
  const path = pathOf(example) + (example.endsWith('/') ? '/' : '')
  if (example.startsWith('/')) return path

  return `${example.startsWith('ws') ? 'wss' : 'https'}://${host}${path}`
}

function addOriginVariables(proposal: Proposal, server: Draft, sites: readonly Draft[]): void {
  const origins = sites.map(({ key }) => `https://${hostPlaceholder(key)}`)
  if (origins.length === 0) return

  const addresses = localAddresses([folderOf(proposal, server), proposal.folder])
  // Workers load the same settings, and put the address in their mails.
  const processes = proposal.drafts.filter(({ keys }) => keys.path === server.keys.path)

  for (const { name, example } of addresses.filter((each) => ORIGIN_NAME.test(each.name) && !isPublicName(each.name))) {
    const listed = name.endsWith('S') || name.endsWith('LIST') ? origins : origins.slice(0, 1)
    const value = example.startsWith('[') ? JSON.stringify(origins) : listed.join(',')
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

function nameUnconnected(proposal: Proposal, site: Draft, servers: readonly Draft[]): void {
  const keys = servers.map(({ key }) => key)
  proposal.warn(
    `${keys.join(', ')} and ${site.key} are separate services, and it is not known how ${site.key} reaches an API. If it calls one, give it that address, or add a path such as HOST/api to the API's "hosts". See ${DOCS}`,
    { until: { service: keys[0] ?? site.key, path: ['hosts'] } },
  )
}

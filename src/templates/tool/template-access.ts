/* Decides how visitors reach a converted template: through the gateways, and behind a login until its owner opens it. */
import { isDeepStrictEqual } from 'node:util'
import { TEMPLATE_LOGIN } from '../contract/templates.ts'
import type { TemplateCompose, TemplateService } from './template-compose.ts'
import type { TomlSettings } from './template-settings.ts'

const LOOPBACK = '127.0.0.1'
/** The address in `ADDRESS:PUBLISHED:TARGET`. */
const PORT_ADDRESS = /^.+(?=:[^:]*:[^:]+$)/

interface Route {
  /** The Compose service. */
  key: string
  port: number
  hostname: string
  /** The hostname with its path, if any. */
  host: string
  stripPath: boolean
}

/** Moves published ports to loopback, because they would bypass the login. @returns warnings */
export function closePorts({ services }: TemplateCompose): string[] {
  const warnings: string[] = []
  for (const [key, service] of Object.entries(services)) {
    if (service['network_mode'] === 'host')
      warnings.push(`${key} uses the node's network, so no login protects its ports. Block them in your firewall`)

    const ports = service.ports?.map(onLoopback)
    if (isDeepStrictEqual(ports, service.ports)) continue

    service.ports = ports
    warnings.push(
      `The ports of ${key} are published on ${LOOPBACK} only, because no login protects them. Once the application is secured, change that address to 0.0.0.0`,
    )
  }
  return warnings
}

/** A port without an address is on loopback already. */
function onLoopback(port: unknown): unknown {
  if (typeof port === 'string') return port.replace(PORT_ADDRESS, LOOPBACK)
  if (typeof port === 'object' && port !== null && 'host_ip' in port) return { ...port, host_ip: LOOPBACK }
  return port
}

/** Writes the hosts and their login into the file. @returns warnings, with the commands for the routes that a Compose file cannot express */
export function addHosts(compose: TemplateCompose, { domains }: TomlSettings, project: string): string[] {
  const written = domains.map(routeOf)
  for (const [key, routes] of Map.groupBy(written, (route) => route.key)) exposePorts(compose, key, routes)

  const { routes, warnings } = withRoots(written)
  const taken = new Set<string>()
  const inFile: Route[] = []
  for (const route of routes) {
    if (taken.has(route.host)) warnings.push(manualStep(project, { ...route, hostname: 'HOST', host: 'HOST' }))
    else if (fitsFile(route, written, inFile)) inFile.push(route)
    else warnings.push(manualStep(project, route))
    taken.add(route.host)
  }

  for (const [key, own] of Map.groupBy(inFile, (route) => route.key)) {
    const service = serviceOf(compose, key)
    service['x-p2p-hosts'] = own.map(({ host }) => host)
    if (own.some(isRoot)) service['x-p2p-login'] = TEMPLATE_LOGIN
  }
  return warnings
}

function routeOf(domain: TomlSettings['domains'][number]): Route {
  const { serviceName: key, host: hostname, path = '', port, stripPath = false } = domain
  const host = `${hostname}/${path}`.replace(/\/+/g, '/').replace(/\/$/, '')
  if (!/^[\w./-]+$/.test(host + key)) throw new Error('template.toml: the path or service of a domain is not valid')

  return { key, port, hostname, host, stripPath: stripPath && host !== hostname }
}

function isRoot({ host, hostname }: Route): boolean {
  return host === hostname
}

function serviceOf({ services }: TemplateCompose, key: string): TemplateService {
  const service = Object.hasOwn(services, key) ? services[key] : undefined
  if (!service) throw new Error(`template.toml: a domain routes to ${key}, which docker-compose.yml lacks`)
  return service
}

function exposePorts(compose: TemplateCompose, key: string, routes: readonly Route[]): void {
  const service = serviceOf(compose, key)
  const { networks } = compose
  // Gateways cannot reach a service that is only in internal networks.
  if (networks && service.networks && Object.keys(service.networks).every((name) => networks[name]?.['internal']))
    networks['p2p-hosts'] = service.networks['p2p-hosts'] = {}

  const ports = routes.map(({ port }) => String(port))
  const [web] = ports
  // Hosts route to a service's first port, and those in `ports` precede those in `expose`.
  if (service.ports?.length) service.ports = [web, ...service.ports.filter((port) => String(port) !== web)]
  service.expose = [...new Set([...ports, ...(service.expose ?? [])])]
}

/** Only the root of a hostname can have a login, which then covers its paths. Gives each hostname a root, and lists the roots first. */
function withRoots(written: readonly Route[]): { routes: Route[]; warnings: string[] } {
  const roots = written.filter(isRoot)
  const paths: Route[] = []
  const warnings: string[] = []
  for (const route of written.filter((each) => !isRoot(each))) {
    const { key, host, hostname } = route
    const hasRoot = roots.some((root) => root.hostname === hostname)
    if (hasRoot || route.stripPath) paths.push(route)
    if (hasRoot) continue

    roots.push({ ...route, host: hostname, stripPath: false })
    warnings.push(
      `The template routes only ${host} to ${key}, but a login needs all of ${hostname}. Before you make it public, check what else ${key} serves`,
    )
  }
  return { routes: [...roots, ...paths], warnings }
}

/** @param inFile the routes that the file has so far */
function fitsFile(route: Route, written: readonly Route[], inFile: readonly Route[]): boolean {
  const firstPort = written.find(({ key }) => key === route.key)?.port
  if (route.port !== firstPort || route.stripPath) return false
  if (isRoot(route)) return true

  const roots = inFile.filter(isRoot)
  const isProtected = roots.some(({ hostname }) => hostname === route.hostname)
  // A service's login applies to each of its hosts, and a path cannot have one.
  const hasOwnLogin = roots.some(({ key }) => key === route.key)
  return isProtected && !hasOwnLogin
}

function manualStep(project: string, route: Route): string {
  const { key, port, host, hostname, stripPath } = route
  const problem = `Port ${port} of ${key} has no host yet`
  const command = `p2p hosts set ${host} --service ${project}-${key} --port tcp${port}`
  if (isRoot(route))
    return `${problem}. After the deploy, run: ${command} --login ${TEMPLATE_LOGIN}. To make it public later, repeat that with --login none`

  return `${problem}. Once ${hostname} has its login, run: ${command}${stripPath ? ' --strip-prefix' : ''}`
}

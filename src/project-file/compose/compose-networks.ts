import type { ContainerProgram, NetworkSegment } from '../../service/index.ts'
import type { ComposeProject, ComposeService } from './compose-file.ts'
import type { ProjectContext } from './compose-storage.ts'

const LOOPBACK = '127.0.0.1'
/** Docker starts a process for each published port. */
const PORTS_MAX = 512
/** Ports that are unlikely to speak plain HTTP. `--host` prefers any other. */
const NOT_HTTP = /^tcp(22|25|53|443|8443|9443)(-|$)/

/** How a service is connected. `none`, `host` and `own` are outside the project's network. */
export type NetworkAttachment =
  { mode: 'none' | 'host' | 'own' } | { mode: 'project' | 'shared'; network: NonNullable<ContainerProgram['network']> }

/** @param nameOf returns a Compose service's name in the cluster */
export function connectionOf(context: ProjectContext, key: string, nameOf: (key: string) => string): NetworkAttachment {
  const { project, refuse } = context
  const mode = project.services[key]?.network_mode || undefined
  if (mode === 'none' || mode === 'host') return { mode }
  if (mode === 'bridge' || mode === 'default') return { mode: 'own' }
  if (mode === undefined) return { mode: 'project', network: networkOf(project, key) }
  const [owner] =
    Object.entries(project.services).find(
      ([other, { container_name: name }]) =>
        other !== key && (mode === `service:${other}` || mode === `container:${name}`),
    ) ?? []
  // Compose has already rejected cycles.
  const shared =
    owner === undefined || project.services[owner]?.network_mode?.startsWith('container:')
      ? undefined
      : connectionOf(context, owner, nameOf)
  if (owner === undefined || !shared || shared.mode === 'own') {
    refuse(
      `services.${key}.network_mode`,
      'use host, none, bridge, or service:NAME for a service in a network of this file',
    )
    return { mode: 'own' }
  }
  if (shared.mode !== 'project') return shared
  // The service's commands run in containers of their own, which join these networks.
  const segments = Object.entries(shared.network.segments ?? {}).map(
    ([name, { aliases: _aliases, address: _address, ...segment }]) => [name, segment] as const,
  )
  const network = {
    name: project.name,
    sharedWith: nameOf(owner),
    ...(segments.length > 0 && { segments: Object.fromEntries(segments) }),
  }
  return { mode: 'shared', network }
}

function networkOf(project: ComposeProject, key: string): NonNullable<ContainerProgram['network']> {
  const { networks = {}, container_name: containerName, hostname } = project.services[key] ?? {}
  const all = Object.values(project.services)
  const linked = all.flatMap(({ links }) => links ?? []).map((link) => link.split(':'))
  const names = [
    key,
    containerName ?? `${project.name}-${key}-1`,
    hostname,
    ...linked.filter(([target]) => target === key).map(([, alias]) => alias),
  ].filter((name): name is string => !!name)
  const segments = Object.entries(networks).map(([name, use]): [string, NetworkSegment] => {
    const { internal, external, name: engineName = name, ipam } = project.networks?.[name] ?? {}
    const subnet = ipam?.config?.find((range) => range.subnet?.includes('.'))?.subnet
    const segment = {
      aliases: [...new Set([...names, ...(use?.aliases ?? [])])],
      ...(external ? { external: engineName } : { ...(internal && { internal }), ...(subnet && { subnet }) }),
      ...(use?.ipv4_address && { address: use.ipv4_address }),
    }
    return [name.replaceAll('.', '--'), segment]
  })
  const aliases = [...new Set([...names, ...segments.flatMap(([, segment]) => segment.aliases ?? [])])]
  const isDivided =
    new Set(all.flatMap((service) => Object.keys(service.networks))).size > 1 ||
    segments.some(([, segment]) => Object.keys(segment).length > 1)
  return { name: project.name, aliases, ...(isDivided && { segments: Object.fromEntries(segments) }) }
}

/** Names each port after its protocol and its number in the container, such as `tcp80`. */
export function portsOf(
  { refuse, note, owners }: ProjectContext,
  key: string,
  service: ComposeService,
  connection: NetworkAttachment,
) {
  const outer: Record<string, number> = {}
  const inner: Record<string, string> = {}
  const addresses: Record<string, string[]> = {}
  const add = (protocol: string, target: number, published: number, address: string): void => {
    const first = `${protocol}${target}`
    if (first in outer && published === 0) return
    const name = (outer[first] ?? published) === published ? first : `${first}-${published}`
    outer[name] = published
    inner[name] = `${target}/${protocol}`
    addresses[name] = [...new Set([...(addresses[name] ?? []), address])]
  }
  const { mode } = connection
  const segments = Object.values(('network' in connection && connection.network.segments) || { default: {} })
  const isReachable = mode !== 'none' && mode !== 'shared' && segments.some((segment) => !('internal' in segment))
  if (!isReachable && service.ports.length > 0)
    note(`${key}.ports has no effect, because its networks are internal or it has none`)
  if (mode === 'host')
    note(`${key} uses the node's network, so its ports are open at whichever addresses it listens on`)
  for (const { protocol, target, published = '', host_ip: address } of isReachable ? service.ports : []) {
    const port = mode === 'host' ? target : Number.parseInt(published) || 0
    if (published.includes('-')) note(`${key} is published on port ${port}, the first of ${published}`)
    const owner = owners.get(`port ${port}`) ?? key
    if (port !== 0) owners.set(`port ${port}`, owner)
    if (owner !== key)
      refuse(`services.${key}.ports`, `port ${port} is also published by ${owner}; choose another port`)
    add(protocol, target, port, address || LOOPBACK)
  }
  // Other containers reach every port anyway. Only a single one is of use to `--host` and `uses`.
  for (const port of isReachable ? service.expose.filter((each) => !each.includes('-')) : []) {
    const target = Number.parseInt(port)
    add(port.endsWith('/udp') ? 'udp' : 'tcp', target, mode === 'host' ? target : 0, LOOPBACK)
  }
  const names = Object.keys(outer)
  if (names.length > PORTS_MAX)
    refuse(
      `services.${key}.ports`,
      `${names.length} ports are more than the limit of ${PORTS_MAX}; use "network_mode: host"`,
    )
  const tcp = names.filter((name) => name.startsWith('tcp'))
  return {
    outer,
    inner,
    portAddresses: Object.fromEntries(Object.entries(addresses).filter(([, all]) => all.join() !== LOOPBACK)),
    web: tcp.find((name) => !NOT_HTTP.test(name)) ?? tcp[0],
  }
}

/**
 * Lists the services that may be a proxy in front of this one. A proxy such as nginx resolves its backend only once, so the backend has to keep
 * its address, and its old container has to stop first.
 */
export function possibleProxies({ services }: ComposeProject, key: string): string[] {
  const dependenciesOf = (name: string): Set<string> => {
    const found = new Set([name])
    for (const each of found) for (const other of Object.keys(services[each]?.depends_on ?? {})) found.add(other)
    return found
  }
  const own = dependenciesOf(key)
  const isProxy = ([other, { ports, expose, build, configs, volumes, environment, command }]: [
    string,
    ComposeService,
  ]) => {
    if (own.has(other) || ports.length + expose.length === 0) return false
    const hasConfiguration = build !== undefined || configs.length > 0 || volumes.some(({ type }) => type === 'bind')
    const words = [...Object.values(environment), ...(command ?? [])].flatMap((text) => text?.split(/[^\w.-]+/) ?? [])
    return hasConfiguration || dependenciesOf(other).has(key) || words.includes(key)
  }
  return Object.entries(services)
    .filter(isProxy)
    .map(([other]) => other)
}

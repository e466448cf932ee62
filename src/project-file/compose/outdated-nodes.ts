import type { ApiClusterNode } from '../../api/types.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { withReadOnlyMounts } from '../../builds/packing/pack-container.ts'
import { CONTAINER_OPTIONS } from '../../service/index.ts'
import type { ComposeService } from './compose-file.ts'
import { sourceKeyOf } from './compose-options.ts'
import type { ProjectService } from './compose-services.ts'

const PROCESSES_MAX = 65_536
const BEFORE_WRITABLE_MOUNTS = /^3\.(\d|1[0-4])\./

interface Placement {
  nodes: readonly (Pick<ApiClusterNode, 'node_id' | 'role' | 'status'> & {
    metadata: Pick<ApiClusterNode['metadata'], 'version' | 'labels'>
  })[]
  labels: Readonly<Record<string, string>>
  /** The nodes on which the project runs now. */
  current: readonly string[]
  /** Whether the coordinator predates projects. */
  hasOldCoordinator?: boolean
}

/**
 * Rewrites a project whose coordinator or node runs a release before 3.2, which rejects a manifest that asks for Docker's defaults. Options that
 * those releases never accepted are kept, so that they are refused.
 * @param written the services of the Compose file, by key
 * @returns undefined if the project can run on a later release
 */
export function forOutdatedNodes(
  services: readonly ProjectService[],
  written: Readonly<Record<string, ComposeService>>,
  { nodes, labels, current, hasOldCoordinator }: Placement,
): { services: ProjectService[]; note: string } | undefined {
  const eligible = nodes.filter(({ node_id: node, role, status, metadata }) => {
    const own: Record<string, string> = { ...metadata.labels, role, node }
    return (
      status !== 'left' && ENGINE_LABEL in own && Object.entries(labels).every(([key, value]) => own[key] === value)
    )
  })
  const homes = eligible.filter(({ node_id: node }) => current.includes(node))
  const candidates = homes.length > 0 ? homes : eligible
  const isOutdated = candidates.every(({ metadata }) => /^3\.[01]\./.test(metadata.version))
  const coordinators = nodes.filter(
    ({ role, status }) => hasOldCoordinator && role === 'coordinator' && status === 'alive',
  )
  const outdated = [...new Set([...coordinators, ...(isOutdated ? candidates : [])])]
  if (outdated.length === 0 && !hasOldCoordinator) return undefined
  const hasHostnames = !outdated.some(({ metadata }) => metadata.version.startsWith('3.0.'))
  const names = outdated.map(({ node_id: node }) => node).join(', ')
  return {
    services: services.map((service) =>
      withoutDockerDefaults(service, written[service.key] as ComposeService, hasHostnames),
    ),
    note: `The release on ${names} lacks Docker's defaults: containers get at most 512 threads, no setuid programs, no swap beyond their memory limit, a new address at each start, and no second try after a crash during a deploy. The keys labels, tty and stdin_open have no effect${hasHostnames ? '' : ', and hostname only adds a name in the network'}. To change that, run p2p upgrade and deploy again`,
  }
}

/**
 * Keeps mounted files read-only if a coordinator, or a node that may run or build the project, would reject `writableMounts`.
 * @returns undefined if nothing has to change
 */
export function forReadOnlyNodes(
  services: readonly ProjectService[],
  { nodes, current }: Pick<Placement, 'nodes' | 'current'>,
): { services: ProjectService[]; note: string } | undefined {
  const writable = services.filter(({ manifest }) => manifest.container?.writableMounts)
  if (writable.length === 0) return undefined

  const mayUseAnyEngine = current.length === 0 || writable.some(({ manifest }) => manifest.container?.build)
  const involved = nodes.filter(({ node_id: node, role, metadata }) => {
    if (role === 'coordinator' || current.includes(node)) return true
    return mayUseAnyEngine && ENGINE_LABEL in metadata.labels
  })
  const outdated = involved.filter(
    ({ status, metadata }) => status !== 'left' && BEFORE_WRITABLE_MOUNTS.test(metadata.version),
  )
  if (outdated.length === 0) return undefined

  const names = outdated.map(({ node_id: node }) => node).join(', ')
  return {
    services: services.map((service) => ({ ...service, manifest: withReadOnlyMounts(service.manifest) })),
    note: `Mounted files are read-only, because the release on ${names} cannot make them writable. To change that, run p2p upgrade`,
  }
}

function withoutDockerDefaults(
  service: ProjectService,
  written: ComposeService,
  hasHostnames: boolean,
): ProjectService {
  const manifest = structuredClone(service.manifest)
  const { container = {}, ports = {} } = manifest
  for (const key of ['compose', 'startRetries', 'memoryReservationMb', 'labels', 'tty', 'openStdin'] as const)
    delete container[key]
  if (!hasHostnames) delete container.hostname
  // A deploy token may not add a name to the network.
  if (container.network?.aliases && written.container_name === undefined)
    container.network.aliases = container.network.aliases.filter((alias) => alias !== `${service.name}-1`)
  if ((written.pids_limit ?? written.deploy?.resources?.limits?.pids ?? 0) < 0)
    manifest.limits = { ...manifest.limits, processes: PROCESSES_MAX }
  // Those releases publish all ports on one address, so a port that is only exposed has to go.
  const [address, ...others] = new Set(written.ports.map(({ host_ip: ip }) => ip))
  if (container.portAddresses && address && others.length === 0) {
    for (const name of Object.keys(ports).filter((each) => !container.portAddresses?.[each])) {
      delete ports[name]
      delete container.ports?.[name]
    }
    const port = [manifest.web?.port ?? '', ...Object.keys(ports)].find(
      (name) => name in ports && name.startsWith('tcp'),
    )
    if (port === undefined) delete manifest.web
    else manifest.web = { ...manifest.web, port }
    delete container.portAddresses
    container.publishOn = address
  }
  return { ...service, manifest }
}

/** Lists the keys of a rewritten project that a coordinator before 3.2 cannot deploy, such as `services.web.tmpfs`. */
export function keysOfLaterReleases(services: readonly ProjectService[]): string[] {
  return services.flatMap(({ key, manifest, request }) => {
    const {
      hostNamespaces = [],
      healthTiming,
      engineSocket,
      volumeOptions,
      network,
      ...rest
    } = manifest.container ?? {}
    const isShared = services.some(
      (other) =>
        other.key !== key &&
        Object.values(other.request.volumes).some((name) => Object.values(request.volumes).includes(name)),
    )
    const keys = [
      ...Object.keys(rest).flatMap((field) => (field in CONTAINER_OPTIONS.shape ? sourceKeyOf([field]) : [])),
      ...hostNamespaces.map((name) => (name === 'users' ? 'userns_mode' : name !== 'network' && name)),
      healthTiming && 'healthcheck',
      (isShared || (engineSocket ?? volumeOptions)) && 'volumes',
      network?.segments && 'networks',
      (!network || network.sharedWith) && 'network_mode',
    ]
    return keys.flatMap((each) => (each ? `services.${key}.${each}` : []))
  })
}

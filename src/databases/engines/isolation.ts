import type { ServiceSpec } from '../../runtime/index.ts'
import { type Manifest, privilegesOf } from '../../service/index.ts'

type Container = NonNullable<Manifest['container']>

/**
 * Removes a service's access to anything outside its data directories: the network, its uses and its privileges. Paths that it may write become
 * read-only, because it may need their files to start.
 */
export function isolated(spec: ServiceSpec): ServiceSpec {
  const container = spec.manifest.container && unprivileged(spec.manifest.container)
  const privileges = privilegesOf(container ?? {})
  const reduced = <T extends { read: readonly string[]; write: readonly string[] }>(permissions: T) => ({
    ...permissions,
    net: false,
    read: [...permissions.read, ...permissions.write],
    write: [],
    privileges,
  })
  const { permissions } = spec.manifest
  return {
    ...spec,
    isIsolated: true,
    permissions: reduced(spec.permissions),
    manifest: {
      ...spec.manifest,
      ...(permissions && { permissions: reduced(permissions) }),
      ...(container && { container }),
    },
  }
}

/** Returns the part of {@link isolated} that a node cannot enforce, if any. */
export function isolationGap(
  { kind, permissions: { net, write } }: Pick<ServiceSpec, 'kind' | 'permissions'>,
  node: { hasPrivateNetwork: boolean; hasSandbox: boolean },
): string | undefined {
  if (kind === 'container') return undefined
  if (write.length > 0 && !node.hasSandbox)
    return `without bubblewrap, it could change the files in ${write.join(', ')}`
  return net && !node.hasPrivateNetwork ? NO_PRIVATE_NETWORK : undefined
}

export const NO_PRIVATE_NETWORK = 'this node cannot create a private network, which needs Linux, unshare and ip'

/** The runtime and the user namespace stay, because they decide how the program runs and who owns its files. */
function unprivileged(container: Container): Container {
  const { capAdd = [], securityOptions = [], hostNamespaces = [] } = container
  const needsNoGrant = ([key, value]: [string, unknown]): boolean =>
    key === 'runtime' || (key !== 'network' && key !== 'labels' && privilegesOf({ [key]: value }).length === 0)
  return {
    ...(Object.fromEntries(Object.entries(container).filter(needsNoGrant)) as Container),
    capAdd: capAdd.filter((name) => needsNoGrant(['capAdd', [name]])),
    securityOptions: securityOptions.filter((option) => needsNoGrant(['securityOptions', [option]])),
    hostNamespaces: hostNamespaces.filter((name) => name === 'users'),
  }
}

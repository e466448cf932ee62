import type { ContainerProgram } from '../../service/index.ts'
import type { ComposeProject, ComposeService } from './compose-file.ts'

const MIB = 1_024 * 1_024
const ENGINE_SOCKET = /(^|\/)(docker|podman)[^/]*\.sock$/

/** The Compose key behind each field of the manifest whose name differs by more than its spelling. */
const SOURCE_KEYS: Readonly<Record<string, string>> = {
  args: 'command',
  command: 'entrypoint',
  cwd: 'working_dir',
  dnsOptions: 'dns_opt',
  deviceRules: 'device_cgroup_rules',
  fileMounts: 'secrets',
  files: 'secrets',
  groups: 'group_add',
  health: 'healthcheck',
  'limits.cpus': 'cpus',
  'limits.memoryMb': 'mem_limit',
  'limits.processes': 'pids_limit',
  memoryReservationMb: 'mem_reservation',
  memorySwapMb: 'memswap_limit',
  mounts: 'volumes',
  writableMounts: 'volumes',
  network: 'networks',
  'permissions.read': 'volumes',
  'permissions.write': 'volumes',
  portAddresses: 'ports',
  securityOptions: 'security_opt',
  shmMb: 'shm_size',
  stopTimeoutMs: 'stop_grace_period',
}

/** Returns the Compose key from which a field of the manifest came. */
export function sourceKeyOf(path: readonly string[]): string {
  const [first = '', second] = path[0] === 'container' && path.length > 1 ? path.slice(1) : path
  return (
    SOURCE_KEYS[`${first}.${second}`] ??
    SOURCE_KEYS[first] ??
    first.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
  )
}

export function megabytes(bytes: number | undefined): number | undefined {
  return bytes ? Math.ceil(bytes / MIB) : undefined
}

/** Separates the mounts that store nothing, tmpfs and the engine's socket, from the other `volumes`. */
export function splitMounts(project: ComposeProject, service: ComposeService) {
  const tmpfs = Object.fromEntries(
    (service.tmpfs ?? []).map((entry): [string, string] => {
      const [path = '', options = ''] = entry.split(':')
      return [path, options]
    }),
  )
  const engineSocket: string[] = []
  const volumes: ComposeService['volumes'] = []
  for (const mount of service.volumes) {
    const { type, source = '', target, tmpfs: { size, mode } = {} } = mount
    const driver = type === 'volume' ? project.volumes?.[source]?.driver_opts : undefined
    if (type === 'tmpfs' || driver?.type === 'tmpfs') {
      const options = [driver?.o, size && `size=${size}`, mode && `mode=${mode.toString(8)}`, mount.read_only && 'ro']
      tmpfs[target] = options.filter(Boolean).join()
    } else if (type === 'bind' && ENGINE_SOCKET.test(source)) engineSocket.push(target)
    else volumes.push(driver ? { ...mount, type: 'bind', source: driver.device } : mount)
  }
  return { tmpfs, engineSocket, volumes }
}

/** Translates the keys that go to the engine almost unchanged. */
export function engineOptionsOf(service: ComposeService, usesHostNetwork: boolean): ContainerProgram {
  const capabilities = (names: ComposeService['cap_add']) =>
    names?.map((name) => name.toUpperCase().replace(/^CAP_/, ''))
  const { pid, ipc, uts, cgroup, userns_mode: users, memswap_limit: swap } = service
  const namespaces = { network: usesHostNetwork && 'host', pid, ipc, uts, cgroup, users }
  const { paths = [], cdi = [] } = Object.groupBy(service.devices, ({ source }) =>
    source.includes('=') ? 'cdi' : 'paths',
  )
  const gpus = [...(service.gpus ?? []), ...(service.deploy?.resources?.reservations?.devices ?? [])]
  return {
    cwd: service.working_dir || undefined,
    hostname: service.hostname || undefined,
    domainname: service.domainname || undefined,
    init: service.init,
    tty: service.tty,
    openStdin: service.stdin_open,
    labels: service.labels,
    groups: service.group_add,
    readOnly: service.read_only,
    shmMb: megabytes(service.shm_size),
    memoryReservationMb: megabytes(service.mem_reservation ?? service.deploy?.resources?.reservations?.memory),
    memorySwapMb: swap === -1 ? swap : megabytes(swap),
    cpuShares: service.cpu_shares || undefined,
    cpuset: service.cpuset || undefined,
    ulimits: service.ulimits,
    sysctls: service.sysctls,
    extraHosts: service.extra_hosts,
    dns: service.dns?.filter(Boolean),
    dnsSearch: service.dns_search?.filter(Boolean),
    dnsOptions: service.dns_opt ?? undefined,
    capAdd: capabilities(service.cap_add),
    capDrop: capabilities(service.cap_drop),
    securityOptions: service.security_opt?.filter((option) => !/^no-new-privileges[:=]false$/.test(option)),
    privileged: service.privileged,
    devices: paths.map((device) => ({ ...device, source: device.source.replace(/\/$/, '') })),
    deviceRules: service.device_cgroup_rules ?? undefined,
    gpus: [
      ...gpus.map(({ driver, count, device_ids: ids, capabilities: needed }) => ({
        ...(driver && { driver }),
        ...(ids?.length ? { ids } : count ? { count } : {}),
        ...(needed && { capabilities: needed }),
      })),
      ...cdi.map(({ source }) => ({ driver: 'cdi', ids: [source] })),
    ],
    runtime: service.runtime || undefined,
    hostNamespaces: (Object.keys(namespaces) as (keyof typeof namespaces)[]).filter(
      (name) => namespaces[name] === 'host',
    ),
  }
}

import { RpcError } from '../../base/errors.ts'
import { workloadOomScore } from '../../platform/os/index.ts'
import { privilegesOf } from '../../service/definition/container-options.ts'
import { type Manifest, PROCESSES_MAX } from '../../service/definition/manifest.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { openFilesLimit } from './open-files.ts'

const MIB = 1024 * 1024
const CPU_PERIOD_US = 100_000

/** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a container's settings need a privilege that was not granted */
export function requirePrivileges({ name, manifest, permissions }: ServiceSpec): void {
  const missing = privilegesOf(manifest.container ?? {}).filter((each) => !permissions.privileges?.includes(each))
  if (missing.length === 0) return
  const message = `${name} needs privileges that were not granted. Ask an admin to deploy it with --grant ${missing.join(',')}`
  throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
}

/**
 * Returns a container's limits and security settings, as the engine's `HostConfig` takes them.
 * @param nodeAddress replaces `host-gateway` in Podman, which does not know that word
 */
export function hostConfigOf(
  { container: options = {}, limits = {} }: Manifest,
  isPodman: boolean,
  nodeAddress: string | undefined,
): object {
  const { compose, shmMb, memorySwapMb, hostNamespaces, securityOptions = [] } = options
  const modeOf = (namespace: NonNullable<typeof hostNamespaces>[number]) =>
    hostNamespaces?.includes(namespace) ? 'host' : undefined
  const memory = limits.memoryMb && limits.memoryMb * MIB
  const hostGateway = (isPodman && nodeAddress) || 'host-gateway'
  return {
    RestartPolicy: { Name: 'no' },
    LogConfig: { Type: 'none' },
    Init: options.init ?? false,
    ShmSize: shmMb && shmMb * MIB,
    PidsLimit: limits.processes ?? (compose ? undefined : PROCESSES_MAX),
    OomScoreAdj: workloadOomScore(),
    Memory: memory,
    MemoryReservation: options.memoryReservationMb && options.memoryReservationMb * MIB,
    MemorySwap: memorySwapMb ? Math.max(-1, memorySwapMb * MIB) : compose ? undefined : memory,
    ...(limits.cpus && { CpuPeriod: CPU_PERIOD_US, CpuQuota: Math.round(limits.cpus * CPU_PERIOD_US) }),
    CpuShares: options.cpuShares,
    CpusetCpus: options.cpuset,
    Ulimits: [
      // Podman's own limit is usable, and any entry here makes it ignore all of its `default_ulimits`.
      ...(isPodman || options.ulimits?.['nofile'] ? [] : [openFilesLimit()]),
      ...Object.entries(options.ulimits ?? {}).map(([Name, { soft, hard }]) => ({ Name, Soft: soft, Hard: hard })),
    ],
    Sysctls: options.sysctls,
    ReadonlyRootfs: options.readOnly,
    Tmpfs: options.tmpfs,
    SecurityOpt:
      compose || securityOptions.some((option) => option.startsWith('no-new-privileges'))
        ? securityOptions
        : ['no-new-privileges', ...securityOptions],
    CapAdd: options.capAdd,
    CapDrop: options.capDrop,
    GroupAdd: options.groups,
    ExtraHosts: options.extraHosts?.map((entry) => entry.replace(/:host-gateway$/, `:${hostGateway}`)),
    Dns: options.dns,
    DnsSearch: options.dnsSearch,
    DnsOptions: options.dnsOptions,
    Privileged: options.privileged,
    Devices: options.devices?.map(({ source, target = source, permissions: access = 'rwm' }) => ({
      PathOnHost: source,
      PathInContainer: target,
      CgroupPermissions: access,
    })),
    DeviceCgroupRules: options.deviceRules,
    DeviceRequests: options.gpus?.map(({ driver, ids, count = ids ? 0 : -1, capabilities = ['gpu'] }) => ({
      Driver: driver,
      Count: count,
      DeviceIDs: ids,
      Capabilities: driver === 'cdi' ? undefined : [capabilities],
    })),
    Runtime: options.runtime,
    PidMode: modeOf('pid'),
    IpcMode: modeOf('ipc'),
    UTSMode: modeOf('uts'),
    CgroupnsMode: modeOf('cgroup'),
    UsernsMode: modeOf('users'),
  }
}

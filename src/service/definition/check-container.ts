import { posix } from 'node:path'
import { privilegesOf } from './container-options.ts'
import type { ContainerProgram } from './container.ts'
import { INNER_PATH } from './manifest-values.ts'

/** Reports a problem with a manifest's field. `path` is separated by dots, such as `container.ports`. */
export type ReportIssue = (path: string, message: string) => void

/** The fields of a manifest that must agree with its `container`. */
export interface ContainerFields {
  container?: ContainerProgram | undefined
  kind?: string | undefined
  exec?: object | undefined
  ports?: object | undefined
  uses?: object | undefined
  reload?: string | undefined
  secrets?: readonly string[] | undefined
  permissions?:
    | {
        net?: unknown
        privileges?: readonly string[] | undefined
        read?: readonly string[] | undefined
        write?: readonly string[] | undefined
      }
    | undefined
}

/** Reports the fields of a container's manifest that contradict each other. */
export function checkContainer(manifest: ContainerFields, report: ReportIssue): void {
  const { container, kind } = manifest
  if (!container) {
    if (kind === 'container') report('container', 'is missing: kind "container" needs { "image": … } or { "build": … }')
    return
  }

  checkExclusiveFields(manifest, container, report)
  checkTopLevelDeclarations(manifest, container, report)
  checkVolumeOptions(container, report)
  checkFileMounts(manifest, container, report)
  checkPrivileges(manifest, container, report)
  checkHostNetwork(manifest, container, report)
  checkNetwork(manifest, container, report)
  checkWritableMounts(container, report)
  checkMounts(manifest, container, report)
}

function checkExclusiveFields({ exec, kind }: ContainerFields, container: ContainerProgram, report: ReportIssue): void {
  if (exec) report('container', 'cannot be combined with "exec": use "command" and "args" in "container"')
  else if (kind !== undefined && kind !== 'container') report('container', `cannot be combined with kind "${kind}"`)

  if (container.image !== undefined && container.build) report('container.build', 'cannot be combined with "image"')
}

/** The secret, network access and ports that the container uses must be declared at the top level of the manifest. */
function checkTopLevelDeclarations(manifest: ContainerFields, container: ContainerProgram, report: ReportIssue): void {
  const { ports = {}, secrets = [], permissions } = manifest
  if (container.envSecret !== undefined && !secrets.includes(container.envSecret)) {
    report('container.envSecret', `"${container.envSecret}" must also be listed in "secrets"`)
  }

  if (container.network && !permissions?.net) report('container.network', 'requires "permissions": { "net": true }')

  for (const name of Object.keys(container.ports ?? {})) {
    if (!Object.hasOwn(ports, name))
      report('container.ports', `"${name}" must also be listed in the manifest's "ports"`)
  }
}

function checkVolumeOptions({ volumeOptions = {}, volumes = {} }: ContainerProgram, report: ReportIssue): void {
  for (const target of Object.keys(volumeOptions)) {
    if (!Object.hasOwn(volumes, target)) report('container.volumeOptions', `${target} must also be listed in "volumes"`)
  }
}

function checkFileMounts(manifest: ContainerFields, container: ContainerProgram, report: ReportIssue): void {
  for (const name of Object.values(container.fileMounts ?? {})) {
    if (!Object.hasOwn(container.files ?? {}, name))
      report('container.fileMounts', `"${name}" must also be listed in "files"`)
    if (manifest.reload === 'signal')
      report(
        'container.fileMounts',
        'cannot be combined with "reload": "signal", because a mounted file is not rewritten',
      )
  }
}

function checkPrivileges({ permissions }: ContainerFields, container: ContainerProgram, report: ReportIssue): void {
  const unlisted = privilegesOf(container).filter((privilege) => !permissions?.privileges?.includes(privilege))
  if (unlisted.length > 0) report('container', `requires "permissions": { "privileges": ${JSON.stringify(unlisted)} }`)
}

/** A container in the node's network has no network of its own, so its ports cannot be mapped to other numbers. */
function checkHostNetwork(manifest: ContainerFields, container: ContainerProgram, report: ReportIssue): void {
  if (!container.hostNamespaces?.includes('network')) return

  const { ports = {}, permissions } = manifest
  if (container.network) report('container.network', "cannot be combined with the node's network")
  if (!permissions?.net) report('container.hostNamespaces', 'requires "permissions": { "net": true }')

  const needsPortMapping = Object.entries(ports).some(([name, nodePort]) => {
    const innerPort = Number.parseInt(String(container.ports?.[name] ?? nodePort))
    return nodePort !== innerPort || nodePort === 0
  })
  if (needsPortMapping)
    report('ports', "must be the ports that the program listens on, because it uses the node's network")
}

function checkNetwork({ ports, uses }: ContainerFields, { network }: ContainerProgram, report: ReportIssue): void {
  if (!network) return

  const hasPortsOrUses = Object.keys({ ...ports, ...uses }).length > 0
  if (network.sharedWith !== undefined && hasPortsOrUses)
    report('container.network.sharedWith', 'cannot be combined with "ports" or "uses": set them in the other service')

  for (const { aliases = [] } of Object.values(network.segments ?? {})) {
    if (aliases.some((alias) => !network.aliases?.includes(alias)))
      report('container.network.segments', 'each alias must also be listed in "aliases" of "network"')
  }
}

function checkWritableMounts(container: ContainerProgram, report: ReportIssue): void {
  for (const target of container.writableMounts ?? []) {
    const source = container.mounts?.[target]
    if (source === undefined || source.startsWith('/'))
      report(
        'container.writableMounts',
        `${target} must also be listed in "mounts", with a file in the service's folder`,
      )
  }
}

/** A mount's source is either inside the service's folder, or a path on the node that the permissions cover. */
function checkMounts(manifest: ContainerFields, container: ContainerProgram, report: ReportIssue): void {
  for (const [target, source] of Object.entries(container.mounts ?? {})) {
    if (Object.hasOwn(container.volumes ?? {}, target)) report('container.mounts', `${target} is also in "volumes"`)

    const isOnNode = source.startsWith('/')
    if (isOnNode && !permitsNodePath(manifest, source))
      report('container.mounts', `${source} requires "permissions": { "read": ["${source}"] }, or "write"`)
    if (!isOnNode && !INNER_PATH.safeParse(source).success)
      report('container.mounts', `${source} is outside the service's folder`)
  }
}

/** Whether `path` is at or below an absolute path that the service may read or write. */
function permitsNodePath({ permissions }: ContainerFields, path: string): boolean {
  const { read = [], write = [] } = permissions ?? {}
  const roots = [...read, ...write].filter((root) => root.startsWith('/'))
  return roots.some((root) => !/^\.\.(\/|$)/.test(posix.relative(root, path)))
}

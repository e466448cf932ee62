import { RpcError } from '../../base/errors.ts'
import { DROP_NET_ARGUMENT } from '../../service/child/drop-net-permission.ts'
import { followLinks } from './granted-path.ts'
import { type MountedPaths, mountingPrefix } from './private-mounts.ts'
import { programLibraries } from './program-libraries.ts'
import type { Sandbox } from './sandbox.ts'
import { type Confinement, mountOf } from './sandbox-view.ts'
import type { SystemTools } from './system-tools.ts'

/**
 * Directories that must be world-writable inside the sandbox, just as they are outside. By default, bubblewrap makes them writable only by the
 * node's user.
 */
const OPEN_DIRECTORIES = ['/tmp', '/var/tmp', '/dev/shm'] as const

/**
 * Builds the command that runs `args` under the Node.js permission model, which confines a service on a machine without a sandbox. That model
 * does not cover child processes, nor the network before Node.js 25, so a network namespace then enforces `net`. Since Node.js 26.11, even opening
 * an inherited socket requires the network permission. The process therefore starts with that permission, and drops it before loading the service.
 */
export function restrictedNodeCommand(args: readonly string[], confinement: Confinement, tools: SystemTools): string[] {
  const { net, childProcess } = confinement.permissions
  const dropsNet = !net && tools.canDropNetPermission === true
  // A worker thread gets all the permissions that its process had at startup, including any that the process has since dropped.
  const isNetDenied = tools.hasNetPermission && !childProcess
  const holdsNet = net || isNetDenied
  return [
    ...(holdsNet ? [] : (tools.unshareNet ?? [])),
    process.execPath,
    ...nodePermissionArgs(confinement, tools),
    ...args,
    ...(dropsNet ? [DROP_NET_ARGUMENT] : []),
  ]
}

function nodePermissionArgs(
  { permissions, folder, dataDirectory, volumes: real = [], binds = [], program }: Confinement,
  { hasNetPermission, canDropNetPermission }: SystemTools,
): string[] {
  const { net, childProcess, read, write } = permissions
  const volumes = [...real, ...binds.map(({ target }) => target)]
  const reads = new Set([folder, dataDirectory, ...volumes, ...program, ...read, ...write])
  return [
    '--permission',
    ...[...reads].map((path) => `--allow-fs-read=${allBelow(path)}`),
    ...[dataDirectory, ...volumes, ...write].map((path) => `--allow-fs-write=${allBelow(path)}`),
    // Node.js would print one warning about the network permission at every start, and another about TypeScript in packages.
    '--disable-warning=ExperimentalWarning',
    ...((net && hasNetPermission) || canDropNetPermission ? ['--allow-net'] : []),
    // Native code and threads escape the permission model, so they need the same permission as child processes.
    ...(childProcess ? CHILD_PROCESS_ARGS : []),
  ]
}

/** The warnings are disabled because Node.js would print them at every start, even though the permissions were granted deliberately. */
const CHILD_PROCESS_ARGS = [
  '--allow-child-process',
  '--allow-worker',
  '--allow-addons',
  '--allow-wasi',
  ...['PERM0001', 'PERM0002', 'PERM0005', 'PERM0006'].map((code) => `--disable-warning=${code}`),
]

/** In the Node.js permission model, a directory covers everything below it. The exception is the root directory, which must be written as `*`. */
function allBelow(path: string): string {
  return path === '/' ? '*' : path
}

/**
 * Wraps a command in a bubblewrap sandbox. Without one, a network namespace enforces `net` for a program, and setpriv makes the process die with
 * the node. If no tool is available, the command is returned unchanged. The sandbox outlives its first process, so that a program started by a
 * shell can save its data. {@link OrphanGuard} kills the sandbox if the node dies.
 */
export function confinedCommand(
  command: readonly string[],
  confinement: Confinement,
  { tools, sandbox, cwd, closed }: SandboxEnvironment,
): string[] {
  const { bwrap, setpriv, unshareNet = [], unshareMounts, withoutCapabilities = [], rootCapabilities } = tools
  const { permissions, executable, user, isFolderLocked, binds = [], networkEntry = [], overlay } = confinement
  if (user && setpriv === undefined) {
    throw new RpcError(
      'P2P_SERVICE_START_FAILED',
      `user: running a program as ${user.name} requires setpriv. Install util-linux`,
    )
  }
  const asUser = user ? ['--reuid', String(user.uid), '--regid', String(user.gid), '--init-groups'] : []
  if (bwrap !== undefined && sandbox) {
    return [
      ...networkEntry,
      ...withoutCapabilities,
      ...(overlay?.entry ?? []),
      ...(tools.launcher ?? []),
      bwrap,
      ...sandbox.args,
      ...(permissions.net ? [] : ['--unshare-net']),
      ...(rootCapabilities ? ['--cap-drop', 'ALL', ...rootCapabilities.flatMap((name) => ['--cap-add', name])] : []),
      '--chdir',
      cwd,
      '--',
      ...(user ? [...opening(sandbox), setpriv as string, ...asUser, '--'] : []),
      ...command,
    ]
  }
  const offline = executable !== undefined && !permissions.net ? unshareNet : networkEntry
  if (setpriv === undefined) return [...offline, ...command]
  if (overlay) {
    // For a command to join them, the mounts must belong to the instance's innermost user namespace.
    const entry = overlay.isJoined ? [...overlay.entry, ...startingIn(cwd), ...offline] : [...offline, ...overlay.entry]
    return [...withoutCapabilities, ...entry, setpriv, '--pdeathsig', 'KILL', '--', ...command]
  }
  if (user && closed !== undefined && unshareMounts === undefined) {
    const message = `user: ${user.name} cannot access ${closed}, which contains the service. Run chmod o+x ${closed}`
    throw new RpcError('P2P_SERVICE_START_FAILED', message)
  }
  const hasMounts = unshareMounts !== undefined && (isFolderLocked || closed !== undefined || binds.length > 0)
  const mounts = hasMounts ? [...unshareMounts, ...mountingPrefix(mountedPaths(confinement, closed))] : []
  const dropped = hasMounts ? ['--ambient-caps=-all', '--inh-caps=-all'] : []
  const tied = [setpriv, '--pdeathsig', 'KILL', ...dropped, ...asUser, '--']
  return [...withoutCapabilities, ...offline, ...mounts, ...tied, ...command]
}

/** Returns a command prefix that sets the working directory, which entering a mount namespace resets. */
function startingIn(cwd: string): string[] {
  return ['/bin/sh', '-c', 'cd "$0" && unset OLDPWD && exec "$@"', cwd]
}

interface SandboxEnvironment {
  tools: SystemTools
  /** Set if the machine has bubblewrap. */
  sandbox: Sandbox | undefined
  cwd: string
  /** A parent directory of the service that the program's user cannot traverse, if any. */
  closed?: string | undefined
}

/** Returns a command prefix that makes the sandbox's {@link OPEN_DIRECTORIES} world-writable. bubblewrap before 0.5 has no option for this. */
function opening({ view }: Sandbox): string[] {
  const open = OPEN_DIRECTORIES.filter((path) => /^(scratch|devices)$/.test(mountOf(view.mounts, path)?.kind ?? ''))
  return open.length === 0 ? [] : ['/bin/sh', '-c', `chmod 1777 ${open.join(' ')}; exec "$@"`, 'sh']
}

/**
 * Returns the paths to mount. If the program's user can traverse all parent directories, the only mount needed is the one that makes the
 * service's folder read-only.
 */
function mountedPaths(
  { permissions, folder, dataDirectory, volumes = [], binds, executable, program, libraries = [] }: Confinement,
  closed: string | undefined,
): MountedPaths {
  if (closed === undefined) return { closed, readOnly: [folder], writable: [], binds }
  const { read, write } = permissions
  const real = executable && followLinks(executable).real
  const installed = executable && real ? [executable, real, ...programLibraries(real)] : []
  return {
    closed,
    readOnly: [folder, ...installed, ...program, ...libraries, ...read],
    writable: [dataDirectory, ...volumes, ...write],
    binds,
  }
}

/** Describes a restriction that this machine cannot enforce. */
export interface ConfinementGap {
  gap: string
  remedy: string
}

/** Returns the restrictions that cannot be enforced for services of that kind; undefined if all are enforced. */
export function confinementGap(
  kind: 'process' | 'thread' | 'exec',
  { bwrap, sandboxFailure, hasNetPermission, unshareNet }: SystemTools,
  platform: NodeJS.Platform,
): ConfinementGap | undefined {
  if (kind === 'thread')
    return {
      gap: "threads run with the node's privileges, so permissions are not enforced",
      remedy: 'use "kind": "process"',
    }
  if (bwrap !== undefined) return undefined
  const sandbox =
    platform === 'linux' ? (sandboxFailure?.remedy ?? 'install bubblewrap') : 'run only services you trust'
  if (kind === 'exec') {
    const gap = unshareNet
      ? 'only "net" is enforced, so a program can access every file and Unix socket that its user can'
      : 'permissions are not enforced, not even "net", because this machine cannot create a network namespace'
    return { gap, remedy: sandbox }
  }
  if (!hasNetPermission && unshareNet === undefined) {
    const gap =
      'network access is possible without the "net" permission, because Node.js before version 25 cannot block it'
    return {
      gap,
      remedy: platform === 'linux' ? `${sandbox}, or run the node with Node.js 26` : 'run the node with Node.js 26',
    }
  }
  return {
    gap: 'permissions are enforced by Node.js only, whose permission model does not stop hostile code',
    remedy: sandbox,
  }
}

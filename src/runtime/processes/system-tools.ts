import { accessSync, constants, readFileSync, realpathSync, statSync } from 'node:fs'
import { delimiter, isAbsolute, join, resolve, sep } from 'node:path'
import { isNodeAtLeast } from '../../base/system/node-version.ts'
import { commandExtensions, startChild, tryChild } from '../../platform/os/index.ts'
import { isBlockedByAppArmor, userNamespaceLauncher } from './apparmor.ts'
import { explainSandboxFailure, type SandboxFailure } from './sandbox-failure.ts'

/**
 * Finds a command as a shell would.
 * @param folder base directory for relative paths
 */
export function findCommand(command: string, folder: string, path = process.env['PATH'] ?? ''): string | undefined {
  const isPath = command.includes('/') || command.includes(sep)
  const places = isPath
    ? [resolve(folder, command)]
    : path.split(delimiter).map((directory) => join(directory, command))
  const extensions = commandExtensions(command)
  return places
    .flatMap((place) => extensions.map((extension) => place + extension))
    .find((place) => isAbsolute(place) && isProgram(place))
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return statSync(path).isFile()
  } catch {
    return false
  }
}

/** The tools available on this machine for confining service processes. */
export interface SystemTools {
  /** Path of `setpriv`, which lets a process die with its parent (util-linux). */
  readonly setpriv: string | undefined
  /** Path of `bwrap` (bubblewrap), if it works on this machine. */
  readonly bwrap: string | undefined
  /** Set on Linux if there is no `bwrap`. */
  readonly sandboxFailure?: SandboxFailure | undefined
  /** Whether bubblewrap has `--bind-fd`, which Debian and Ubuntu have also added to versions before 0.10. */
  readonly canMountDescriptors?: boolean
  /** Set if the node runs as root: the capabilities that a sandboxed program keeps. */
  readonly rootCapabilities?: readonly string[] | undefined
  /** Command prefix that removes network access (`unshare` from util-linux), if it works on this machine. */
  readonly unshareNet: readonly string[] | undefined
  /** Command prefix that creates a mount namespace. Set only if `bwrap` is unavailable. */
  readonly unshareMounts?: readonly string[] | undefined
  /** Whether Node's permission model covers the network, as it does since Node.js 25. */
  readonly hasNetPermission: boolean
  /** Whether a running process can drop the network permission (`process.permission.drop`). */
  readonly canDropNetPermission?: boolean
  /** Command prefix that drops the node's capabilities, such as binding ports below 1024. */
  readonly withoutCapabilities?: readonly string[]
  /** Command prefix that AppArmor requires before `bwrap`. The prefixes for `unshare` include it. */
  readonly launcher?: readonly string[]
}

let found: Promise<SystemTools> | undefined

export function systemTools(): Promise<SystemTools> {
  found ??= findTools()
  return found
}

/** Arguments for a minimal test sandbox that uses the same features as a service's sandbox. */
const PROBE_ARGUMENTS = ['--ro-bind', '/', '/', '--proc', '/proc', '--unshare-pid', 'true']

async function findTools(): Promise<SystemTools> {
  const hasNetPermission = process.allowedNodeEnvironmentFlags.has('--allow-net')
  const canDropNetPermission = isNodeAtLeast(process.versions.node, 26, 9)
  if (process.platform !== 'linux')
    return { setpriv: undefined, bwrap: undefined, unshareNet: undefined, hasNetPermission, canDropNetPermission }
  const setpriv = findCommand('setpriv', '/')
  const bwrap = findCommand('bwrap', '/')
  const withoutCapabilities = setpriv !== undefined && hasCapabilities() ? [setpriv, '--ambient-caps=-all', '--'] : []
  const launcher = userNamespaceLauncher()
  // Test each tool first. The setpriv in BusyBox lacks `--pdeathsig`, and a kernel or container may forbid sandboxes.
  const [canSetpriv, sandboxFailure, unshareNet, unshareMounts] = await Promise.all([
    setpriv !== undefined && succeeds(setpriv, ['--pdeathsig', 'KILL', 'true']),
    // bubblewrap refuses to run with inherited capabilities.
    trySandbox([...withoutCapabilities, ...launcher], isBlockedByAppArmor() && launcher.length === 0),
    findUnshare(['--net'], ['true']),
    findUnshare(['--mount', '--propagation', 'private'], ['mount', '-o', 'bind', '/usr', '/mnt'], ['--keep-caps']),
  ])
  const canSandbox = sandboxFailure === undefined
  return {
    setpriv: canSetpriv ? setpriv : undefined,
    sandboxFailure,
    bwrap: canSandbox ? realpathSync(bwrap as string) : undefined,
    canMountDescriptors: canSandbox && (await helpOf(bwrap as string)).includes('--ro-bind-fd'),
    rootCapabilities: process.getuid?.() === 0 ? harmlessCapabilities() : undefined,
    unshareNet,
    unshareMounts: canSandbox ? undefined : unshareMounts,
    hasNetPermission,
    canDropNetPermission,
    withoutCapabilities,
    launcher,
  }
}

/**
 * @param prefix a command that runs bubblewrap
 * @param isBlocked whether AppArmor restricts that command
 * @returns undefined if the sandbox works
 */
async function trySandbox(prefix: readonly string[], isBlocked: boolean): Promise<SandboxFailure | undefined> {
  const bwrap = findCommand('bwrap', '/')
  if (bwrap === undefined) return explainSandboxFailure({ output: undefined, isBlocked })
  const [command = '', ...args] = [...prefix, bwrap, ...PROBE_ARGUMENTS]
  const { error, stderr } = await tryChild(command, args)
  return error ? explainSandboxFailure({ output: stderr, isBlocked }) : undefined
}

/**
 * Finds an `unshare` command that works on this machine. Only root may create a namespace directly. Other users need a user namespace, which
 * the machine may forbid.
 * @param check a command that must succeed in the namespace
 * @param ofUser extra options for a user namespace
 * @returns a command prefix that ends with `--`
 */
export async function findUnshare(
  kind: readonly string[],
  check: readonly string[],
  ofUser: readonly string[] = [],
): Promise<readonly string[] | undefined> {
  const unshare = findCommand('unshare', '/')
  if (unshare === undefined) return undefined

  const direct = [unshare, ...kind, '--']
  const asUser = [...userNamespaceLauncher(), unshare, '--map-current-user', ...ofUser, ...kind, '--']
  for (const prefix of [direct, asUser]) {
    const [command = '', ...args] = [...prefix, ...check]
    if (await succeeds(command, args)) return prefix
  }
  return undefined
}

/**
 * Whether child processes would inherit capabilities. They do if systemd has granted ambient capabilities to the node (capabilities(7),
 * "Ambient").
 */
function hasCapabilities(): boolean {
  return /^CapAmb:\s*0*[1-9a-f]/m.test(readFileSync('/proc/self/status', 'utf8'))
}

/** Capabilities, by number, that cannot undo a mount or bypass one (capabilities(7)). */
const HARMLESS_CAPABILITIES = {
  CHOWN: 0,
  DAC_OVERRIDE: 1,
  FOWNER: 3,
  FSETID: 4,
  KILL: 5,
  SETGID: 6,
  SETUID: 7,
  SETPCAP: 8,
  NET_BIND_SERVICE: 10,
  NET_ADMIN: 12,
  NET_RAW: 13,
  IPC_LOCK: 14,
  SYS_CHROOT: 18,
  SYS_NICE: 23,
  SYS_RESOURCE: 24,
  AUDIT_WRITE: 29,
}

/** Returns those of {@link HARMLESS_CAPABILITIES} that the node has. */
function harmlessCapabilities(): string[] {
  const held = BigInt(`0x${/^CapEff:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? 0}`)
  return Object.entries(HARMLESS_CAPABILITIES).flatMap(([name, bit]) =>
    (held >> BigInt(bit)) & 1n ? [`CAP_${name}`] : [],
  )
}

async function helpOf(command: string): Promise<string> {
  const { stdout } = await tryChild(command, ['--help'])
  return stdout
}

function succeeds(command: string, args: readonly string[]): Promise<boolean> {
  const child = startChild(command, args, { stdio: 'ignore' })
  return child.exited.then(
    ({ code }) => code === 0,
    () => false,
  )
}

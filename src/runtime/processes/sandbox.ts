import { closeSync } from 'node:fs'
import { dirname } from 'node:path'
import { messageOf, RpcError } from '../../base/errors.ts'
import { GATE_FD } from './lease-watchdog.ts'
import { openRealPath } from './open-real-path.ts'
import {
  type Confinement,
  type ForeignPaths,
  isShown,
  type SandboxMount,
  mountOf,
  type SandboxView,
  sandboxView,
} from './sandbox-view.ts'
import { restrictedSystemPaths, statsOf } from './system-paths.ts'
import type { SystemTools } from './system-tools.ts'

/** The descriptor under which bubblewrap receives the first of {@link Sandbox.descriptors}. */
export const FIRST_MOUNT_FD = GATE_FD + 1

/** The file system for one run of bubblewrap. */
export interface Sandbox {
  view: SandboxView
  args: readonly string[]
  /** The granted paths, which are mounted by descriptor so that no service can swap them after the check. Close them after spawning. */
  descriptors: readonly number[]
  /** The path of each descriptor. */
  paths: readonly string[]
}

/** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a path leaves its grant; P2P_SERVICE_START_FAILED */
export async function openSandbox(
  confinement: Confinement,
  foreign: ForeignPaths,
  tools: SystemTools,
): Promise<Sandbox> {
  const { user } = confinement
  const view = sandboxView(confinement, foreign, await restrictedSystemPaths(user !== undefined && user.uid !== 0))
  return mountView(view, tools, user)
}

/** Turns a view into bubblewrap's arguments. @throws {RpcError} P2P_SERVICE_START_FAILED */
export function mountView(view: SandboxView, tools: SystemTools, user?: Confinement['user']): Sandbox {
  const { mounts, links } = view
  const descriptors: number[] = []
  const paths: string[] = []
  const bind = (option: string, { path, source, isGranted }: SandboxMount): string[] => {
    if (source !== undefined) return [option, source, path]
    if (!isGranted || !tools.canMountDescriptors) return [`${option}-try`, path, path]
    descriptors.push(openRealPath(path))
    paths.push(path)
    return [`${option}-fd`, String(FIRST_MOUNT_FD + descriptors.length - 1), path]
  }
  const isDirectory = (path: string): boolean => statsOf(path)?.isDirectory() === true
  const argsOf = (mount: SandboxMount): string[] => {
    const { kind, path } = mount
    if (kind === 'read') return bind('--ro-bind', mount)
    if (kind === 'write' || mount.source !== undefined) return bind('--bind', mount)
    if (kind === 'devices') return ['--dev', path]
    if (kind === 'processes') return ['--unshare-pid', '--proc', path]
    return isDirectory(path) ? ['--tmpfs', path] : ['--ro-bind', '/dev/null', path]
  }
  // Other users cannot access the parent directories that bubblewrap creates on its own.
  const parentsOf = (path: string): string[] => {
    const above = dirname(path)
    const exists = above === '/' || isShown(mounts, above) || mountOf(mounts, above)?.path === above
    return user && !exists ? [...parentsOf(above), '--dir', above] : []
  }
  // Otherwise a program could write to a path that it has no grant for, and lose the data when it exits.
  const locked = [
    ...(isShown(mounts, '/') ? [] : ['/']),
    ...mounts.filter(({ kind, path }) => kind === 'hidden' && isDirectory(path)).map(({ path }) => path),
  ]
  try {
    const args = [
      ...mounts.flatMap((mount) => [...parentsOf(mount.path), ...argsOf(mount)]),
      ...[...links].flatMap(([path, target]) => [...parentsOf(path), '--symlink', target, path]),
      ...locked.flatMap((path) => ['--remount-ro', path]),
    ]
    return { view, args, descriptors, paths }
  } catch (error) {
    for (const descriptor of descriptors) closeSync(descriptor)
    throw new RpcError('P2P_SERVICE_START_FAILED', messageOf(error))
  }
}

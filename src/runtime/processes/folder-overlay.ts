/*
 * Lets a program write beside its code. Each run gets an overlay file system on its folder, in a mount namespace of its
 * own, so the bundle stays unchanged and one directory holds exactly what the run has written (ADR 78).
 */
import { hash } from 'node:crypto'
import { mkdir, mkdtemp, readFile, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { tryChild } from '../../platform/os/index.ts'
import { APPARMOR_REMEDY, isBlockedByAppArmor, profilesOf, userNamespaceLauncher } from './apparmor.ts'
import { USER_NAMESPACE_REMEDY } from './sandbox-failure.ts'
import type { Bind, Overlay } from './sandbox-view.ts'
import { findCommand, findUnshare, systemTools } from './system-tools.ts'

/**
 * The options name relative paths, because they cannot contain commas or colons. Volumes are mounted before the program
 * runs, and never again, because the program could put a symbolic link in their way.
 */
const MOUNT_SCRIPT = `
set -e
name=$1 directory=$2 root=$3
place=$(pwd -P)
shift 3
cd "$directory"
mount -t overlay -o lowerdir=code,upperdir=written,workdir=work,userxattr,nosuid,nodev "$name" "$root"
# The kernel creates this directory without permissions, which would keep the node from deleting it.
chmod 700 work/work
while [ "$1" != -- ]; do
  mount -o bind "$1" "$2"
  shift 2
done
shift
echo $$ >pid
cd "$place"
unset OLDPWD
exec "$@"
`

const MOUNT_REMEDY =
  'keep the state directory on a local file system, such as ext4 or XFS, with Linux 5.11 or later. If that is so, look for a denial in "journalctl -k"'

/** Where one run keeps what it writes to a folder. Both are real paths. */
export interface OverlayPlace {
  root: string
  /** A directory of the run. */
  directory: string
}

export interface OverlayTools {
  unshare: readonly string[]
  nsenter: string
  setpriv: string
}

/** Either the tools, or why this machine cannot mount an overlay. */
type OverlaySupport = { tools: OverlayTools; problem?: never } | { tools?: never; problem: string; remedy: string }

const workingTools = new Map<string, OverlayTools>()

/** Tries an overlay in the state directory, whose file system decides too. A failure may pass, so it is not cached. */
export async function overlaySupport(stateDirectory: string): Promise<OverlaySupport> {
  const known = workingTools.get(stateDirectory)
  if (known) return { tools: known }

  const { setpriv } = await systemTools()
  const nsenter = findCommand('nsenter', '/')
  if (setpriv === undefined || nsenter === undefined)
    return { problem: 'it lacks the programs of util-linux', remedy: 'install util-linux' }

  const unshare = await findUnshare(['--mount', '--propagation', 'slave'], ['true'], ['--keep-caps'])
  if (!unshare) return namespaceFailure()

  const tools = { unshare, nsenter, setpriv }
  const problem = await tryOverlay(tools, stateDirectory)
  if (problem !== undefined) return { problem, remedy: MOUNT_REMEDY }

  workingTools.set(stateDirectory, tools)
  return { tools }
}

function namespaceFailure(): OverlaySupport {
  if (!isBlockedByAppArmor()) return { problem: 'it may not create a mount namespace', remedy: USER_NAMESPACE_REMEDY }

  const label = profilesOf('self').join('//&')
  if (userNamespaceLauncher().length === 0)
    return { problem: `AppArmor denies user namespaces to its label, ${label}`, remedy: APPARMOR_REMEDY }

  return {
    problem: 'it may not create a mount namespace, even through the launcher of its AppArmor profile',
    remedy: `check that "sudo aa-status" lists p2p-core, and ${USER_NAMESPACE_REMEDY}`,
  }
}

/** Includes the sandbox, because a machine may allow each namespace alone, but not one inside the other. @returns the error, if any */
async function tryOverlay(tools: OverlayTools, stateDirectory: string): Promise<string | undefined> {
  const directory = await mkdtemp(join(stateDirectory, '.overlay-'))
  try {
    const place = { root: join(directory, 'folder'), directory }
    await mkdir(place.root)
    await createOverlayDirectories(place)

    const { bwrap, launcher = [], withoutCapabilities = [] } = await systemTools()
    const sandbox = bwrap === undefined ? [] : [...launcher, bwrap, '--bind', '/', '/', '--']
    const [command = '', ...args] = [...withoutCapabilities, ...newOverlay(tools, place, []).entry, ...sandbox]
    const { error, stderr } = await tryChild(command, [...args, 'mkdir', join(place.root, 'trial')], { cwd: directory })
    return error ? stderr.trim().split('\n')[0] || error.message : undefined
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** Returns the directory with the files that a run has created or changed. A deleted file is a character device there. */
export function writtenDirectoryOf(runDirectory: string): string {
  return join(runDirectory, 'written')
}

export async function createOverlayDirectories({ root, directory }: OverlayPlace): Promise<void> {
  await mkdir(writtenDirectoryOf(directory), { recursive: true, mode: 0o700 })
  await mkdir(join(directory, 'work'), { mode: 0o700 })
  await symlink(root, join(directory, 'code'))
}

/** @param binds the volumes and scratch folders inside the folder */
export function newOverlay({ unshare, setpriv }: OverlayTools, place: OverlayPlace, binds: readonly Bind[]): Overlay {
  const { root, directory } = place
  const mounts = binds.flatMap(({ source, target }) => [source, target])
  const mounting = ['/bin/sh', '-c', MOUNT_SCRIPT, 'sh', mountNameOf(place), directory, root, ...mounts, '--']
  const withoutCapabilities = [setpriv, '--ambient-caps=-all', '--inh-caps=-all', '--']
  return { root, entry: [...unshare, ...mounting, ...withoutCapabilities], isJoined: false }
}

/**
 * Finds the overlay of a running instance. Mounting its directory a second time would corrupt it, so a command enters
 * the instance's mount namespace instead.
 */
export async function runningOverlay(tools: OverlayTools, place: OverlayPlace): Promise<Overlay | undefined> {
  const readOrEmpty = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '')
  const pid = Number(await readOrEmpty(join(place.directory, 'pid')))

  // The ID may belong to another process by now.
  const mounts = await readOrEmpty(`/proc/${pid}/mountinfo`)
  if (!mounts.includes(` - overlay ${mountNameOf(place)} `)) return undefined

  const user = tools.unshare.includes('--map-current-user') ? ['--user', '--preserve-credentials'] : []
  const entry = [tools.nsenter, '--target', String(pid), '--mount', ...user, '--']
  return { root: place.root, entry, isJoined: true }
}

function mountNameOf({ root, directory }: OverlayPlace): string {
  return `p2p-${hash('sha256', `${root}\n${directory}`).slice(0, 16)}`
}

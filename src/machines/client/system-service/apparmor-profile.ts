import { chownSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { launcherOwner, profilesOf, restrictsUserNamespaces, USERNS_LAUNCHER } from '../../../runtime/index.ts'
import { runTool, tryTool } from '../../../client/run-tool.ts'
import type { MachineUser } from './machine-user.ts'
import { PROFILE_NAME } from './systemd-unit.ts'
import { writeDurably } from './write-durably.ts'

export const PROFILE_FILE = `/etc/apparmor.d/${PROFILE_NAME}`

/**
 * The unit selects the profile by name, which is enough on Ubuntu 24.04. Where that yields a stacked label, the node starts bubblewrap and
 * `unshare` through the launcher. A profile for those programs would lift the restriction for all users, and clash with Ubuntu's own.
 */
export const APPARMOR_PROFILE = `# Lets the node in p2p.service create the user namespaces that its sandboxes and private networks need. It restricts nothing.
# P2P Core replaces this file. Put your own rules in local/${PROFILE_NAME}.
abi <abi/4.0>,

profile ${PROFILE_NAME} ${USERNS_LAUNCHER} flags=(unconfined) {
  userns,

  include if exists <local/${PROFILE_NAME}>
}
`

export const LAUNCHER_SCRIPT = `#!/bin/sh
# Runs a command under the AppArmor profile ${PROFILE_FILE}. Only the node's user may have access to this file.
exec "$@"
`

/** Whether this machine needs the profile. AppArmor before version 4 cannot parse it. */
export function needsProfile(): boolean {
  return restrictsUserNamespaces() && existsSync('/etc/apparmor.d/abi/4.0')
}

/**
 * Whether this machine needs the profile, and the node lacks it or its launcher. Requires root.
 * @param pid the node's process, if it is running
 */
export function lacksProfile(user: MachineUser, pid: number | undefined): boolean {
  if (!needsProfile()) return false

  const isCurrent = existsSync(PROFILE_FILE) && readFileSync(PROFILE_FILE, 'utf8') === APPARMOR_PROFILE
  const hasLauncher = user.ids !== undefined && launcherOwner() === user.ids.uid
  const isLoaded = pid === undefined || profilesOf(pid).includes(PROFILE_NAME)
  return !isCurrent || !hasLauncher || !isLoaded
}

/** @throws if a file cannot be written, or the profile cannot be loaded */
export function installProfile(user: MachineUser): void {
  writeDurably(PROFILE_FILE, APPARMOR_PROFILE, 0o644)
  installLauncher(user)
  runTool('apparmor_parser', ['--replace', PROFILE_FILE])
}

/** Writes the launcher, for this user alone. A group would not do, because others may share it. */
export function installLauncher({ ids }: MachineUser): void {
  writeDurably(USERNS_LAUNCHER, LAUNCHER_SCRIPT, 0o500)
  chownSync(USERNS_LAUNCHER, ids?.uid ?? 0, 0)
}

export function removeProfile(): void {
  if (existsSync(USERNS_LAUNCHER)) rmSync(USERNS_LAUNCHER)
  if (!existsSync(PROFILE_FILE)) return

  // This fails if the profile is not loaded.
  tryTool('apparmor_parser', ['--remove', PROFILE_FILE])
  rmSync(PROFILE_FILE)
}

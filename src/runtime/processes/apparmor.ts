/*
 * Ubuntu's restriction of user namespaces. Since 25.04, a profile that an unprivileged process selects by name is only
 * stacked on `unconfined`, which stays restricted. A profile that is attached to a path replaces the whole label.
 */
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** The bit of CAP_SYS_ADMIN, which exempts a process from the restriction (capabilities(7)). */
const SYS_ADMIN = 21n

/** Runs its arguments as a command. The node's profile is attached to this path, and only the node's user may run it. */
export const USERNS_LAUNCHER = '/usr/libexec/p2p-core-userns'

export const APPARMOR_REMEDY =
  'run "sudo p2p service install --config FILE", which gives the node an AppArmor profile that allows user namespaces'

/** Whether user namespaces need an AppArmor profile, as they do by default since Ubuntu 24.04. */
export function restrictsUserNamespaces(proc = '/proc'): boolean {
  return readOrEmpty(join(proc, 'sys/kernel/apparmor_restrict_unprivileged_userns')).trim() === '1'
}

/** Returns the profiles in a label such as `p2p-core//&unconfined (unconfined)`. An empty label counts as `unconfined`. */
export function profilesIn(label: string): string[] {
  const names = label.trim().replace(/ \(\w+\)$/, '') || 'unconfined'
  return names.split('//&')
}

/** Returns the profiles of a process. One that cannot be inspected counts as `unconfined`. */
export function profilesOf(pid: number | 'self', proc = '/proc'): string[] {
  return profilesIn(readOrEmpty(join(proc, String(pid), 'attr/apparmor/current')))
}

/** Whether the restriction applies to the commands that this process starts directly. */
export function isBlockedByAppArmor(proc = '/proc'): boolean {
  if (!restrictsUserNamespaces(proc)) return false

  const status = readOrEmpty(join(proc, 'self/status'))
  const capabilities = BigInt(`0x${/^CapEff:\s*(\w+)/m.exec(status)?.[1] ?? 0}`)
  const isExempt = ((capabilities >> SYS_ADMIN) & 1n) === 1n
  return !isExempt && profilesOf('self', proc).includes('unconfined')
}

/** Returns the command prefix that lifts the restriction. It is empty if this process needs none, or has none. */
export function userNamespaceLauncher(): string[] {
  if (!isBlockedByAppArmor()) return []

  // The file's owner could change it, so no other user may run it, not even root.
  return launcherOwner() === process.getuid?.() ? [USERNS_LAUNCHER] : []
}

/** Returns the ID of the user who may run the launcher, or undefined if it is not installed. */
export function launcherOwner(): number | undefined {
  try {
    return statSync(USERNS_LAUNCHER).uid
  } catch {
    return undefined
  }
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}

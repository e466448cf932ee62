import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { cutText } from '../../base/text/cut-text.ts'

/** The bit of CAP_SYS_ADMIN, which exempts a process from AppArmor's restriction (capabilities(7)). */
const SYS_ADMIN = 21n
const OUTPUT_CHARACTERS_MAX = 200

export const APPARMOR_REMEDY =
  'run "sudo p2p service install --config FILE", which gives the node an AppArmor profile that allows user namespaces'

/** Why a Linux machine has no sandbox. */
export interface SandboxFailure {
  /** Whether bubblewrap is installed, which shows that the machine is meant to have a sandbox. */
  isInstalled: boolean
  reason: string
  remedy: string
}

/** @param trial `output` is what bubblewrap printed when it failed, or undefined if it is not installed */
export function explainSandboxFailure(trial: { output: string | undefined; isBlocked: boolean }): SandboxFailure {
  const { output, isBlocked } = trial
  if (output === undefined) {
    const remedy = isBlocked ? `install bubblewrap, and ${APPARMOR_REMEDY}` : 'install bubblewrap'
    return { isInstalled: false, reason: 'bubblewrap is not installed', remedy }
  }
  if (isBlocked)
    return {
      isInstalled: true,
      reason: 'AppArmor denies bubblewrap and unshare their user namespaces',
      remedy: APPARMOR_REMEDY,
    }
  const line = cutText(output.trim().split('\n')[0] || 'no error message', OUTPUT_CHARACTERS_MAX)
  return {
    isInstalled: true,
    reason: `bubblewrap is installed, but fails (${line})`,
    remedy:
      "allow the node's user to create user namespaces, in the kernel's settings or in those of the node's container, and restart the node",
  }
}

/** Whether user namespaces need an AppArmor profile, as they do by default since Ubuntu 24.04. */
export function restrictsUserNamespaces(proc = '/proc'): boolean {
  return readOrEmpty(join(proc, 'sys/kernel/apparmor_restrict_unprivileged_userns')).trim() === '1'
}

/** Whether that restriction applies to a process and its children. If the process cannot be inspected, it is assumed to. */
export function isBlockedByAppArmor(pid: number | 'self' = 'self', proc = '/proc'): boolean {
  if (!restrictsUserNamespaces(proc)) return false
  const read = (name: string): string => readOrEmpty(join(proc, String(pid), name))
  const capabilities = BigInt(`0x${/^CapEff:\s*(\w+)/m.exec(read('status'))?.[1] ?? 0}`)
  const profile = read('attr/apparmor/current').trim() || 'unconfined'
  return profile === 'unconfined' && ((capabilities >> SYS_ADMIN) & 1n) === 0n
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}

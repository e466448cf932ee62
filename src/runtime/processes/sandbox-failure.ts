import { cutText } from '../../base/text/cut-text.ts'
import { APPARMOR_REMEDY } from './apparmor.ts'

const OUTPUT_CHARACTERS_MAX = 200

export const USER_NAMESPACE_REMEDY =
  "allow the node's user to create user namespaces, in the kernel's settings or in those of the node's container or unit, and restart the node"

/** Why a Linux machine has no sandbox. */
export interface SandboxFailure {
  /** Whether bubblewrap is installed, which shows that the machine is meant to have a sandbox. */
  isInstalled: boolean
  reason: string
  remedy: string
}

/** @param probe `output` is what bubblewrap printed when it failed, or undefined if it is not installed */
export function explainSandboxFailure(probe: { output: string | undefined; isBlocked: boolean }): SandboxFailure {
  const { output, isBlocked } = probe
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
    remedy: USER_NAMESPACE_REMEDY,
  }
}

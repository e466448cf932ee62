import { existsSync, readFileSync, rmSync } from 'node:fs'
import { isBlockedByAppArmor, restrictsUserNamespaces } from '../../../runtime/index.ts'
import { tryTool } from '../../../client/run-tool.ts'
import { PROFILE_NAME } from './systemd-unit.ts'

export const PROFILE_FILE = `/etc/apparmor.d/${PROFILE_NAME}`

/**
 * The profile is attached to no path. The unit selects it by name, and every process that the node starts inherits it: bubblewrap, `unshare`
 * and `nsenter`. A profile for those programs would lift the restriction for all users of the machine, and clash with Ubuntu's own.
 */
export const APPARMOR_PROFILE = `# Lets the node in p2p.service create the user namespaces that its sandboxes and private networks need. It restricts nothing.
# P2P Core replaces this file. Put your own rules in local/${PROFILE_NAME}.
abi <abi/4.0>,

profile ${PROFILE_NAME} flags=(unconfined) {
  userns,

  include if exists <local/${PROFILE_NAME}>
}
`

/**
 * Whether this machine needs the profile, and the node lacks it. AppArmor before version 4 cannot parse it.
 * @param pid the node's process, if it is running
 */
export function lacksProfile(pid: number | undefined): boolean {
  if (!restrictsUserNamespaces() || !existsSync('/etc/apparmor.d/abi/4.0')) return false
  const isCurrent = existsSync(PROFILE_FILE) && readFileSync(PROFILE_FILE, 'utf8') === APPARMOR_PROFILE
  return !isCurrent || (pid !== undefined && isBlockedByAppArmor(pid))
}

export function removeProfile(): void {
  if (!existsSync(PROFILE_FILE)) return
  // This fails if the profile is not loaded.
  tryTool('apparmor_parser', ['--remove', PROFILE_FILE])
  rmSync(PROFILE_FILE)
}

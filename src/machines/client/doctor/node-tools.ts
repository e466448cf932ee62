import {
  findCommand,
  isBlockedByAppArmor,
  restrictsUserNamespaces,
  type SystemTools,
  systemTools,
  trySandbox,
} from '../../../runtime/index.ts'
import { lacksProfile } from '../system-service/apparmor-profile.ts'
import type { SystemServiceState } from '../system-service/service-manager.ts'

/** AppArmor treats all users but root alike, so the check runs as `nobody` instead of the node's user. */
const AS_NOBODY = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups', '--']

export interface NodeTools extends SystemTools {
  /** Whether AppArmor restricts the node's user namespaces. */
  isBlocked: boolean
}

/**
 * Returns the tools that work for the node. Under AppArmor they differ from this command's: root is exempt, and only the system service has
 * the profile.
 */
export async function nodeTools(
  service: Pick<SystemServiceState, 'pid'> | undefined,
  proc = '/proc',
): Promise<NodeTools> {
  const tools = await systemTools()
  const isOwnBlocked = isBlockedByAppArmor('self', proc)
  if (!service || !restrictsUserNamespaces(proc)) return { ...tools, isBlocked: isOwnBlocked }
  const isBlocked = service.pid === undefined ? lacksProfile(undefined) : isBlockedByAppArmor(service.pid, proc)
  if (isBlocked === isOwnBlocked) return { ...tools, isBlocked }
  const bwrap = findCommand('bwrap', '/')
  // A command without the profile cannot try the sandbox of a node that has it.
  const sandboxFailure = isBlocked || bwrap === undefined ? await trySandbox(AS_NOBODY, isBlocked) : undefined
  return {
    ...tools,
    isBlocked,
    sandboxFailure,
    bwrap: sandboxFailure ? undefined : bwrap,
    ...(isBlocked && { unshareNet: undefined }),
  }
}

import { isAbsolute, win32 } from 'node:path'
import { isWithin } from '../base/system/is-within.ts'
import type { Permissions } from '../service/contract/permissions.ts'

/** The permissions that a service gets if it does not request any. */
export const NO_PERMISSIONS: Permissions = { net: false, childProcess: false, read: [], write: [] }

/** Returns the permissions that are both requested by the manifest and granted by the deploying user. */
export function effectivePermissions(requested: Permissions, granted: Permissions): Permissions {
  return {
    net: requested.net && granted.net,
    childProcess: requested.childProcess && granted.childProcess,
    ...(requested.subject && granted.subject && { subject: true }),
    ...(requested.privileges && {
      privileges: requested.privileges.filter((each) => granted.privileges?.includes(each)),
    }),
    read: bothAllow(requested.read, granted.read),
    write: bothAllow(requested.write, granted.write),
  }
}

/** Lists the permissions that are requested but not granted, in the format of `p2p deploy --grant`: `net`, `write=/var/lib/shop`. */
export function missingGrants(requested: Permissions, granted: Permissions): string[] {
  return [
    ...(requested.net && !granted.net ? ['net'] : []),
    ...(requested.childProcess && !granted.childProcess ? ['childProcess'] : []),
    ...(requested.subject && !granted.subject ? ['subject'] : []),
    ...missingPrivileges(requested, granted),
    ...notWithin(requested.read, granted.read).map((path) => `read=${path}`),
    ...notWithin(requested.write, granted.write).map((path) => `write=${path}`),
  ]
}

export function missingPrivileges({ privileges = [] }: Permissions, granted: Permissions): string[] {
  return privileges.filter((privilege) => !granted.privileges?.includes(privilege))
}

/** Drops the privileges that the manifest does not request, so that a later version cannot claim them without an admin. */
export function withoutUnusedPrivileges(
  { privileges = [], ...rest }: Permissions,
  requested = NO_PERMISSIONS,
): Permissions {
  const used = requested.privileges?.filter((privilege) => privileges.includes(privilege)) ?? []
  return used.length > 0 ? { ...rest, privileges: used } : rest
}

/** Returns the paths that are not granted. Relative paths are inside the service's own directory and need no grant. */
function notWithin(requested: readonly string[], granted: readonly string[]): string[] {
  return requested
    .filter((path) => isAbsolute(path) || win32.isAbsolute(path))
    .filter((path) => !granted.some((outer) => isWithin(path, outer)))
}

/** Returns the paths that both lists allow. If one path contains another, the inner path is used. */
function bothAllow(a: readonly string[], b: readonly string[]): string[] {
  const inner = (from: readonly string[], within: readonly string[]): string[] =>
    from.filter((path) => within.some((outer) => isWithin(path, outer)))
  return [...new Set([...inner(a, b), ...inner(b, a)])].sort()
}

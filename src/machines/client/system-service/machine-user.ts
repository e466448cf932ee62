import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import { tryTool, runTool } from '../../../client/run-tool.ts'

/** An operating system user, which may not exist yet. */
export interface MachineUser {
  name: string
  /** Undefined if the user does not exist yet. */
  ids: { uid: number; gid: number } | undefined
}

/** If the service user has not been created yet, access is checked as this unprivileged user instead. */
const NOBODY = { uid: 65_534, gid: 65_534 }

/** @param nameOrUid a user name or numeric UID */
export function findUser(nameOrUid: string | number): MachineUser {
  const [name, uid, gid] = ['-un', '-u', '-g'].map((flag) => tryTool('id', [flag, String(nameOrUid)]).output.trim())
  if (!name || !uid || !gid) return { name: String(nameOrUid), ids: undefined }
  return { name, ids: { uid: Number(uid), gid: Number(gid) } }
}

/** Creates a system user with no login shell. */
export function createSystemUser(name: string): MachineUser {
  const home = ['--home-dir', `/var/lib/${name}`, '--no-create-home']
  runTool('useradd', ['--system', '--user-group', ...home, '--shell', '/usr/sbin/nologin', name])
  return findUser(name)
}

/** Returns the `setpriv` (util-linux) options that let root run a command as the user. */
export function identityOf({ ids }: MachineUser): string[] {
  const { uid, gid } = ids ?? NOBODY
  const groups = ids ? '--init-groups' : '--clear-groups'
  return [`--reuid=${uid}`, `--regid=${gid}`, groups]
}

/**
 * Lists the parent directories of `path` that the user cannot enter, outermost first. Also lists `path` itself if it is unreadable. The list
 * is always empty on platforms other than Linux.
 */
export function inaccessibleTo(user: MachineUser, path: string): string[] {
  if (process.platform !== 'linux') return []
  const places: string[] = []
  for (let place = path; place !== dirname(place); place = dirname(place)) places.unshift(place)
  const closed: string[] = []
  for (const place of places) {
    const facts = statSync(place, { throwIfNoEntry: false })
    if (!facts) break
    const [flag, bit] = place === path ? ['-r', 0o4] : ['-x', 0o1]
    // A real access test would fail for every path inside an inaccessible directory, so check the mode bits of those paths instead.
    const isOpen =
      closed.length === 0
        ? tryTool('setpriv', [...identityOf(user), '--', 'test', flag, place]).code === 0
        : (facts.mode & bit) !== 0 || facts.uid === user.ids?.uid
    if (!isOpen) closed.push(place)
  }
  return closed
}

import { RpcError } from '../../base/errors.ts'
import { runChild } from '../../platform/os/index.ts'

/** The Unix user that a program runs as. */
export interface ProgramUser {
  name: string
  uid: number
  gid: number
  home: string
}

/**
 * Looks up the Unix user named by `user` in a manifest.
 * @returns undefined if the node does not run as root, in which case programs run as the node's user
 * @throws {RpcError} P2P_SERVICE_START_FAILED if the user does not exist
 */
export async function programUser(name: string | undefined): Promise<ProgramUser | undefined> {
  if (name === undefined || process.getuid?.() !== 0) return undefined
  if (process.platform !== 'linux') {
    throw new RpcError('P2P_SERVICE_START_FAILED', 'user: running a program as another user is supported only on Linux')
  }
  // getent also finds users that are not in /etc/passwd.
  const { stdout } = await runChild('getent', ['passwd', '--', name]).catch(() => ({ stdout: '' }))
  const [found, , uid, gid, , home] = stdout.trim().split(':')
  if (found && uid && gid) return { name: found, uid: Number(uid), gid: Number(gid), home: home || '/' }
  throw new RpcError('P2P_SERVICE_START_FAILED', `user: ${name} does not exist on this machine`)
}

/**
 * Changes the owner of a directory recursively. This is needed because the files may have been copied from another node, or written while the
 * program ran as root.
 */
export async function chownTree({ uid, gid }: ProgramUser, directory: string): Promise<void> {
  const args = [directory, '!', '-user', String(uid), '-exec', 'chown', '-h', `${uid}:${gid}`, '{}', '+']
  await runChild('find', args, { env: { ...process.env, LC_ALL: 'C' } }).catch((error: Error & { stderr?: string }) => {
    // A running instance may delete files meanwhile.
    const isVanished = (line: string): boolean =>
      line.includes(`${directory}/`) && line.endsWith(': No such file or directory')
    if (!(error.stderr ?? '').trim().split('\n').every(isVanished)) throw error
  })
}

/** Makes a service's directory world-readable. The enclosing node directory stays private. */
export async function makeWorldReadable(folder: string): Promise<void> {
  await runChild('chmod', ['-R', 'a+rX', folder])
}

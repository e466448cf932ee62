import { createHash } from 'node:crypto'
import { accessSync, chmodSync, constants, existsSync, mkdirSync, statfsSync } from 'node:fs'
import { chmod, chown, mkdtemp, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import type { ProgramUser } from './program-user.ts'

const SHARED_MEMORY = '/dev/shm'
/** Where a node that runs as root keeps the files. */
const ROOT_DIRECTORY = '/run/p2p-core-files'
/** The types of tmpfs and ramfs in statfs(2). */
const MEMORY_TYPES = [0x01021994, 0x858458f6]

/**
 * Returns the directories that may hold the secret files of services, best first. `/dev/shm` comes last, because systemd-logind deletes a
 * regular user's files there when that user logs out (RemoveIPC in logind.conf).
 */
export function memoryDirectories(): string[] {
  const ofUnit = process.env['RUNTIME_DIRECTORY']?.split(':')[0]
  return [...(ofUnit ? [ofUnit] : []), ROOT_DIRECTORY, SHARED_MEMORY]
}

/** Whether files can be created in the directory, and are never written to a disk. Creates {@link ROOT_DIRECTORY} if possible. */
function isUsable(directory: string): boolean {
  const isInMemory = (path: string): boolean => MEMORY_TYPES.includes(statfsSync(path).type)
  try {
    if (directory === ROOT_DIRECTORY && !existsSync(directory) && isInMemory(dirname(directory))) {
      mkdirSync(directory, { recursive: true })
      // Programs that run as other users must be able to pass through, whatever the node's umask.
      chmodSync(directory, 0o711)
    }
    accessSync(directory, constants.W_OK)
    return isInMemory(directory)
  } catch {
    return false
  }
}

/**
 * The files that a manifest defines in `exec.files`. They are kept in memory, are readable only by the program's user, and are removed when
 * the program exits.
 */
export class ExecFiles {
  readonly directory: string
  readonly #user: ProgramUser | undefined

  constructor(directory: string, user: ProgramUser | undefined) {
    this.directory = directory
    this.#user = user
  }

  /**
   * @param user owner of the files; defaults to the node's user
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if this machine has no in-memory file system
   */
  static async create(stateDirectory: string, user?: ProgramUser): Promise<ExecFiles> {
    const memory = memoryDirectories().find(isUsable)
    if (memory === undefined) {
      const message = `exec.files: requires a writable in-memory file system at ${SHARED_MEMORY}, which this machine does not have. Use exec.env instead, and remove "reload": "signal" if it is set`
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
    }
    const directory = await mkdtemp(join(memory, prefixOf(stateDirectory)))
    if (user) await chown(directory, user.uid, user.gid)
    return new ExecFiles(directory, user)
  }

  /** Removes the files that an earlier process of this node left behind, except the directories in `kept`. */
  static async sweep(stateDirectory: string, kept: readonly string[] = []): Promise<void> {
    for (const memory of memoryDirectories().filter(isUsable)) {
      const names = await readdir(memory).catch(() => [])
      const left = names.filter(
        (name) => name.startsWith(prefixOf(stateDirectory)) && !kept.includes(join(memory, name)),
      )
      // A matching directory that belongs to another user cannot be removed, and is left alone.
      await Promise.allSettled(left.map((name) => rm(join(memory, name), { recursive: true, force: true })))
    }
  }

  pathOf(name: string): string {
    return join(this.directory, name)
  }

  /** Replaces each file atomically. */
  async write(texts: Readonly<Record<string, string>>, mode = 0o600): Promise<void> {
    for (const [name, text] of Object.entries(texts)) {
      const fresh = this.pathOf(`.${name}.new`)
      await writeFile(fresh, text, { mode: 0o600 })
      await chmod(fresh, mode)
      if (this.#user) await chown(fresh, this.#user.uid, this.#user.gid)
      await rename(fresh, this.pathOf(name))
    }
  }

  async remove(): Promise<void> {
    await rm(this.directory, { recursive: true, force: true })
  }
}

function prefixOf(stateDirectory: string): string {
  return `p2p-core-${createHash('sha256').update(stateDirectory).digest('hex').slice(0, 16)}-`
}

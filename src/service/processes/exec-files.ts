import { createHash } from 'node:crypto'
import { accessSync, constants } from 'node:fs'
import { chmod, chown, mkdtemp, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import type { ProgramUser } from './program-user.ts'

/** An in-memory file system, whose files are never written to disk. */
const MEMORY_DIRECTORY = '/dev/shm'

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
    try {
      accessSync(MEMORY_DIRECTORY, constants.W_OK)
    } catch {
      const message = `exec.files: requires a writable ${MEMORY_DIRECTORY}, which this machine does not have. Use exec.env instead, and remove "reload": "signal" if it is set`
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
    }
    const directory = await mkdtemp(join(MEMORY_DIRECTORY, prefixOf(stateDirectory)))
    if (user) await chown(directory, user.uid, user.gid)
    return new ExecFiles(directory, user)
  }

  /** Removes the files that an earlier process of this node left behind. */
  static async sweep(stateDirectory: string): Promise<void> {
    const names = await readdir(MEMORY_DIRECTORY).catch(() => [])
    const left = names.filter((name) => name.startsWith(prefixOf(stateDirectory)))
    // A matching directory that belongs to another user cannot be removed, and is left alone.
    await Promise.allSettled(left.map((name) => rm(join(MEMORY_DIRECTORY, name), { recursive: true, force: true })))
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

import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { chmod, constants, copyFile, mkdir, readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { ServiceSpec } from '../service-spec.ts'
import type { MountedFile } from '../writes/tool/examine.ts'

interface CopyOptions {
  /** The paths in the container that get a duplicate. */
  writable: readonly string[] | undefined
  /** The manifest's `user`. */
  user: string | undefined
}

/** Returns a mode with which any user of a container may write a file. MySQL and MariaDB would ignore such an option file. */
export function writableByAnyone(mode: number, name: string): number {
  return mode | (name.endsWith('.cnf') ? 0o644 : 0o666)
}

/** The private duplicates of `container.writableMounts`. They are on disk, because a container could otherwise fill the memory that holds secrets. */
export class WritableMounts {
  readonly #root: string

  constructor(stateDirectory: string) {
    this.#root = join(stateDirectory, 'container-mounts')
  }

  /**
   * Copies the files that a container may write.
   * @param binds in the engine's `source:target:options` form
   * @returns the binds, with a duplicate as the source of each writable target
   */
  async create(
    container: string,
    binds: readonly string[],
    { writable = [], user = 'root' }: CopyOptions,
  ): Promise<string[]> {
    const isRoot = /^(root|0)(:|$)/.test(user)
    const directory = join(this.#root, container)
    const result = [...binds]
    for (const [index, bind] of binds.entries()) {
      const [source = '', target = ''] = bind.split(':')
      if (!writable.includes(target)) continue

      // The container controls a duplicate's owner and mode, so the machine's other users must not reach it.
      await mkdir(directory, { recursive: true, mode: 0o700 })
      const duplicate = join(directory, String(index))
      await copyFile(source, duplicate, constants.COPYFILE_FICLONE)

      // Programs such as MySQL and cron ignore a file that everyone may write, so only another user's duplicate gets that mode.
      const { mode } = await stat(duplicate)
      await chmod(duplicate, isRoot ? mode | constants.S_IWUSR : writableByAnyone(mode, target))
      result[index] = `${duplicate}:${target}:rw,z`
    }
    return result
  }

  /** Lists the duplicates that {@link create} makes for a container, so that changes to them can be set aside. Never rejects. */
  async list(
    container: string,
    { manifest, folder }: Pick<ServiceSpec, 'manifest' | 'folder'>,
  ): Promise<MountedFile[]> {
    const { mounts = {}, writableMounts = [] } = manifest.container ?? {}
    const files: MountedFile[] = []
    for (const [index, [target, source]] of Object.entries(mounts).entries()) {
      if (!writableMounts.includes(target)) continue

      // Without a digest, the duplicate counts as changed.
      const digest = await digestOf(join(folder, source)).catch(() => '')
      files.push({ target, copy: join(this.#root, container, String(index)), digest })
    }
    return files
  }

  /** Never fails: the next {@link sweep} removes what is left. */
  async remove(container: string): Promise<void> {
    await rm(join(this.#root, container), { recursive: true, force: true }).catch(() => {})
  }

  /** Removes the duplicates that an earlier node process left behind, except those that are still needed. */
  async sweep(isNeeded: (container: string) => boolean): Promise<void> {
    const containers = await readdir(this.#root).catch(() => [])
    for (const container of containers.filter((name) => !isNeeded(name))) await this.remove(container)
  }
}

async function digestOf(path: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer)
  return hash.digest('hex')
}

import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { z } from 'zod'
import { messageOf } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { grantsFileOf } from './service-directories.ts'

/** Maximum number of paths of each kind. The oldest are dropped. */
const PATHS_MAX = 1_024
const STORED = z.object({ read: z.array(z.string()), write: z.array(z.string()) })

/**
 * The paths that have been granted to any service on this node. They are stored, because a service may start before its neighbours after a
 * restart, and because the files and links in a folder outlive its grant.
 */
export class GrantedFolders {
  readonly #log: Logger
  readonly #stateDirectory: string
  #paths: z.output<typeof STORED> | undefined

  constructor(log: Logger, stateDirectory: string) {
    this.#log = log
    this.#stateDirectory = stateDirectory
  }

  get paths(): z.output<typeof STORED> {
    this.#paths ??= this.#load()
    return this.#paths
  }

  add({ folder, permissions, granted = permissions }: ServiceSpec): void {
    const known = this.paths
    const isOwn = (path: string): boolean => isWithin(path, folder) || isWithin(path, this.#stateDirectory)
    const merged = (before: string[], more: readonly string[]): string[] =>
      [...new Set([...before, ...more.filter((path) => !isOwn(path))])].slice(-PATHS_MAX)
    this.#paths = {
      read: merged(known.read, granted.read),
      write: merged(known.write, [...granted.write, ...permissions.write]),
    }
    const text = JSON.stringify(this.#paths)
    if (text === JSON.stringify(known)) return
    const path = grantsFileOf(this.#stateDirectory)
    try {
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
      writeFileSync(`${path}.new`, text, { mode: 0o600 })
      renameSync(`${path}.new`, path)
    } catch (error) {
      this.#log.warning('Failed to record granted folders', { path, reason: messageOf(error) })
    }
  }

  #load(): z.output<typeof STORED> {
    const path = grantsFileOf(this.#stateDirectory)
    try {
      return STORED.parse(JSON.parse(readFileSync(path, 'utf8')))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT')
        this.#log.warning('Failed to read granted folders', { path, reason: messageOf(error) })
      return { read: [], write: [] }
    }
  }
}

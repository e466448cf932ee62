import { lstatSync, type Stats } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { tryOr } from '../../base/try-or.ts'

/** An editor empties a file before it writes it. A file that stays empty for this long is meant to be. */
const WRITE_MS_MAX = 500
const WRITE_POLL_MS = 5

/** Turns the events of one save into one reload. On a busy machine they arrive too far apart for a delay to merge them. */
export class SavedChanges {
  readonly #paths = new Set<string>()
  /** The time of the last change that a reload has seen, by the file system's clock. */
  #loadedMs = 0

  add(path: string): void {
    this.#paths.add(path)
  }

  /** Call it directly before a reload. @returns false if the previous reload has already seen all changes */
  async take(): Promise<boolean> {
    const isEmpty = (path: string): boolean => {
      const stats = statsOf(path)
      return stats?.isFile() === true && stats.size === 0
    }
    for (let waitedMs = 0; waitedMs < WRITE_MS_MAX && this.#paths.values().some(isEmpty); waitedMs += WRITE_POLL_MS)
      await pause(WRITE_POLL_MS)

    // Deleting or renaming a file changes its folder.
    const times = [...this.#paths].map((path) => (statsOf(path) ?? statsOf(dirname(path)))?.ctimeMs ?? 0)
    this.#paths.clear()

    // A time in whole seconds is too coarse to tell two saves apart. An earlier one may come from another clock.
    const isNew = times.some((ms) => ms % 1_000 === 0 || ms > this.#loadedMs || ms < this.#loadedMs - WRITE_MS_MAX)
    if (isNew) this.#loadedMs = times.reduce((a, b) => Math.max(a, b))
    return isNew
  }
}

function statsOf(path: string): Stats | undefined {
  return tryOr(() => lstatSync(path), undefined)
}

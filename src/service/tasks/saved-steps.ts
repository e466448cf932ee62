import { formatBytes } from '../../base/binary/bytes.ts'
import {
  type AttemptStart,
  bytesInMessage,
  bytesOfEntry,
  type TaskEntry,
  STEP_NAME_CHARACTERS_MAX,
  STEPS_MAX,
  TASK_BYTES_MAX,
} from './attempt.ts'
import { misuseError } from './task-error.ts'

const SPLIT_IT = 'Split the work: let a task do one part, and queue another task for the rest'

/** A task's history as one attempt sees it. It knows which names the handler has used, and which signals it has taken. */
export class SavedSteps {
  readonly #saved = new Map<string, { entry: TaskEntry; position: number }>()
  /** The signals that no `waitFor` has taken yet, by name and in the order of their arrival. */
  readonly #signals: Map<string, TaskEntry[]>
  readonly #used = new Set<string>()
  readonly #waitCounts = new Map<string, number>()
  readonly #history: readonly TaskEntry[]
  #turns: { atMs: number; position: number; resolve: () => void }[] = []
  #bytes: number

  constructor({ history, params }: AttemptStart) {
    this.#history = history
    this.#bytes = history.reduce((sum, entry) => sum + bytesOfEntry(entry), bytesInMessage(params))
    this.#signals = Map.groupBy(
      history.filter(({ kind }) => kind === 'signal'),
      ({ name }) => name,
    )
    for (const [position, entry] of history.entries())
      if (entry.kind !== 'signal') this.#saved.set(entry.name, { entry, position })
  }

  /**
   * Notes that the handler has reached a step. A task may wait for one signal several times, so each further wait gets a number.
   * @returns the name of its entry, and the entry if it is saved
   * @throws {RpcError} P2P_TASK_INVALID
   */
  reach(kind: TaskEntry['kind'], written: unknown): { name: string; saved: TaskEntry | undefined } {
    if (typeof written !== 'string' || written === '' || written.length > STEP_NAME_CHARACTERS_MAX)
      throw misuseError(
        `The first argument of a step must be its name, with 1 to ${STEP_NAME_CHARACTERS_MAX} characters`,
      )

    const name = kind === 'wait' ? this.#nameOfWait(written) : written
    if (this.#used.has(name))
      throw misuseError(`Two steps are named "${name}". Give each its own name. In a loop, add the item's ID to it`)
    if (this.#used.size >= STEPS_MAX) throw misuseError(`A task can have at most ${STEPS_MAX} steps. ${SPLIT_IT}`)
    this.#used.add(name)

    const saved = this.#saved.get(name)?.entry
    if (!saved || saved.kind === kind) return { name, saved }
    throw misuseError(`"${name}" is saved as a ${saved.kind}, but the code now makes it a ${kind}. Give it a new name`)
  }

  /** Lets the handler try a step again that has just failed. */
  release(name: string): void {
    this.#used.delete(name)
  }

  takeSignal(name: string): TaskEntry | undefined {
    return this.#signals.get(name)?.shift()
  }

  /** Counts an entry that is about to be saved. @throws {RpcError} P2P_TASK_INVALID if the task would be too large */
  count(entry: TaskEntry): void {
    this.#bytes += bytesOfEntry(entry)
    if (this.#bytes <= TASK_BYTES_MAX) return

    const limit = formatBytes(TASK_BYTES_MAX)
    throw misuseError(`With step "${entry.name}", the task's parameters and saved values exceed ${limit}. ${SPLIT_IT}`)
  }

  /** Resolves for a saved entry. Entries that are reached together resolve in their first order, so that `Promise.race` has the same winner. */
  replay(name: string): Promise<void> {
    return this.#inOrder(0, this.#saved.get(name)?.position ?? 0)
  }

  /** Resolves for a wait that is over, but not saved yet. Of those that are reached together, the one that ended first resolves first. */
  turnOf(endedMs: number, signal: TaskEntry | undefined): Promise<void> {
    return this.#inOrder(endedMs, signal ? this.#history.indexOf(signal) : 0)
  }

  #inOrder(atMs: number, position: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#turns.push({ atMs, position, resolve }) > 1) return

      queueMicrotask(() => {
        const turns = this.#turns.sort((a, b) => a.atMs - b.atMs || a.position - b.position)
        this.#turns = []
        for (const each of turns) each.resolve()
      })
    })
  }

  #nameOfWait(signal: string): string {
    const count = (this.#waitCounts.get(signal) ?? 0) + 1
    this.#waitCounts.set(signal, count)
    return count === 1 ? signal : `${signal} (${count})`
  }
}

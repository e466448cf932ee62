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
  /** The signals that no `waitFor` has taken yet, in the order of their arrival. */
  readonly signals: TaskEntry[]
  /** The signal that each saved wait has taken. */
  readonly #taken = new Map<TaskEntry, TaskEntry | undefined>()
  readonly #used = new Set<string>()
  readonly #waitCounts = new Map<string, number>()
  #turns: { position: number; resolve: () => void }[] = []
  #bytes: number

  constructor({ history, params }: AttemptStart) {
    this.#bytes = history.reduce((sum, entry) => sum + bytesOfEntry(entry), bytesInMessage(params))
    this.signals = history.filter(({ kind }) => kind === 'signal')
    const signalNames = new Set(this.signals.map(({ name }) => name))

    for (const [position, entry] of history.entries()) {
      const { kind, name, isTimedOut } = entry
      if (kind !== 'signal') this.#saved.set(keyOf(kind, name), { entry, position })
      if (kind === 'wait' && !isTimedOut)
        this.#taken.set(entry, this.takeSignal(signalNames.has(name) ? name : name.replace(/ \(\d+\)$/, '')))
    }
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
    const key = keyOf(kind, name)
    if (this.#used.has(key))
      throw misuseError(`Two steps are named "${name}". Give each its own name. In a loop, add the item's ID to it`)
    if (this.#used.size >= STEPS_MAX) throw misuseError(`A task can have at most ${STEPS_MAX} steps. ${SPLIT_IT}`)
    this.#used.add(key)

    const saved = this.#saved.get(key)?.entry
    if (!saved || saved.kind === kind) return { name, saved }
    throw misuseError(`"${name}" is saved as a ${saved.kind}, but the code now makes it a ${kind}. Give it a new name`)
  }

  /** Lets the handler try a step again that has just failed. */
  release(name: string): void {
    this.#used.delete(keyOf('step', name))
  }

  takeSignal(name: string): TaskEntry | undefined {
    const index = this.signals.findIndex((signal) => signal.name === name)
    return index === -1 ? undefined : this.signals.splice(index, 1)[0]
  }

  /** Returns the JSON that a saved step or wait has returned. */
  valueOf(saved: TaskEntry): string | undefined {
    return (this.#taken.get(saved) ?? saved).value
  }

  /** Counts an entry that is about to be saved. @throws {RpcError} P2P_TASK_INVALID if the task would be too large */
  count(entry: TaskEntry): void {
    this.#bytes += bytesOfEntry(entry)
    if (this.#bytes <= TASK_BYTES_MAX) return

    const limit = formatBytes(TASK_BYTES_MAX)
    throw misuseError(`With step "${entry.name}", the task's parameters and saved values exceed ${limit}. ${SPLIT_IT}`)
  }

  /** Resolves for a saved entry. Entries that are reached together resolve in their first order, so that `Promise.race` has the same winner. */
  replay({ kind, name }: TaskEntry): Promise<void> {
    const position = this.#saved.get(keyOf(kind, name))?.position ?? 0
    return new Promise((resolve) => {
      if (this.#turns.push({ position, resolve }) > 1) return

      queueMicrotask(() => {
        const turns = this.#turns.sort((a, b) => a.position - b.position)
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

/** A wait is named after its signal, so a step may have the same name. */
function keyOf(kind: TaskEntry['kind'], name: string): string {
  return `${kind === 'wait' ? kind : 'step'} ${name}`
}

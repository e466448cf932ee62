import { RoundRobin } from '../services/fair-share.ts'

export interface SemaphoreOptions {
  /** Maximum number of waiting tasks. Unlimited by default. */
  waitingMax?: number
  /** Creates the error that is thrown when the queue is full. */
  full?: () => Error
}

/** Limits the number of concurrent tasks. Further tasks wait in FIFO order, except that projects take turns. */
export class Semaphore {
  #free: number
  readonly #waitingMax: number
  readonly #full: () => Error
  /** The project of each waiting task. */
  readonly #waiting = new Map<() => void, string | undefined>()
  readonly #turns = new RoundRobin()

  constructor(places: number, { waitingMax = Infinity, full = tooMany }: SemaphoreOptions = {}) {
    this.#free = places
    this.#waitingMax = waitingMax
    this.#full = full
  }

  /** Whether another task would have to wait. */
  get isFull(): boolean {
    return this.#free === 0
  }

  /** @throws the error from `full`, the signal's reason if it aborts while the task is waiting, or the task's own error */
  run<T>(task: () => Promise<T>, signal?: AbortSignal, project?: string): Promise<T> {
    if (this.#free === 0) return this.#turn(signal, project).then(() => this.#use(task))
    this.#free--
    return this.#use(task)
  }

  #use<T>(task: () => Promise<T>): Promise<T> {
    return Promise.try(task).finally(() => {
      // Hand the slot directly to the next task, so that a new task cannot jump the queue.
      const [first] = this.#waiting
      const [next] =
        (first?.[1] === undefined ? first : this.#turns.next([...this.#waiting], ([, project = '']) => project)) ?? []
      if (next) next()
      else this.#free++
    })
  }

  #turn(signal: AbortSignal | undefined, project: string | undefined): Promise<void> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#waiting.size >= this.#waitingMax) return Promise.reject(this.#full())
    return new Promise((resolve, reject) => {
      const enter = (): void => {
        this.#waiting.delete(enter)
        signal?.removeEventListener('abort', onAbort)
        resolve()
      }
      const onAbort = (): void => {
        this.#waiting.delete(enter)
        reject(signal?.reason)
      }
      this.#waiting.set(enter, project)
      signal?.addEventListener('abort', onAbort, { once: true })
    })
  }
}

function tooMany(): Error {
  return new Error('Too many tasks are waiting')
}

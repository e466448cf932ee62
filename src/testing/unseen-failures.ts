import { findTasks, type NodeTasks } from '../tasks/index.ts'

const WARNINGS_MAX = 10

/** Warns of the failed tasks that a test has not looked at. No caller gets their errors, so the test would pass without a word. */
export class UnseenFailures {
  readonly #node: NodeTasks
  /** The IDs of the tasks that the test has seen, each with its number of failed attempts at that time. */
  readonly #seen = new Set<string>()

  constructor(node: NodeTasks) {
    this.#node = node
  }

  noteSeen(task: string, attempts: number): void {
    this.#seen.add(`${task} ${attempts}`)
  }

  /** Covers the tasks that a service has queued, and those for it. */
  async warnOf(service: string): Promise<void> {
    const queue = this.#node.queues.find(undefined)
    if (!queue) return

    const states = ['waiting', 'dead'] as const
    const { tasks } = await findTasks(queue, { states, services: [service] }, { limit: Infinity })
    let count = 0
    for (const { task, reason } of tasks.reverse()) {
      const { id, method, state, status } = task
      const { attempts = 0 } = status
      const isUnserved = state === 'ready' && reason.includes(' has no method ')
      if ((attempts === 0 && !isUnserved) || this.#seen.has(`${id} ${attempts}`)) continue

      this.noteSeen(id, attempts)
      const message = `A task for ${method} ${isUnserved ? 'cannot start' : 'has failed'}: ${reason}`
      const detail = 'If the test expects this, check the task with tasks.get, tasks.result or tasks.list.'
      if (count++ < WARNINGS_MAX) process.emitWarning(message, { type: 'p2p-core', detail })
    }
  }
}

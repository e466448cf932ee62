import { type Clock, isoTime } from '../../base/time.ts'
import type { TaskOf, TaskResult } from '../contract/backup-task.ts'

export interface IdleLogsNeeds {
  clock: Pick<Clock, 'wallMs'>
  /** Asks an idle copy for a text that changes with every commit and restart. Other servers have none. Never rejects. */
  idleMarkOf?: (service: string) => Promise<string | undefined>
}

/** Repeats the finding that a database has no new log, without starting its tools, for as long as it commits nothing. */
export class IdleLogs {
  readonly #needs: IdleLogsNeeds
  /** The server's mark and the task that last found nothing to store, by service. */
  readonly #unchanged = new Map<string, string>()

  constructor(needs: IdleLogsNeeds) {
    this.#needs = needs
  }

  async unlessIdle(task: TaskOf<'store_log'>, store: () => Promise<TaskResult>): Promise<TaskResult> {
    const { service, chain, token, stored } = task
    // Without a position, the leader asks for the repository to be read.
    if (token === undefined || stored === undefined) return store()

    // In this order, no commit can slip in between the time, the mark and the finding.
    const time = isoTime(this.#needs.clock.wallMs())
    const mark = await this.#needs.idleMarkOf?.(service)
    const key = JSON.stringify([mark, chain, token, stored])
    if (this.#unchanged.get(service) === key) return { log: { time, is_changed: false, token, stored } }

    this.#unchanged.delete(service)
    const result = await store()
    if (mark !== undefined && result.log?.is_changed === false) this.#unchanged.set(service, key)
    return result
  }
}

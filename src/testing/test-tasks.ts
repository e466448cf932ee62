import { RpcError } from '../base/errors.ts'
import {
  createTaskClient,
  type StandaloneService,
  storedValue,
  type TaskInfo,
  type TaskState,
} from '../service/index.ts'
import type { ServiceProxy, TaskClient } from '../service/sdk/index.ts'
import { TASK_STATES } from '../tasks/contract/task-filters.ts'
import { findTasks, readContents } from '../tasks/index.ts'
import { principalOf } from './test-node.ts'
import type { TestQueue } from './test-queue.ts'

/** A task as a test lists it. */
export interface TestTask extends TaskInfo {
  params: unknown
  /** The options with which it was queued. */
  id?: string
  key?: string
}

/** `service.tasks` for a test. `signal` and `cancel` resolve once the task has reacted. With a `SimulatedClock`, `result` does not wait for time to pass. */
export interface TestTasks extends TaskClient {
  /** Lists the tasks that the service has queued, and those for it, oldest first. `method` is as `service/method`. */
  list(filter?: { method?: string; state?: TaskState }): Promise<TestTask[]>
}

export function testTasksOf(queue: TestQueue, service: StandaloneService): TestTasks {
  const client = createTaskClient((): ServiceProxy => service.proxyOf(principalOf(service.name)))

  async function get(task: string): Promise<TaskInfo> {
    const info = await client.get(task)
    queue.failures.noteSeen(task, info.attempts)
    return info
  }

  return {
    ...client,
    get,
    async result(task, options) {
      if (queue.isClockSimulated) {
        await queue.settled()
        requireFinished(await get(task))
      }
      return client.result(task, options).finally(() => get(task).catch(() => {}))
    },
    async list({ method, state } = {}) {
      queue.requireOpen()
      await queue.applyCommitted()
      const stored = await queue.node.queues.existing(undefined)
      if (!stored) return []

      const filter = { states: state === undefined ? TASK_STATES : [state], method, services: [service.name] }
      const found = await findTasks(stored, filter, { limit: Infinity })
      const tasks = found.tasks.map(({ task }) => task).sort((a, b) => a.seq - b.seq)
      const contents = await readContents(
        stored.store,
        tasks.map(({ id }) => id),
      )

      const listed: TestTask[] = []
      for (const { id: task, request } of tasks) {
        const { name: id, key } = request ?? {}
        const params = storedValue(contents.get(task)?.params)
        listed.push({
          ...(await get(task)),
          params,
          ...(id !== undefined && { id }),
          ...(key !== undefined && { key }),
        })
      }
      return listed
    },
  }
}

/** Nothing would advance the clock while the test waits. */
function requireFinished({ task, method, state, reason, waitsFor }: TaskInfo): void {
  if (state === 'succeeded' || state === 'dead' || state === 'cancelled') return

  const why = waitsFor ? `waits for the signal ${waitsFor.join(' or ')}` : `is ${state}${reason && ` (${reason})`}`
  const message = `Task ${task} of ${method} has no result yet: it ${why}. First send its signal, or advance the clock with clock.run`
  throw new RpcError('P2P_RPC_DEADLINE_EXCEEDED', message, { task, state })
}

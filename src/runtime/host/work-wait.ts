import { hasWork, type RunningWork, totalWork } from '../../base/services/running-work.ts'
import { type Clock, waitAtMost } from '../../base/time.ts'
import type { InstanceSupervisor } from './instance-supervisor.ts'

/** A limited wait for the tasks and calls that instances are running. They take no new tasks meanwhile, but go on serving calls and requests. */
export class WorkWait {
  /** What was running when the wait began. */
  readonly work: RunningWork
  readonly limitMs: number
  readonly #clock: Clock
  readonly #instances: readonly InstanceSupervisor[]
  readonly #resumes: (() => void)[]
  readonly #cutShort = Promise.withResolvers<void>()

  /** @param limitMs a longer `stopTimeoutMs` of a busy instance raises it from `usual`, up to `max` */
  constructor(clock: Clock, instances: readonly InstanceSupervisor[], limitMs: { usual: number; max: number }) {
    const stopTimesMs = instances.filter(({ work }) => hasWork(work)).map(({ stopTimeoutMs }) => stopTimeoutMs)

    this.work = totalWork(instances.map(({ work }) => work))
    this.limitMs = Math.min(limitMs.max, Math.max(limitMs.usual, ...stopTimesMs))
    this.#clock = clock
    this.#instances = instances
    this.#resumes = instances.flatMap(({ run }) => run?.tasks?.pause() ?? [])
  }

  /**
   * Waits until the work has finished or the time is up. An instance that is stopped afterwards does not wait for its tasks again.
   * @returns what has not finished
   * @throws the abort reason
   */
  async ended(signal?: AbortSignal): Promise<RunningWork> {
    const left = { tasks: 0, calls: 0 }
    if (!hasWork(this.work)) return left

    const runs = this.#instances.flatMap(({ run }) => run ?? [])
    const calls = runs.flatMap((run) => run.calls?.running() ?? [])
    const finished = Promise.all([
      ...runs.flatMap(({ tasks }) => tasks?.idle() ?? []),
      ...calls.map(({ ended }) => ended),
    ])
    await waitAtMost<unknown>(this.#clock, this.limitMs, Promise.race([finished, this.#cutShort.promise]), signal)

    for (const { count } of calls) left.calls += count
    for (const { tasks } of runs) left.tasks += tasks?.abandon() ?? 0
    return left
  }

  cutShort(): void {
    this.#cutShort.resolve()
  }

  /** Lets the instances take tasks again, unless they have been stopped. */
  resume(): void {
    for (const resume of this.#resumes.splice(0)) resume()
  }
}

import { type Clock, type Timer, waitAtMost } from '../../base/time.ts'
import type { FinishingInstance } from '../service-spec.ts'
import type { InstanceSupervisor } from './instance-supervisor.ts'

/** How many replaced instances may live on for each current one. */
const PER_INSTANCE_MAX = 4
/** Most instances exit within this time, and are never listed as finishing. */
const USUAL_EXIT_MS = 5_000
const REVIEW_MS = 1_000

/** The replaced instances of a pool that are still finishing their work. They count for neither health nor placement. */
export class FinishingInstances {
  readonly #clock: Clock
  readonly #onChange: () => void
  /** Oldest first. */
  readonly #instances = new Set<InstanceSupervisor>()
  #review: Timer | undefined
  #reported = ''

  /** @param onChange called when {@link facts} has changed */
  constructor(clock: Clock, onChange: () => void) {
    this.#clock = clock
    this.#onChange = onChange
  }

  get all(): InstanceSupervisor[] {
    return [...this.#instances]
  }

  facts(): FinishingInstance[] {
    return this.all.map((instance) => {
      const { id, generation } = instance.facts()
      return { id, generation, ...instance.work }
    })
  }

  /**
   * Retires instances. Resolves when each has exited, or is listed here.
   * @param currentCount how many instances the service has without them
   */
  async add(instances: readonly InstanceSupervisor[], currentCount: number): Promise<void> {
    await Promise.all(instances.map((instance) => this.#retire(instance)))

    const countMax = PER_INSTANCE_MAX * Math.max(currentCount, instances.length)
    const reason = `more than ${countMax} old instances of its service are still finishing their work`
    if (instances.length > 0) for (const instance of this.all.slice(0, -countMax)) instance.evict(reason)
  }

  async #retire(instance: InstanceSupervisor): Promise<void> {
    const exited = instance.retire().then(() => true)
    if (instance.work.tasks === 0 && (await waitAtMost(this.#clock, USUAL_EXIT_MS, exited))) return

    this.#instances.add(instance)
    this.#review ??= this.#clock.every(REVIEW_MS, () => this.#reportChange(), { coalesce: true })
    void exited.then(() => this.#delete(instance))
  }

  #delete(instance: InstanceSupervisor): void {
    this.#instances.delete(instance)
    if (this.#instances.size === 0) {
      this.#review?.cancel()
      this.#review = undefined
    }
    this.#onChange()
  }

  #reportChange(): void {
    const facts = JSON.stringify(this.facts())
    if (facts === this.#reported) return

    this.#reported = facts
    this.#onChange()
  }
}

import type { InstanceRun } from '../drivers/instance-run.ts'
import type { InstanceSupervisor } from './instance-supervisor.ts'

/** Larger than any instance's number of in-flight calls. */
const UNHEALTHY_PENALTY = 1_000_000

/** Chooses the instance of a service that gets the next call. */
export class LeastBusy {
  #rotation = 0

  /** Prefers healthy instances, then the fewest in-flight calls. Ties are broken round-robin. */
  of(ready: readonly InstanceSupervisor[]): InstanceRun | undefined {
    let best: InstanceRun | undefined
    let bestLoad = Infinity
    const start = ready.length > 1 ? this.#rotation++ : 0
    for (let i = 0; i < ready.length; i++) {
      const instance = ready[(start + i) % ready.length] as InstanceSupervisor
      const run = instance.run
      if (!run) continue
      const load = run.callsInFlight + (ready.length > 1 && !instance.isHealthy ? UNHEALTHY_PENALTY : 0)
      if (load >= bestLoad) continue
      best = run
      bestLoad = load
    }
    return best
  }
}

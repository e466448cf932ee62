import type { Hold } from '../../contract/deployment.ts'
import type { ServicePlan } from '../../plan/index.ts'
import type { DesiredState } from '../desired-state.ts'
import type { Reconciler } from '../reconciler.ts'

/** Keeps services stopped for an operation. Unlike the user's `stop`, a hold creates no generation, and ends with its operation. */
export class Holds {
  readonly #needs: { state: DesiredState; reconciler: Reconciler }

  constructor(needs: { state: DesiredState; reconciler: Reconciler }) {
    this.#needs = needs
  }

  /** Does not wait for the instances to exit. Services that are not deployed are ignored. */
  place(services: readonly string[], hold: Hold): Promise<void> {
    return this.#change(
      (plan) => services.includes(plan.service) && plan.hold?.operation !== hold.operation,
      (plan) => ({ ...plan, hold }),
    )
  }

  /** Ends the holds that match. */
  release(matches: (hold: Hold, service: string) => boolean): Promise<void> {
    return this.#change(
      ({ hold, service }) => hold !== undefined && matches(hold, service),
      ({ hold: _hold, ...plan }) => plan,
    )
  }

  async #change(applies: (plan: ServicePlan) => boolean, change: (plan: ServicePlan) => ServicePlan): Promise<void> {
    const { state, reconciler } = this.#needs
    if (!state.plans().some(applies)) return
    await reconciler.inTurn(async () => {
      await state.setPlans(state.plans().filter(applies).map(change))
      await reconciler.passOrRetry()
    })
  }
}

/*
 * Checks how often something happens in a simulation, with Wald's sequential probability ratio test. A fixed number of trials and a threshold
 * would fail whenever a sample is unlucky. This takes more trials until the evidence is clear.
 */

/** Upper bounds: for rejecting the usual rate, and for accepting a rate at the limit. Higher rates are accepted far less often. */
const FALSE_ALARM_PROBABILITY = 1e-6
const MISS_PROBABILITY = 0.1

export interface RateLimit {
  /** The rate that a long run has measured, rounded up. */
  usual: number
  limit: number
  trialsMin: number
}

/** @param happens runs the trial with this index */
export async function measureRate(
  { usual, limit, trialsMin }: RateLimit,
  happens: (index: number) => Promise<boolean>,
) {
  let events = 0
  // How much more likely the trials so far are at the limit than at the usual rate, as a logarithm.
  let evidence = 0

  for (let trials = 1; ; trials++) {
    if (await happens(trials - 1)) {
      events++
      evidence += Math.log(limit / usual)
    } else {
      evidence += Math.log((1 - limit) / (1 - usual))
    }

    if (evidence >= -Math.log(FALSE_ALARM_PROBABILITY)) return { isBelowLimit: false, events, trials }
    if (evidence <= Math.log(MISS_PROBABILITY) && trials >= trialsMin) return { isBelowLimit: true, events, trials }
  }
}

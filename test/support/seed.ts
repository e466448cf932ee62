/*
 * The seed of every generated test. It is fixed, so that a test passes or fails the same way in every run. P2P_TEST_SEED selects another, and
 * `npm run test:explore` tries fresh ones on each test file that imports this file, directly or not.
 */
const text = process.env['P2P_TEST_SEED'] ?? '1'
if (!/^\d{1,9}$/.test(text)) throw new Error(`Invalid P2P_TEST_SEED "${text}": expected a number of up to 9 digits`)

export const SEED = Number(text)

/** Returns consecutive seeds that start at {@link SEED}, so that P2P_TEST_SEED set to a failing one replays that one first. */
export function seeds(count: number): number[] {
  return Array.from({ length: count }, (_, index) => SEED + index)
}

/** Set for every seed but the usual one. A test that would only repeat itself with that seed then tries more combinations. */
export const IS_EXPLORING = SEED !== 1

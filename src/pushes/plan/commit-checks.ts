/* Decides whether the checks of a commit let its push proceed. See docs/adr/0060-pushes.md. */
import { cutText } from '../../base/text/cut-text.ts'
import { MINUTE_MS } from '../../base/time.ts'
import { ALL_CHECKS, STATUS_PREFIX } from '../contract/push-text.ts'
import { matchesPattern, type Push } from './pushes.ts'

const WAIT_MINUTES_MAX = 60
/** A check may appear only after another has passed, so a pattern's checks must stay passed for this long. */
const SETTLE_MS = 20_000
/** After this long, a check that is run again no longer deploys its push. */
const RERUN_MS_MAX = 24 * 60 * MINUTE_MS
const READ_INTERVAL_MS_MAX = 10 * MINUTE_MS
/** The interval between reads is this share of the time that a push has spent in its state. */
const READ_INTERVAL_SHARE = 0.1
const SHOWN = { namesMax: 5, nameCharactersMax: 80 } as const

/** The latest run of a commit status, job or workflow. */
export interface Check {
  name: string
  /** `ignored` has not run or is allowed to fail, so it neither passes nor blocks a commit. */
  state: 'passed' | 'failed' | 'pending' | 'ignored'
  /** The branch for which it has run, if the forge says so. */
  branch?: string | undefined
  /** Set if something other than the commit has started it, such as a user. It counts only for a name that matches no other check. */
  needsName?: true
}

export interface ChecksVerdict {
  /** `unknown` means that the forge gave no usable response. */
  state: 'passed' | 'settling' | 'failed' | 'pending' | 'unknown'
  reason: string
}

/** A commit passes if each pattern matches a check that has passed, and none that has failed or has yet to end. */
export function judgeChecks(patterns: readonly string[], branch: string, reported: readonly Check[]): ChecksVerdict {
  const checks = checksFor(branch, reported)
  const matching = (pattern: string): Check[] => {
    const matches = checks.filter(({ name }) => matchesPattern(pattern, name))
    const usual = matches.filter(({ needsName }) => !needsName)
    return usual.length > 0 || pattern === ALL_CHECKS ? usual : matches
  }
  const required = patterns.flatMap(matching)

  const failed = required.filter(({ state }) => state === 'failed')
  if (failed.length > 0) return { state: 'failed', reason: `Failed: ${namesOf(failed)}` }

  const pending = required.filter(({ state }) => state === 'pending')
  if (pending.length > 0) return { state: 'pending', reason: `Not finished: ${namesOf(pending)}` }

  const unmet = patterns.find((pattern) => !matching(pattern).some(({ state }) => state === 'passed'))
  if (unmet === undefined) return { state: 'passed', reason: `Passed: ${namesOf(required)}` }

  if (matching(unmet).length > 0)
    return { state: 'pending', reason: `Skipped or allowed to fail: ${namesOf(matching(unmet))}` }
  if (unmet === ALL_CHECKS || checks.length === 0) return { state: 'pending', reason: 'The commit has no checks yet' }
  return { state: 'pending', reason: `No check matches "${unmet}" yet. The commit has: ${namesOf(checks)}` }
}

/** Drops the statuses of deploys. Runs for other branches count only if this branch has none, as after a fast-forward. */
function checksFor(branch: string, reported: readonly Check[]): Check[] {
  const checks = reported.filter(({ name }) => !name.startsWith(STATUS_PREFIX))
  if (!checks.some((check) => check.branch === branch)) return checks

  return checks.filter((check) => (check.branch ?? branch) === branch)
}

function namesOf(checks: readonly Check[]): string {
  const names = [...new Set(checks.map(({ name }) => cutText(name, SHOWN.nameCharactersMax)))].sort()
  const hidden = names.length - SHOWN.namesMax
  return names.slice(0, SHOWN.namesMax).join(', ') + (hidden > 0 ? ` and ${hidden} more` : '')
}

/** Holds back a pass while further checks may still appear. @param passedForMs since the first of consecutive passes */
export function settled(verdict: ChecksVerdict, patterns: readonly string[], passedForMs: number): ChecksVerdict {
  const isOpenEnded = patterns.some((pattern) => pattern.includes('*'))
  if (verdict.state !== 'passed' || !isOpenEnded || passedForMs >= SETTLE_MS) return verdict

  return { state: 'settling', reason: `${verdict.reason}. Waiting briefly, in case more checks start` }
}

/** Returns a push that awaits its checks as a verdict leaves it. `atMs` changes only with its state. */
export function afterChecks(push: Push, { state, reason }: ChecksVerdict, nowMs: number): Push {
  const become = (checks: Push['checks'], next: Push['state'], message?: string): Push =>
    checks === push.checks
      ? { ...push, message }
      : { ...push, checks, state: next, message, atMs: nowMs, isReported: false }

  if (state === 'passed') return become('passed', 'waiting')
  if (state === 'failed') return become('failed', 'failed', reason)
  if (state === 'settling') return become('pending', 'waiting', reason)
  if (push.checks === 'failed') return state === 'unknown' ? push : become('pending', 'waiting', reason)

  const isLate = push.checks === 'timeout' || nowMs - push.atMs >= WAIT_MINUTES_MAX * MINUTE_MS
  if (isLate)
    return become('timeout', 'failed', `The checks did not pass within ${WAIT_MINUTES_MAX} minutes. ${reason}`)
  return become('pending', 'waiting', reason)
}

/** Reads become rarer as a push ages, so that abandoned branches do not use up the forge's rate limit. */
export function isReadDue({ state, atMs }: Push, readAtMs: number, nowMs: number): boolean {
  const ageMs = Math.max(0, nowMs - atMs)
  if (state === 'failed' && ageMs > RERUN_MS_MAX) return false

  return nowMs - readAtMs > Math.min(ageMs * READ_INTERVAL_SHARE, READ_INTERVAL_MS_MAX)
}

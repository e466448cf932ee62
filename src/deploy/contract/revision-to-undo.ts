import { HOUR_MS } from '../../base/time.ts'
import type { RevisionStatus } from './project.ts'
import type { TrialRevision } from './trial.ts'

/**
 * Chooses what `p2p undo` means without a number: a change that has failed its trial and is still in effect, or else the
 * latest. A later deploy may have been the fix, and so may a value that was set more than an hour after the failure.
 * Both lists are newest first.
 */
export function revisionToUndo(
  revisions: readonly Pick<RevisionStatus, 'number' | 'kind'>[],
  trials: readonly TrialRevision[],
): number | undefined {
  const succeeded = trials.filter(({ hasSucceeded }) => hasSucceeded)
  const setsValues = ({ number }: TrialRevision): boolean => {
    const { kind } = revisions.find((each) => each.number === number) ?? {}
    return kind === 'variables' || kind === 'secrets'
  }

  const failed = succeeded.find(({ failure, isWithdrawn }) => {
    if (!failure || isWithdrawn) return false
    const since = succeeded.filter(({ endedAtMs }) => endedAtMs >= failure.atMs)
    return since.every((later) => setsValues(later) && later.endedAtMs - failure.atMs < HOUR_MS)
  })
  return (failed ?? succeeded[0])?.number
}

import { isVersion } from '../../contract/project.ts'
import { type ChangeEffect, TAKES_BACK, UNKNOWN_EFFECTS } from '../../contract/undo-verdict.ts'
import type { Revision } from '../projects/project-store.ts'
import { hasFailedCode, isValueChange } from '../projects/revisions.ts'

/**
 * Lists the effects that undoing a revision would meet: its own, and those of the other revisions that go with it.
 * @param history newest first
 */
export function effectsToUndo(revision: Revision, history: readonly Revision[]): ChangeEffect[] {
  const earlier = history.filter(({ number, state }) => number < revision.number && state === 'succeeded')
  const [previous] = earlier
  if (!previous) return [{ kind: 'has-no-predecessor', text: 'is the first revision' }]
  if (revision.kind === 'release') return [{ kind: 'has-no-predecessor', text: 'has changed only data' }]

  const effects = [...(revision.effects ?? UNKNOWN_EFFECTS)]
  if (revision.undoes !== undefined || revision.rollbackTo !== undefined) effects.unshift(TAKES_BACK)
  if (isValueChange(revision)) return effects

  if (previous.siteFailure || hasFailedCode(previous, history))
    effects.push({ kind: 'replaces-failure', text: 'replaces code that has failed its trial too' })

  // Earlier code also meets the data that other deploys have left, even failed ones. A rollback keeps the values.
  const version = earlier.find(isVersion) ?? previous
  const isMet = (other: Revision): boolean =>
    other.number > revision.number || (other.number > version.number && other.state === 'failed')
  for (const other of history.filter((each) => isMet(each) && !isValueChange(each)))
    for (const effect of other.effects ?? UNKNOWN_EFFECTS) effects.push({ ...effect, revision: other.number })
  return effects
}

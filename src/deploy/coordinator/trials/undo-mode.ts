import type { ComparisonRow } from '../../contract/comparison.ts'
import { keepsFile, type ProjectRequest } from '../../contract/project.ts'
import type { Revision } from '../projects/project-store.ts'

/** Returns the `undo` of a request's revision. Only a project file sets it, and every other change keeps it. */
export function undoModeOf(request: ProjectRequest, current: Revision['undo']): Revision['undo'] {
  // A preview exists to show its commit, even a broken one.
  if (request.preview) return undefined
  return keepsFile(request) || request.rollback ? current : request.undo
}

/** Returns the row of a plan that turns automatic undo on or off. */
export function compareUndoModes(request: ProjectRequest, history: readonly Revision[]): ComparisonRow[] {
  const latest = history.find(({ state }) => state === 'succeeded')
  const current = latest?.undo ?? 'manual'
  const after = undoModeOf(request, latest?.undo) ?? 'manual'
  return latest && current !== after ? [{ kind: 'setting', subject: 'Undo after a failed trial', current, after }] : []
}

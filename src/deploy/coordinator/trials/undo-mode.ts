import type { ComparisonRow } from '../../contract/comparison.ts'
import { keepsFile, type ProjectRequest } from '../../contract/project.ts'
import type { Revision } from '../projects/project-store.ts'
import { type ChangeEffect, withUndoRow } from '../../contract/undo-verdict.ts'

/** Returns the `undo` of a request's revision. Only a project file sets it, and every other change keeps it. */
export function undoModeOf(request: ProjectRequest, current: Revision['undo']): Revision['undo'] {
  // A preview exists to show its commit, even a broken one.
  if (request.preview) return undefined
  return keepsFile(request) || request.rollback ? current : request.undo
}

/** Adds the rows of a plan that turn automatic undo on or off, or say that it will not apply to this change. */
export function withUndoRows(
  rows: readonly ComparisonRow[],
  request: ProjectRequest,
  history: readonly Revision[],
  effects: readonly ChangeEffect[],
): ComparisonRow[] {
  const latest = history.find(({ state }) => state === 'succeeded')
  if (!latest) return [...rows]

  const current = latest.undo ?? 'manual'
  const after = undoModeOf(request, latest.undo) ?? 'manual'
  // Nobody expects the cluster to undo a rollback, or a change that does nothing.
  const mayBeUndone = after === 'auto' && request.actor === undefined && rows.length > 0
  const all = mayBeUndone ? withUndoRow(rows, effects) : [...rows]
  if (current !== after) all.push({ kind: 'setting', subject: 'Undo after a failed trial', current, after })
  return all
}

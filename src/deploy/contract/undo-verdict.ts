import type { ComparisonRow } from './comparison.ts'

/* The one decision whether a change may be taken back. See docs/adr/0091-one-verdict.md. */

export type UndoAnswer = 'go' | 'ask' | 'refuse'

/** Who wants to take a change back. */
export type UndoActor =
  /** `undo: auto`, after the change has been accepted. */
  | 'trial'
  /** A deploy or an update that has failed after some of its rollouts had succeeded. */
  | 'failure'
  /** A change of variables or secrets that one service has refused, and that is therefore never accepted. */
  | 'refusal'
  /** A user who cancels the change while it runs, and cannot be asked anything else. */
  | 'cancellation'
  /** A user who rolls back or undoes, and sees the plan first. */
  | 'user'

const ANSWERS = {
  // A plan tells a user that the data stays migrated, and the previous version has run beside the migration.
  'runs-release': { trial: 'ask', failure: 'ask', refusal: 'ask', cancellation: 'go', user: 'go' },
  'runs-job': { trial: 'ask', failure: 'ask', refusal: 'ask', cancellation: 'go', user: 'go' },
  'converts-data': { trial: 'ask', failure: 'ask', refusal: 'ask', cancellation: 'ask', user: 'ask' },
  'moves-writes': { trial: 'ask', failure: 'ask', refusal: 'ask', cancellation: 'ask', user: 'ask' },
  // The service that refuses a value still has the previous one, so that was never withdrawn.
  'withdraws-access': { trial: 'ask', failure: 'ask', refusal: 'go', cancellation: 'go', user: 'ask' },
  // A rollback keeps the copies, but the return to an exact generation would not.
  'changes-copies': { trial: 'go', failure: 'ask', refusal: 'ask', cancellation: 'ask', user: 'go' },
  intended: { trial: 'ask', failure: 'ask', refusal: 'go', cancellation: 'go', user: 'go' },

  // These concern the change's place in the history.
  unknown: { trial: 'ask', failure: 'ask', refusal: 'go', cancellation: 'go', user: 'go' },
  'takes-back': { trial: 'ask', failure: 'go', refusal: 'go', cancellation: 'go', user: 'go' },
  'replaces-failure': { trial: 'ask', failure: 'go', refusal: 'go', cancellation: 'go', user: 'ask' },
  'has-no-predecessor': {
    trial: 'refuse',
    failure: 'refuse',
    refusal: 'refuse',
    cancellation: 'refuse',
    user: 'refuse',
  },
} as const satisfies Record<string, Record<UndoActor, UndoAnswer>>

/** Something that a change does, and that matters to whoever takes it back. */
export interface ChangeEffect {
  kind: keyof typeof ANSWERS
  /** Absent if it is not the rollout of one service that has this effect. */
  service?: string | undefined
  /** Completes a sentence about the change, such as "replaces the secret KEY". It quotes no value. */
  text: string
  /** Set if it belongs to another revision than the one in question. */
  revision?: number | undefined
}

declare const CLEARED: unique symbol

/** A value that the verdict has let through. Whatever takes a change back without a user's request needs one. */
export type Cleared<Value> = Value & { readonly [CLEARED]: true }

export type UndoVerdict =
  | { answer: 'go'; clear<Value>(value: Value): Cleared<Value> }
  /** `reason` is a clause that can follow "because". `causes` are all the effects that have this answer. */
  | { answer: 'ask' | 'refuse'; reason: string; causes: readonly ChangeEffect[] }

export const INTENDED: ChangeEffect = { kind: 'intended', text: 'is marked as intended' }
export const TAKES_BACK: ChangeEffect = { kind: 'takes-back', text: 'has itself undone a change' }
export const UNKNOWN_EFFECTS: readonly ChangeEffect[] = [
  { kind: 'unknown', text: 'was made by an earlier release of P2P Core, so its effects are unknown' },
]

const UNDO_SUBJECT = 'If it fails its trial'

/** Decides whether an actor may take back changes with these effects. Automation acts only on `go`. */
export function undoVerdict(effects: readonly ChangeEffect[], actor: UndoActor): UndoVerdict {
  for (const answer of ['refuse', 'ask'] as const) {
    // A later release may have stored a kind that this one does not know.
    const causes = effects.filter(({ kind }) => (ANSWERS[kind] ?? ANSWERS.unknown)[actor] === answer)
    const [first] = causes
    if (!first) continue

    const subject = first.revision === undefined ? 'it' : `revision ${first.revision}`
    return { answer, reason: `${subject} ${first.text}`, causes }
  }
  return { answer: 'go', clear: (value) => value as Cleared<typeof value> }
}

/** Adds the row that says beforehand that `undo: auto` will not apply to a change, or replaces that row. */
export function withUndoRow(rows: readonly ComparisonRow[], effects: readonly ChangeEffect[]): ComparisonRow[] {
  const others = rows.filter(({ subject }) => subject !== UNDO_SUBJECT)
  const row = { kind: 'setting', subject: UNDO_SUBJECT } as const

  // Only the database can say afterwards whether a release command has changed it.
  const certain = undoVerdict(
    effects.filter(({ kind }) => kind !== 'runs-release'),
    'trial',
  )
  if (certain.answer !== 'go') return [...others, { ...row, after: `not undone, because ${certain.reason}` }]
  if (undoVerdict(effects, 'trial').answer === 'go') return [...rows]
  return [...others, { ...row, after: 'not undone, unless PostgreSQL shows that no data was migrated' }]
}

/** An operation on one register, as its client saw it. Every write has a value of its own; the register starts with the empty string. */
export type Recorded = { startMs: number; endMs: number } & (
  | { type: 'read'; value: string }
  /** A compare-and-set that succeeded. If its outcome is unknown, `endMs` is Infinity. */
  | { type: 'write'; from: string; value: string }
)

type Write = Extract<Recorded, { type: 'write' }>

/**
 * Checks a history for linearizability, and describes a violation if there is one. Because values are unique and every write names the value
 * that it replaces, the writes can have only one order. It remains to check that this order agrees with real time, so no search is needed.
 */
export function findViolation(history: readonly Recorded[]): string | undefined {
  const writes = new Map(history.flatMap((one) => (one.type === 'write' ? [[one.value, one] as const] : [])))
  const certain = history.filter(({ endMs }) => endMs < Infinity)
  // A write with an unknown outcome counts only if a later operation saw its value. Iterating a set visits the values added meanwhile.
  const seen = new Set(certain.map(({ value }) => value))
  const next = new Map<string, Write>()
  for (const value of seen) {
    if (value === '') continue
    const write = writes.get(value)
    if (!write) return `"${value}" was read, but its write was rejected or never sent`
    const rival = next.get(write.from)
    if (rival) return `"${write.from}" was replaced twice, by "${rival.value}" and by "${value}"`
    next.set(write.from, write)
    seen.add(write.from)
  }
  const positions = new Map([['', 0]])
  for (let write = next.get(''); write; write = next.get(write.value)) positions.set(write.value, positions.size)
  if (positions.size <= next.size) return 'some writes do not descend from the initial value'

  const rankOf = ({ type, value }: Recorded): number => 2 * (positions.get(value) ?? 0) + (type === 'read' ? 1 : 0)
  // Reads of the same value may take effect in any order; sorting them by start time is always one of the valid orders.
  const ordered = [...new Set([...certain, ...next.values()])].sort(
    (a, b) => rankOf(a) - rankOf(b) || a.startMs - b.startMs,
  )
  let latest: Recorded | undefined
  for (const one of ordered) {
    if (latest && one.endMs < latest.startMs) {
      return `the ${latest.type} of "${latest.value}" started after the ${one.type} of "${one.value}" had finished, but must precede it`
    }
    if (!latest || one.startMs > latest.startMs) latest = one
  }
  return undefined
}

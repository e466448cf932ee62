/** Lists at most `max` names and counts the rest, as in `a, b and 3 more`. */
export function firstNames(names: readonly string[], max = 5): string {
  const hidden = names.length - max
  return names.slice(0, max).join(', ') + (hidden > 0 ? ` and ${hidden} more` : '')
}

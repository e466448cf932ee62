/** Returns the name in a caller's label. Labels start with `person:` for service accounts too, so that prefix would mislead. */
export function actorName(label: string): string {
  return label.replace(/^(person|program):/, '')
}

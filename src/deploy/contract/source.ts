/** Maximum length of each text in a deployment's `source`. */
export const SOURCE_CHARACTERS_MAX = 255

/** Formats the commit that a deployment came from: `3f0a9c1`, or `3f0a9c1 (modified)`. */
export function commitText(source: { commit?: string; is_modified?: boolean } | undefined): string | undefined {
  return source?.commit && `${source.commit.slice(0, 7)}${source.is_modified ? ' (modified)' : ''}`
}

interface ShownRevision {
  number: number
  rollback_to?: number | undefined
  source?: { commit?: string; subject?: string; is_modified?: boolean } | undefined
  differing_services?: readonly string[]
}

/** Names a revision: `revision 5, a rollback to 3 (3f0a9c1 Fix the cart), except for shop-web`. */
export function revisionText({
  number,
  rollback_to: to,
  source,
  differing_services: others = [],
}: ShownRevision): string {
  const commit = [commitText(source), source?.subject].filter(Boolean).join(' ')
  const except = others.length > 0 ? `, except for ${others.join(', ')}` : ''
  return `revision ${number}${to === undefined ? '' : `, a rollback to ${to}`}${commit && ` (${commit})`}${except}`
}

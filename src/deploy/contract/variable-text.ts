import type { SnakeCased } from '../../base/json/field-names.ts'
import type { ListedVariable } from './project-variables.ts'

/** Says which services have a variable's value, and which do not. */
export function reachText(row: SnakeCased<ListedVariable>): string {
  const parts = [
    [row.is_outdated ? 'an earlier value, still in ' : '', row.services],
    ['overridden in ', row.overridden_in ?? []],
    ['at the next start of ', row.pending_in ?? []],
  ] as const
  return parts.flatMap(([words, services]) => (services.length > 0 ? words + services.join(', ') : [])).join('; ')
}

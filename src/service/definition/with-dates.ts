import type { SchemaIssue } from '../sdk/schema.ts'

type Path = readonly PropertyKey[]
type Container = Record<PropertyKey, unknown>

/** What schema libraries add to an issue. A union has the issues of its members. */
interface DetailedIssue extends SchemaIssue {
  readonly expected?: unknown
  /** Zod 4 */
  readonly errors?: readonly (readonly DetailedIssue[] | DetailedIssue)[]
  /** Zod 3, with paths from the root */
  readonly unionErrors?: readonly { readonly issues: readonly DetailedIssue[] }[]
  /** Valibot */
  readonly issues?: readonly DetailedIssue[] | undefined
}

/** The names that Zod, Valibot and ArkType have for the type. */
const DATE_TYPES: ReadonlySet<unknown> = new Set(['date', 'Date', 'a Date'])
const ISO_DATE = /^((?:\d{4}|[-+]\d{6})-\d\d-(\d\d))(?:T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[-+]\d\d:\d\d))?$/

/** Converts the ISO 8601 strings for which a schema has asked for a `Date`. @returns a copy, or `value` itself if there are none */
export function withDates(value: unknown, issues: readonly SchemaIssue[]): unknown {
  const copies = new Set<unknown>()
  const replace = (part: unknown, path: Path, at: number): unknown => {
    const key = path[at]
    if (key === undefined) return dateOf(part) ?? part
    if (typeof part !== 'object' || part === null || !Object.hasOwn(part, key)) return part

    const member = (part as Container)[key]
    const replaced = replace(member, path, at + 1)
    if (replaced === member) return part

    // An array of many dates is copied only once.
    const copy = (copies.has(part) ? part : Array.isArray(part) ? [...part] : { ...part }) as Container
    copies.add(copy)
    copy[key] = replaced
    return copy
  }

  return datePaths(issues, []).reduce((whole, path) => replace(whole, path, 0), value)
}

export function keyOf(part: PropertyKey | { readonly key: PropertyKey }): PropertyKey {
  return typeof part === 'object' ? part.key : part
}

function datePaths(issues: readonly DetailedIssue[], parent: Path): Path[] {
  return issues.flatMap((issue) => {
    const path = [...parent, ...Array.from(issue.path ?? [], keyOf)]
    if (DATE_TYPES.has(issue.expected)) return [path]

    if (issue.unionErrors) return issue.unionErrors.flatMap((member) => datePaths(member.issues, []))
    const members = issue.errors ?? issue.issues
    return Array.isArray(members) ? datePaths(members.flat(), path) : []
  })
}

function dateOf(text: unknown): Date | undefined {
  const [whole, date = '', day] = (typeof text === 'string' && ISO_DATE.exec(text)) || []
  // JavaScript would read 31 February as a day in March.
  return whole !== undefined && new Date(date).getUTCDate() === Number(day) ? new Date(whole) : undefined
}

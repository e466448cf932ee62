import { isOrdinaryWord } from './ordinary-words.ts'

/** The fields in which the cluster explains something. An explanation may name any service, such as the one that holds a port. */
const EXPLANATIONS: ReadonlySet<string> = new Set(
  'advice attention brief detail details evidence headline message next_step note notes plan_problem problem problems reason reasons remedy summary symptom text title warning warnings withdrawal'.split(
    ' ',
  ),
)
/** The fields that hold a user's own text. */
const VERBATIM: ReadonlySet<string> = new Set(
  'config definition deployment env log logs method_details private_method_details source'.split(' '),
)

export const HIDDEN = '(hidden)'

const NAME = /(?:\*\.)?\w+(?:[.-]+\w+)*/g
/** Includes the path of a host, or the rest of a secret's name. */
const NAME_WITH_PATH = new RegExp(`(${NAME.source})(?:/[\\w./-]*\\w)?`, 'g')

/** Returns a clone of a JSON value in whose explanations the names are replaced, except those that occur in `known`. */
export function hideNames<Value>(value: Value, names: ReadonlySet<string>, known?: unknown): Value {
  let words: ReadonlySet<string> | undefined
  const replace = (match: string, name: string, offset: number, text: string): string => {
    if (!names.has(name) || isOrdinaryWord(match, text, offset)) return match
    // A hostname may be sent in upper case.
    words ??= new Set(
      JSON.stringify(known ?? '')
        .toLowerCase()
        .match(NAME),
    )
    return words.has(name.toLowerCase()) ? match : HIDDEN
  }
  const visit = (part: unknown, field: string): unknown => {
    if (typeof part === 'string') return EXPLANATIONS.has(field) ? part.replace(NAME_WITH_PATH, replace) : part
    if (typeof part !== 'object' || part === null || VERBATIM.has(field)) return part
    if (Array.isArray(part)) return part.map((item) => visit(item, field))
    // The details of an error have no fixed fields.
    return Object.fromEntries(
      Object.entries(part).map(([key, item]) => [key, visit(item, field === 'details' ? field : key)]),
    )
  }
  return names.size === 0 ? value : (visit(value, '') as Value)
}

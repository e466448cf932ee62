/* Edits JSON that may have comments and trailing commas, and leaves the rest of its text as it is. */
import { isDeepStrictEqual } from 'node:util'
import { blankJsonComments } from '../../../base/text/json-comments.ts'
import { isTable, type Table } from './table.ts'

/** A string, a punctuation mark, or a number or keyword. */
const TOKEN = /"(?:[^"\\]|\\.)*"|[{}[\]:,]|[^\s{}[\]:,]+/g

/** The place of a value in the text. `end` is exclusive. */
interface Span {
  start: number
  end: number
}

/** @throws {Error} which does not quote the text, because it may hold credentials */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(blankJsonComments(text))
  } catch (error) {
    const place = /line \d+/.exec(String(error))?.[0]
    throw new Error(`it is not valid JSON${place ? ` in ${place}` : ''}`, { cause: error })
  }
}

/** Merges values into the text of a valid JSON object, at every depth. New lines end with `newline`. */
export function mergeIntoJson(text: string, values: Table, newline: string): string {
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? '  '
  let edited = text
  merge(blankJsonComments(text).indexOf('{'), values, 1)
  return edited

  function merge(objectStart: number, table: Table, depth: number): void {
    for (const [key, value] of Object.entries(table)) {
      const members = membersOf(edited, objectStart)
      const span = members.get(key)
      if (!span) {
        // As the first member, it separates no other member from its comment.
        const member = `${lineAt(depth)}${JSON.stringify(key)}: ${format(value, depth)}`
        const ending = members.size > 0 ? ',' : lineAt(depth - 1)
        replace({ start: objectStart + 1, end: objectStart + 1 }, member + ending)
        continue
      }

      const current = parseJson(edited.slice(span.start, span.end))
      if (isTable(current) && isTable(value)) merge(span.start, value, depth + 1)
      else if (!isDeepStrictEqual(current, value)) replace(span, format(value, depth))
    }
  }

  function replace({ start, end }: Span, replacement: string): void {
    edited = edited.slice(0, start) + replacement + edited.slice(end)
  }

  function format(value: unknown, depth: number): string {
    return JSON.stringify(value, undefined, indent).replaceAll('\n', lineAt(depth))
  }

  function lineAt(depth: number): string {
    return newline + indent.repeat(depth)
  }
}

/** Locates the values of the object whose brace is at `objectStart`. As in `JSON.parse`, the last of two equal keys wins. */
function membersOf(text: string, objectStart: number): Map<string, Span> {
  const members = new Map<string, Span>()
  let depth = 0
  let member: RegExpExecArray[] = []

  for (const token of blankJsonComments(text).matchAll(TOKEN)) {
    if (token.index <= objectStart) continue

    const [word] = token
    const endsMember = depth === 0 && (word === ',' || word === '}')
    if (!endsMember) {
      if (word === '{' || word === '[') depth++
      if (word === '}' || word === ']') depth--
      member.push(token)
      continue
    }

    const [key, _colon, first] = member
    const last = member.at(-1)
    if (key && first && last)
      members.set(JSON.parse(key[0]) as string, { start: first.index, end: last.index + last[0].length })
    if (word === '}') break
    member = []
  }
  return members
}

/* Edits JSON that may have comments and trailing commas, and leaves the rest of its text as it is. */
import { isDeepStrictEqual } from 'node:util'
import { type Node, parseTree } from 'jsonc-parser'
import { blankJsonComments } from '../../../base/text/json-comments.ts'
import { isTable, type Table } from './table.ts'

/** @throws {Error} which does not quote the text, because it may hold credentials */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(blankJsonComments(text))
  } catch (error) {
    const place = /line \d+/.exec(String(error))?.[0]
    throw new Error(`it is not valid JSON${place ? ` in ${place}` : ''}`, { cause: error })
  }
}

/**
 * Merges values into the text of a valid JSON object, at every depth. New lines end with `newline`. The library's own `modify` would reformat
 * the user's lines, and edit the first of two equal keys although clients read the last.
 */
export function mergeIntoJson(text: string, values: Table, newline: string): string {
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? '  '
  let edited = text
  merge([], values)
  return edited

  function merge(path: string[], table: Table): void {
    const depth = path.length + 1
    for (const [key, value] of Object.entries(table)) {
      const object = path.reduce(memberOf, parseTree(edited)) as Node
      const node = memberOf(object, key)
      if (!node) {
        // As the first member, it separates no other member from its comment.
        const member = `${lineAt(depth)}${JSON.stringify(key)}: ${format(value, depth)}`
        const ending = object.children?.length ? ',' : lineAt(depth - 1)
        replace({ offset: object.offset + 1, length: 0 }, member + ending)
        continue
      }

      const current = parseJson(edited.slice(node.offset, node.offset + node.length))
      if (isTable(current) && isTable(value)) merge([...path, key], value)
      else if (!isDeepStrictEqual(current, value)) replace(node, format(value, depth))
    }
  }

  function replace({ offset, length }: Pick<Node, 'offset' | 'length'>, replacement: string): void {
    edited = edited.slice(0, offset) + replacement + edited.slice(offset + length)
  }

  function format(value: unknown, depth: number): string {
    return JSON.stringify(value, undefined, indent).replaceAll('\n', lineAt(depth))
  }

  function lineAt(depth: number): string {
    return newline + indent.repeat(depth)
  }
}

/** Returns the value of an object's member. As in `JSON.parse`, the last of two equal keys wins. */
function memberOf(object: Node | undefined, key: string): Node | undefined {
  const property = object?.children?.findLast(({ children }) => children?.[0]?.value === key)
  return property?.children?.[1]
}

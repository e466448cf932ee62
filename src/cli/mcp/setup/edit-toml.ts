/* Replaces one table of a TOML file, and leaves the rest of its text as it is. */
import { parse, stringify, TomlError } from 'smol-toml'
import { type Table, tableAt } from './table.ts'

/** @throws {Error} which does not quote the text, because it may hold credentials */
export function parseToml(text: string): Table {
  try {
    return parse(text, { integersAsBigInt: 'asNeeded' })
  } catch (error) {
    if (!(error instanceof TomlError)) throw error
    throw new Error(`it is not valid TOML in line ${error.line}`, { cause: error })
  }
}

/**
 * Replaces or appends the table `[parent.name]` with its subtables. New lines end with `newline`.
 * @throws {Error} if the file defines it, or its parent, in a form that cannot be extended
 */
export function replaceTomlTable(
  text: string,
  [parent, name]: readonly [string, string],
  table: Table,
  newline: string,
): string {
  const block =
    stringify({ [parent]: { [name]: table } })
      .trim()
      .replaceAll('\n', newline) + newline

  let edited = ''
  let isInTable = false
  let isWritten = false
  for (const statement of statementsOf(text)) {
    if (/^\s*\[/.test(statement)) isInTable = name in tableAt(parseToml(statement), [parent])

    if (!isInTable || /^\s*(#|$)/.test(statement)) edited += statement
    else if (!isWritten) {
      edited += block
      isWritten = true
    }
  }
  if (!isWritten) edited += separatorAfter(edited, newline) + block

  if (!isValid(edited)) throw new Error(`it defines "${parent}" inline instead of with [${parent}.NAME] headers`)
  return edited
}

/** Splits valid TOML into lines, but keeps the lines of a multi-line string or array together. */
function* statementsOf(text: string): Generator<string> {
  let statement = ''
  for (const line of text.split(/(?<=\n)/)) {
    statement += line
    if (!isValid(statement)) continue

    yield statement
    statement = ''
  }
  yield statement
}

function separatorAfter(text: string, newline: string): string {
  if (text === '') return ''
  return text.endsWith('\n') ? newline : newline + newline
}

function isValid(text: string): boolean {
  try {
    parseToml(text)
    return true
  } catch {
    return false
  }
}

import { type DumpPiece, DumpReader } from '../dump-reader.ts'

/** Matches a name, with or without quotes. */
export const NAME = String.raw`(?:"(?:[^"]|"")+"|[\w$\x80-\xff]+)`

const DOLLAR_QUOTE = String.raw`\$(?:[a-z_\x80-\xff][\w\x80-\xff]*)?\$`
const TOKEN = new RegExp(
  String.raw`[;()'"]|--|/\*|(?<![\w$.\x80-\xff])(?:e'|${DOLLAR_QUOTE}|(?:BEGIN\s+ATOMIC|CASE|END)(?![\w$\x80-\xff]))`,
  'gi',
)
const END_OF_ROWS = /(?=\\\.\r?(?:\n|$))(?<=\n)/g

/** Splits SQL as psql does. The pieces add up to the input. The `rows` of a COPY are followed by the command `\.`. */
export async function* postgresPieces(bytes: AsyncIterable<Uint8Array>): AsyncGenerator<DumpPiece> {
  const reader = new DumpReader(bytes)
  let hasEscapes = false
  try {
    for (let next = await reader.peek(); next !== ''; next = await reader.peek()) {
      const [opener = ''] = /^(?:\s+|--|\/\*|\\)/.exec(next) ?? []
      reader.skip(opener.length)
      if (opener === '--' || opener === '\\') await reader.past(/\n/g)
      if (opener !== '') {
        const isComplete = opener !== '/*' || (await pastComment(reader))
        yield reader.take(opener === '\\' ? 'command' : isComplete ? 'comment' : 'unfinished')
        continue
      }
      const piece = reader.takeStatement(await pastStatement(reader, hasEscapes))
      yield piece
      if (/^SET\s+standard_conforming_strings\b/i.test(next)) hasEscapes = /\boff\b/i.test(piece.text)
      if (piece.kind === 'statement' && readsRows(piece.text)) yield* rowsOf(reader, piece)
    }
  } finally {
    await reader.close()
  }
}

export function readsRows(statement: string): boolean {
  return /^COPY\b.*\bFROM\s+stdin\b/is.test(statement)
}

export function unquoteName(name: string): string {
  return name.startsWith('"')
    ? name.slice(1, -1).replaceAll('""', '"')
    : name.replace(/[A-Z]/g, (letter) => letter.toLowerCase())
}

/**
 * Corrects the statements of pg_dump that would not load. It empties the search path, but a function in an index may need `public`. Recent minor
 * versions give each column the option pg_attver. A pg_dump that was built before them prints it, and its own server refuses it.
 */
export function loadable(statement: string): string {
  if (/^ALTER .* ALTER COLUMN .* SET \(.*pg_attver/.test(statement))
    return statement.replace(/^.*\("?pg_attver"?=[^,]*\);$|"?pg_attver"?=[^,)]*, |, "?pg_attver"?=[^,)]*/, '')
  return statement.replace(/^(SELECT pg_catalog\.set_config\('search_path', ')(?=', false\);$)/, '$1public')
}

async function* rowsOf(reader: DumpReader, { line }: DumpPiece): AsyncGenerator<DumpPiece> {
  await reader.past(/\n/g)
  yield reader.take('comment')
  while ((await reader.past(END_OF_ROWS, true)) === undefined) {
    if ((await reader.peek()) === '') return yield { ...reader.take('unfinished'), line }
    yield reader.take('rows')
  }
  yield reader.take('rows')
}

/** A semicolon within parentheses or BEGIN ATOMIC does not end a statement. @returns false if the input ends first */
async function pastStatement(reader: DumpReader, hasEscapes: boolean): Promise<boolean> {
  let parentheses = 0
  let blocks = 0
  for (let token = await reader.past(TOKEN); token !== undefined; token = await reader.past(TOKEN)) {
    if (token === ';' && parentheses <= 0 && blocks === 0) return true
    if (token === '(' || token === ')') parentheses += token === '(' ? 1 : -1
    else if (token === '"') await reader.past(/"/g)
    else if (token.endsWith("'")) await reader.pastQuote("'", hasEscapes || token !== "'" ? /\\['\\]|''?/g : /'/g)
    else if (token.startsWith('$')) await reader.past(new RegExp(token.replaceAll('$', '\\$'), 'g'))
    else if (token === '--') await reader.past(/\n/g)
    else if (token === '/*') await pastComment(reader)
    else if (/^BEGIN/i.test(token) ? parentheses === 0 : blocks > 0 && token !== ';')
      blocks += /^END/i.test(token) ? -1 : 1
  }
  return false
}

async function pastComment(reader: DumpReader): Promise<boolean> {
  for (let depth = 1; depth > 0; ) {
    const token = await reader.past(/\/\*|\*\//g)
    if (token === undefined) return false
    depth += token === '/*' ? 1 : -1
  }
  return true
}

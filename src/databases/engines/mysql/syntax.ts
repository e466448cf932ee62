import { type DumpPiece, DumpReader } from '../dump-reader.ts'

/** Matches a name, with or without quotes. */
export const NAME = String.raw`(?:\x60(?:[^\x60]|\x60\x60)+\x60|"[^"]+"|[\w$\x80-\xff]+)`

const QUOTES: Readonly<Record<string, RegExp>> = { "'": /'/g, '"': /"/g, '`': /`/g }
const ESCAPING_QUOTES: Readonly<Record<string, RegExp>> = { ...QUOTES, "'": /\\['\\]|'/g, '"': /\\["\\]|"/g }
/** The server runs what is in a comment with `!`. MariaDB's dumps begin with one that only its newer clients understand. */
const COMMENT = String.raw`#|--(?![^\0- ])|/\*(?!M?!(?!999999))`
const BEGINS_COMMENT = new RegExp(`^(?:${COMMENT})`)
const COMMAND = new RegExp(String.raw`^(?:\\|(?:delimiter|source|system|connect)[ \t]|use[ \t]+${NAME}[ \t\r]*\n)`, 'i')

const TEXT = String.raw`'[^'\\]*(?:\\.[^'\\]*)*'|(?:#|-- )[^\n]*|/\*(?!M?!).*?\*/`
const QUALIFIED = new RegExp(
  String.raw`${TEXT}|(${NAME})\.(${NAME})(\.${NAME}|\.\*)?|"[^"\\]*(?:\\.[^"\\]*)*"|${NAME}`,
  'gs',
)
const BEFORE_OBJECT =
  /\b(?:TABLES?|EXISTS|INTO|FROM|JOIN|VIEW|REFERENCES|TRIGGER|PROCEDURE|FUNCTION|EVENT|CALL|SEQUENCE|(?:next|set|last)val)[\s(]*$/i
const ACCOUNT = `(?:${NAME}|'[^']*')`
const DEFINER = new RegExp(
  String.raw`^([\w\s=/*!]{1,200}?)\bDEFINER\s*=\s*${ACCOUNT}(?:\(\)|\s*@\s*(?:[\w.%-]+|\x60\x60|${ACCOUNT}))?`,
  'i',
)

/** Splits SQL as the client does. The pieces add up to the input. */
export async function* mysqlPieces(bytes: AsyncIterable<Uint8Array>): AsyncGenerator<DumpPiece> {
  const reader = new DumpReader(bytes)
  const tokensFor = (end: string): RegExp => new RegExp(`${RegExp.escape(end)}|['"\`]|${COMMENT}`, 'g')
  const pastComment = async (opener: string): Promise<boolean> =>
    (await reader.past(opener === '/*' ? /\*\//g : /\n/g)) !== undefined || opener !== '/*'
  let delimiter = ';'
  let tokens = tokensFor(';')
  let quotes = ESCAPING_QUOTES
  try {
    for (let next = await reader.peek(); next !== ''; next = await reader.peek()) {
      const [opener] = BEGINS_COMMENT.exec(next) ?? /^\s+/.exec(next) ?? []
      if (opener !== undefined) {
        reader.skip(opener.length)
        yield reader.take(opener.trim() === '' || (await pastComment(opener)) ? 'comment' : 'unfinished')
      } else if (COMMAND.test(next)) {
        await reader.past(/\n/g)
        delimiter = /^delimiter[ \t]+(['"`]?)(\S+)\1/i.exec(next)?.[2] ?? delimiter
        tokens = tokensFor(delimiter)
        yield reader.take('command')
      } else {
        let token = await reader.past(tokens)
        for (; token !== undefined && token !== delimiter; token = await reader.past(tokens)) {
          const closer = quotes[token]
          await (closer ? reader.pastQuote(token, closer) : pastComment(token))
        }
        const piece = reader.takeStatement(token !== undefined)
        if (/^[/*!\d\s]*SET\b[^;']*\bsql_mode\s*=/i.test(next))
          quotes = /NO_BACKSLASH_ESCAPES/i.test(piece.text) ? QUOTES : ESCAPING_QUOTES
        yield piece
      }
    }
  } finally {
    await reader.close()
  }
}

export function quoteName(name: string): string {
  return `\`${name.replaceAll('`', '``')}\``
}

export function unquoteName(name: string): string {
  return /^[`"]/.test(name) ? name.slice(1, -1).replaceAll('``', '`') : name
}

/** Changes the definer of a view, routine, trigger or event. Without a login, that is whoever runs the statement. */
export function withDefiner(statement: string, login?: string): string {
  return statement.replace(
    DEFINER,
    (_, start: string) => `${start}DEFINER=${login === undefined ? 'CURRENT_USER' : `${quoteName(login)}@\`%\``}`,
  )
}

/**
 * Removes a database's name from before the names of its objects. A table may have that name too, and stand before a column.
 * @param database if it is unknown, any name before a known table and its column counts
 */
export function unqualified(statement: string, database: string | undefined, objects: ReadonlySet<string>): string {
  return statement.replace(
    QUALIFIED,
    (match, first: string | undefined, second: string, third: string | undefined, at: number) => {
      if (first === undefined) return match
      const isKnown = objects.has(unquoteName(second))
      const before = statement.slice(Math.max(0, at - 40), at)
      const isOwn =
        database === undefined
          ? isKnown && (third !== undefined || before.endsWith('nextval('))
          : unquoteName(first) === database &&
            (third !== undefined || BEFORE_OBJECT.test(before) || (isKnown && !objects.has(database)))
      return isOwn ? match.slice(first.length + 1) : match
    },
  )
}

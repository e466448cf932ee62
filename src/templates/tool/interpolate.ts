/* Compose's rules for variables. A converted file has none of the template's left, so it cannot read those of the user's shell. */

export interface Variables {
  get(name: string): string | undefined
  /** Returns the value for a `${NAME:?}` that has none. */
  require(name: string): string
}

/** Expands `$NAME`, `${NAME}`, `${NAME:-default}` and its relatives, and `$$`. */
export function interpolate(text: string, variables: Variables): string {
  const pattern = /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(?:\}|(:?)([-+?])))/g
  let result = ''
  let end = 0
  for (let match = pattern.exec(text); match; match = pattern.exec(text)) {
    const [, bare, name = bare, colon, operator] = match
    result += text.slice(end, match.index)
    end = pattern.lastIndex
    const value = name === undefined ? '$' : variables.get(name)
    if (name === undefined || operator === undefined) {
      result += value ?? ''
      continue
    }
    const operand = text.slice(end, closingBrace(text, end, name))
    end = pattern.lastIndex = end + operand.length + 1
    const isSet = value !== undefined && (value !== '' || colon === '')
    if (operator === '+') result += isSet ? interpolate(operand, variables) : ''
    else if (isSet) result += value
    else result += operator === '-' ? interpolate(operand, variables) : variables.require(name)
  }
  return result + text.slice(end)
}

function closingBrace(text: string, start: number, name: string): number {
  let depth = 1
  for (let index = start; index < text.length; index++) {
    if (text[index] === '{') depth++
    else if (text[index] === '}' && --depth === 0) return index
  }
  throw new Error(`the variable ${name} lacks its closing brace`)
}

/** Reads lines of `NAME=VALUE` as Compose reads `.env`. */
export function parseDotEnv(
  text: string,
  require: Variables['require'],
  preferred?: ReadonlyMap<string, string>,
): Map<string, string> {
  const values = new Map<string, string>()
  const variables = { get: (name: string) => preferred?.get(name) ?? values.get(name), require }
  const lines = /^[ \t]*(?:export )?([\w.-]+)[ \t]*=[ \t]*(?:'([^']*)'|"((?:[^"\\]|\\.)*)"|(.*))/gm
  for (const [, name = '', literal, quoted, bare = ''] of text.matchAll(lines)) {
    const unescaped = quoted?.replace(/\\([n"\\])/g, (_, character: string) => (character === 'n' ? '\n' : character))
    values.set(name, literal ?? interpolate(unescaped ?? bare.replace(/ #.*/, '').trimEnd(), variables))
  }
  return values
}

/** A word, literal or sign in a TypeScript source. */
export interface SourceToken {
  text: string
  /** Position after its last character. */
  end: number
  startsLine: boolean
  /** Index of the bracket that it is in, or -1. */
  parent: number
  /** Index of the matching bracket if it opens one, and otherwise its own. */
  last: number
}

const SPACE = /(?:\s|\/\/.*|\/\*[^]*?\*\/)*/y
const TOKEN = /[\p{ID_Continue}$#]+|'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*"|=>|\.\.\.|[^]/uy
const PATTERN = /\/(?:[^/\\[\n]|\\.|\[(?:[^\]\\\n]|\\.)*\])+\/\w*/y
/** A template's text up to its end or its next placeholder. */
const TEMPLATE = /[`}](?:[^`\\$]|\\[^]|\$(?!\{))*(?:`|\$\{)/y
const BEFORE_PATTERN = /^(?:[(,=:[!&|?{;]|=>|return|case|typeof)$/

/** Splits a source into tokens, without comments. It does not check the syntax. */
export function tokensOf(source: string): SourceToken[] {
  const tokens: SourceToken[] = []
  const open: number[] = []
  const matchAt = (pattern: RegExp, at: number): string | undefined => {
    pattern.lastIndex = at
    return pattern.exec(source)?.[0]
  }

  for (let at = 0; ; ) {
    const space = matchAt(SPACE, at) ?? ''
    at += space.length
    if (at >= source.length) return tokens

    const opening = tokens[open.at(-1) ?? -1]
    const isTemplate = source[at] === '`' || (source[at] === '}' && opening?.text.endsWith('${') === true)
    const mayBePattern = source[at] === '/' && BEFORE_PATTERN.test(tokens.at(-1)?.text ?? ';')
    const special = isTemplate ? matchAt(TEMPLATE, at) : mayBePattern ? matchAt(PATTERN, at) : undefined
    const text = special ?? (matchAt(TOKEN, at) as string)
    at += text.length

    const index = tokens.length
    if (opening && /^[)\]}]/.test(text)) {
      opening.last = index
      open.pop()
    }
    tokens.push({ text, end: at, startsLine: space.includes('\n'), parent: open.at(-1) ?? -1, last: index })
    if (/^[([{]$/.test(text) || (isTemplate && text.endsWith('${'))) open.push(index)
  }
}

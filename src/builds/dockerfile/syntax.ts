import { tryParseJson } from '../../base/json/parse-json.ts'
/* The syntax of Dockerfiles: https://docs.docker.com/reference/dockerfile/ */

export interface Instruction {
  /** The number of its first line. */
  line: number
  /** In upper case. */
  keyword: string
  flags: [name: string, value: string][]
  /** What follows the flags, on one line. */
  text: string
  /** The lines of its here-documents, including the delimiters. */
  heredoc: string[]
}

export type DockerfileVariables = ReadonlyMap<string, string>

/** With this comment, a Dockerfile asks for the service's variables. Others may declare the same names for another purpose. */
export const WANTS_VARIABLES = '# p2p: fill ARG from env'
/** The node replaces this comment, so that a generated Dockerfile stays the same when a variable is added. */
export const ALL_ARGUMENTS = '# p2p: an ARG for each variable'

const VALUE_CHARACTERS_MAX = 64 * 1_024
const HAS_FLAGS = ['FROM', 'RUN', 'COPY', 'ADD', 'HEALTHCHECK']
const FLAG = /^--([\w-]+)(?:=((?:"[^"]*"|'[^']*'|[^\s"'])*))?(?:\s+|$)/
const WORD = /(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^\s"'\\])+/g
const HEREDOC = /^\d*<<(-?)(["']?)([A-Za-z_][\w.-]*)\2$/
const VARIABLE = /\\(.)|\$(\w+)|\$\{(\w+)(?:(:?)([-+])((?:\$\{\w+\}|[^}])*))?\}|["']/gs

/** Returns the parser directives, such as `syntax`, which are comments at the very top. */
export function directivesOf(dockerfile: string): Map<string, string> {
  const found = new Map<string, string>()
  for (const line of linesOf(dockerfile)) {
    const [, name, value = ''] = /^#\s*(syntax|escape|check)\s*=(.*)$/i.exec(line) ?? []
    if (name === undefined) break
    found.set(name.toLowerCase(), value.trim())
  }
  return found
}

export function instructionsOf(dockerfile: string): Instruction[] {
  const lines = linesOf(dockerfile)
  const instructions: Instruction[] = []
  const isSkipped = (line: string): boolean => /^\s*(#|$)/.test(line)
  for (let at = 0; at < lines.length; ) {
    const line = at + 1
    let joined = lines[at++] as string
    if (isSkipped(joined)) continue
    while (joined.trimEnd().endsWith('\\')) {
      while (at < lines.length && isSkipped(lines[at] as string)) at++
      joined = joined.trimEnd().slice(0, -1) + (lines[at++] ?? '')
    }
    const [, name = '', rest = ''] = /^(\S*)\s*(.*)$/s.exec(joined.trim()) ?? []
    const keyword = name.toUpperCase()
    const flags: Instruction['flags'] = []
    let text = rest
    for (let flag; HAS_FLAGS.includes(keyword) && (flag = FLAG.exec(text)); text = text.slice(flag[0].length))
      flags.push([flag[1] as string, (flag[2] ?? '').replaceAll(/["']/g, '')])
    const heredoc: string[] = []
    for (const word of /^(RUN|COPY|ADD)$/.test(keyword) ? wordsOf(text) : []) {
      const [, dash, , delimiter] = HEREDOC.exec(word) ?? []
      for (let isOpen = delimiter !== undefined; isOpen && at < lines.length; ) {
        const content = (lines[at++] as string).replace(dash ? /^\t+/ : /^/, '')
        heredoc.push(content)
        isOpen = content !== delimiter
      }
    }
    instructions.push({ line, keyword, flags, text, heredoc })
  }
  return instructions
}

/** Splits at white space outside quotes. The words keep their quotes. */
export function wordsOf(text: string): string[] {
  return text.match(WORD) ?? []
}

/** @returns undefined unless the text is a JSON array of strings, which is the "exec form" */
export function jsonList(text: string): string[] | undefined {
  const value = tryParseJson(text)
  return Array.isArray(value) && value.every((each) => typeof each === 'string') ? value : undefined
}

/** Replaces the variables in a word, and removes its quotes. */
export function expand(word: string, variables: DockerfileVariables): string {
  let quote = ''
  let length = 0
  const replace = (token: string, ...[escaped, bare, braced, colon, operator, other = '']: (string | undefined)[]) => {
    if (token === quote || (quote === '' && /^["']$/.test(token))) {
      quote = quote === '' ? token : ''
      return ''
    }
    if (quote === "'" || token === "'" || length > VALUE_CHARACTERS_MAX) return token
    const value = escaped ?? variables.get(bare ?? braced ?? '')
    const isSet = colon ? Boolean(value) : value !== undefined
    const usesOther = operator === (isSet ? '+' : '-')
    const result = usesOther ? expand(other, variables) : operator === '+' ? '' : (value ?? '')
    length += result.length
    return result
  }
  return word.replaceAll(VARIABLE, replace).slice(0, VALUE_CHARACTERS_MAX)
}

function linesOf(dockerfile: string): string[] {
  return dockerfile.replace(/^\uFEFF/, '').split(/\r?\n/)
}

/* Works out the paths in a Python app's settings without running them, so that a first p2p.yaml has the right volumes. */
import { posix } from 'node:path'
import type { CodeFile } from './app-code.ts'

/** Stands for the app's folder in a value. */
const APP_FOLDER = '/<app>'
const EXPRESSION_CHARACTERS_MAX = 400
/** Limits the work on names that refer to each other. */
const LOOKUPS_MAX = 32
const TOKEN = /[rf]?(?:"[^"\n]*"|'[^'\n]*')|\w+|\n|\S/g

/** The text of a string or path, or undefined if only running the code would tell. */
type Value = string | undefined

/** The files in which names are looked up. Later assignments win. */
export interface PythonContext {
  files: readonly CodeFile[]
  /** The paths of names that no file assigns, relative to the app's folder. */
  known: Readonly<Record<string, string>>
}

/** Evaluates the expression that starts at an index of a file. A variable of the environment counts as unset. */
export function valueAt(context: PythonContext, [file, source]: CodeFile, index: number): Value {
  const expression = source.slice(index, index + EXPRESSION_CHARACTERS_MAX)
  return new Evaluator({ ...context, lookups: 0 }, file, expression).expression()
}

export function valueOfName(context: PythonContext, name: string): Value {
  return valueAt(context, ['', name], 0)
}

/** Returns a value as a plain path below the app's folder, or undefined if it is not one. */
export function pathInApp(value: Value): string | undefined {
  const path = posix.relative(APP_FOLDER, posix.resolve(APP_FOLDER, value ?? ''))
  return /^(?!\.\.)[\w./-]+$/.test(path) ? path : undefined
}

class Evaluator {
  readonly #context: PythonContext & { lookups: number }
  readonly #file: string
  readonly #tokens: string[]

  constructor(context: PythonContext & { lookups: number }, file: string, expression: string) {
    this.#context = context
    this.#file = file
    // These line breaks do not end a statement.
    const joined = expression.replaceAll(/\\\n|(?<=[(,])\s+|\s+(?=\)|or\b)/g, ' ')
    this.#tokens = joined.match(TOKEN) ?? []
  }

  expression(): Value {
    let value = this.#operand()
    for (;;) {
      if (this.#take('/')) value = joinPaths([value, this.#operand()])
      else if (this.#take('+')) value = concatenate([value, this.#operand()])
      else if (this.#take('or')) return [value, this.expression()].find(Boolean)
      else return this.#take('%') ? undefined : value
    }
  }

  /** Reads a literal or a name, with the attributes, calls and subscripts that follow it. */
  #operand(): Value {
    let name = this.#tokens.shift() ?? ''
    let value = name === '(' ? this.#list(')')[0] : this.#atom(name)
    let receiver: Value

    for (;;) {
      if (this.#take('.')) {
        receiver = value
        name = this.#tokens.shift() ?? ''
        value = name === 'parent' ? joinPaths([receiver, '..']) : this.#lookUp(name)
      } else if (this.#take('(')) value = call(name, receiver, this.#list(')'))
      else if (this.#take('[')) value = this.#subscript(name, receiver)
      else return value
    }
  }

  #subscript(name: string, receiver: Value): Value {
    const [key = ''] = this.#list(']')
    if (name === 'parents' && /^\d$/.test(key)) return joinPaths([receiver, '../'.repeat(Number(key) + 1)])
    return name === 'config' ? this.#lookUp(key) : undefined
  }

  #atom(token: string): Value {
    const [, prefix, text] = /^([rf]?)["'](.*)["']$/.exec(token) ?? []
    if (text === undefined) return /^\d$/.test(token) ? token : this.#lookUp(token)
    if (prefix !== 'f') return text

    const parts = text.split(/[{}]/)
    const evaluate = (part: string): Value => new Evaluator(this.#context, this.#file, part).expression()
    return concatenate(parts.map((part, index) => (index % 2 === 0 ? part : evaluate(part))))
  }

  #list(end: string): Value[] {
    const values: Value[] = []
    while (this.#tokens.length > 0 && !this.#take(end)) {
      const isKeyword = this.#tokens[1] === '='
      if (isKeyword) this.#tokens.splice(0, 2)

      values.push(this.expression())
      this.#take(',')
    }
    return values
  }

  #lookUp(name: string): Value {
    const context = this.#context
    if (name === '__file__') return posix.join(APP_FOLDER, this.#file)

    const isModuleOrFunction = /^(os|path|environ)$/.test(name) || this.#tokens[0] === '('
    if (isModuleOrFunction || !/^\w+$/.test(name) || ++context.lookups > LOOKUPS_MAX) return undefined

    const assignment = new RegExp(
      String.raw`(?:^[ \t]*${name}(?:: *[\w.]+)?|\[["']${name}["']\]) *= *(?![ =]|${name}$)`,
      'gm',
    )
    for (const [file, source] of context.files.toReversed()) {
      const match = [...source.matchAll(assignment)].at(-1)
      if (!match) continue

      const start = match.index + match[0].length
      return new Evaluator(context, file, source.slice(start, start + EXPRESSION_CHARACTERS_MAX)).expression()
    }
    return Object.hasOwn(context.known, name) ? joinPaths([APP_FOLDER, context.known[name]]) : undefined
  }

  #take(token: string): boolean {
    if (this.#tokens[0] !== token) return false
    this.#tokens.shift()
    return true
  }
}

function call(name: string, receiver: Value, args: readonly Value[]): Value {
  const [first, second] = args
  if (/^(getenv|get|env|config)$/.test(name)) return second
  if (/^(join|Path)$/.test(name)) return joinPaths(args)
  if (/^(resolve|absolute|as_posix)$/.test(name)) return joinPaths([APP_FOLDER, receiver])
  if (/^(abspath|realpath)$/.test(name)) return joinPaths([APP_FOLDER, first])
  if (/^(getcwd|cwd)$/.test(name)) return APP_FOLDER
  if (/^(str|normpath|fspath)$/.test(name)) return args.at(-1)
  if (name === 'dirname') return joinPaths([first, '..'])
  return name === 'joinpath' ? joinPaths([receiver, ...args]) : undefined
}

function concatenate(parts: readonly Value[]): Value {
  return parts.includes(undefined) ? undefined : parts.join('')
}

/** As in Python, an absolute part discards those before it. */
function joinPaths(parts: readonly Value[]): Value {
  if (!parts.every((part) => part !== undefined)) return undefined

  const lastAbsolute = parts.findLastIndex((part) => posix.isAbsolute(part))
  return posix.join(...parts.slice(Math.max(0, lastAbsolute)))
}

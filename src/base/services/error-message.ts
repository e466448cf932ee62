import { cutText } from '../text/cut-text.ts'

/* An error's first line is often only a heading. These functions find the lines that name its cause. */

const LINES_MAX = 100
const CHARACTERS_MAX = 500

/** What a runtime prints directly after a message. */
const STACK = /^(?:at \S|from \S+:\d|Stack trace:|goroutine \d)/
/** Other lines that cannot belong to a message: further errors, log records, and excerpts of source code. */
const FOREIGN =
  /^(?:$|Require stack:|Traceback |Node\.js v\d|\[signal |Caused by: |\[?cause\]?: |\S*(?:Error|Exception)\b\S*: |\[?(?:\d{4}-\d\d|DEBUG|INFO|WARN|ERROR)|>? ?\d* *[|\u2502^]|\S+\.\w+:\d+)/
/** An item of a list, or a line that begins with the name of a variable. */
const ITEM = /^(?:[-*\u2022\u2716\u2192] |\d+[.)] |"?[A-Z][A-Z\d]*(?:_[A-Z\d]+)+\b|[A-Z]{3,}(?:$|: ))/
const HEADING = /:(?: \([\w:]+\))?$|: \u2716 /
const OPEN_BLOCK = /: [[{]$/
const EXCEPTION = /(?:Error|Exception)(?: \[\w+\])?: |Error\)$|^panic: /

export const PYDANTIC_HEADING = /\d validation errors? for \S+$/
/** It holds the rejected input, shortened so that a secret in it would no longer be recognised. */
const PYDANTIC_DETAILS = / [[(]type=.*/
const PYDANTIC_LINK = /^For further information visit /

const PYTHON_CHAIN = /^(?:During handling of the above|The above exception was)/

/** Whether a line may be the first of a longer message. */
export function mayContinue(line: string): boolean {
  return [EXCEPTION, HEADING, OPEN_BLOCK, PYDANTIC_HEADING].some((pattern) => pattern.test(line))
}

/**
 * Joins the first line of an error with the rest of its message.
 * @returns the message on one line, and the number of following lines that it has absorbed
 */
export function wholeMessage(lines: readonly string[], at: number): { text: string; absorbed: number } {
  const first = lines[at] as string
  const following = lines.slice(at + 1, at + LINES_MAX).map((line) => line.trim())
  const rest = restOfMessage(first, following)
  if (rest.length === 0) return { text: first, absorbed: 0 }

  const issues = zodIssues(first, rest)
  const shown = rest.flatMap((line) => (PYDANTIC_LINK.test(line) ? [] : line.replace(PYDANTIC_DETAILS, ';')))
  const text = issues ?? [first.replace(PYDANTIC_HEADING, '$&:'), ...shown].join(' ').replace(/;$/, '')
  return { text: cutText(text, CHARACTERS_MAX), absorbed: rest.length }
}

/** Returns the position of the exception with which a Python chain began, or -1 if the error at `at` ends no chain. */
export function pythonCauseIndex(lines: readonly string[], at: number): number {
  const tracebacks = lines.slice(0, at).flatMap((line, index) => (line.startsWith('Traceback ') ? index : []))
  const root = tracebacks.findLastIndex((index) => !PYTHON_CHAIN.test(lines[index - 1] ?? ''))
  const from = tracebacks[root]
  const to = tracebacks[root + 1]
  if (from === undefined || to === undefined) return -1

  return lines.findIndex((line, index) => index > from && index < to && /^[\w.]*[A-Z]\w*: /.test(line))
}

function restOfMessage(first: string, following: readonly string[]): readonly string[] {
  if (PYDANTIC_HEADING.test(first)) {
    const isFinding = (line = ''): boolean => PYDANTIC_DETAILS.test(line)
    return takeWhile(
      following,
      (line, at) => isFinding(line) || isFinding(following[at + 1]) || PYDANTIC_LINK.test(line),
    )
  }

  const isOpen = OPEN_BLOCK.test(first)
  if (isOpen || (first.endsWith(':') && /^[[{]$/.test(following[0] ?? ''))) return blockOf(following, Number(isOpen))

  const isException = EXCEPTION.test(first)
  const candidates = takeWhile(following, (line) => !STACK.test(line) && !FOREIGN.test(line))
  if (isException && STACK.test(following[candidates.length] ?? '')) return candidates

  // Without a stack to mark its end, only a list is known to belong to the message.
  return isException || HEADING.test(first) ? takeWhile(candidates, (line) => ITEM.test(line)) : []
}

/** Returns the lines until the brackets of an object or a list are closed, or none if they never are. */
function blockOf(lines: readonly string[], openBrackets: number): readonly string[] {
  let depth = openBrackets
  const end = lines.findIndex((line) => {
    depth += Number(/[[{]$/.test(line)) - Number(/^[\]}]/.test(line))
    return depth === 0
  })
  return lines.slice(0, end + 1)
}

/** Shortens Zod's list of issues, in which the first two would fill the quote. */
function zodIssues(first: string, rest: readonly string[]): string | undefined {
  if (!first.endsWith('ZodError: [')) return undefined
  try {
    const issues = JSON.parse(`[${rest.join('')}`) as { path: string[]; message?: string }[]
    return (
      first.slice(0, -1) + issues.map(({ path, message = 'invalid' }) => `${path.join('.')}: ${message}`).join('; ')
    )
  } catch {
    return undefined
  }
}

function takeWhile(lines: readonly string[], belongs: (line: string, at: number) => boolean): readonly string[] {
  const end = lines.findIndex((line, at) => !belongs(line, at))
  return end === -1 ? lines : lines.slice(0, end)
}

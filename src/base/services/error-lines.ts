import { cutText } from '../text/cut-text.ts'
import { mayContinue, pythonCauseIndex, wholeMessage } from './error-message.ts'

const PICKED_MAX = 5
const CHARACTERS_MAX = 300
/** Only the end of a longer output is searched. */
const SEARCHED_LINES_MAX = 1_000
const SEARCHED_CHARACTERS_MAX = 65_536
/** How far from its message an error's source location may be. */
const LOCATION_LINES_MAX = 12
/** Only this many errors of one output are joined with their following lines. */
const JOINED_MAX = 50
const MINIFIED_CHARACTERS_MIN = 1_000

/** The source location that Node.js prints first when it crashes. */
export const NODE_PLACE = /^(?:node:|file:\/\/|\/|[A-Za-z]:\\)\S.*:\d+$/

/** What BuildKit, Turborepo, pnpm, npm and a logger's timestamp put before a line. */
const PREFIX =
  /^(?:#\d+ (?:\d+\.\d+ )?)?(?:npm (?:error|ERR!)(?: |$))?(?:[\w@/.-]+[: ](?:build|postinstall|install): )?(?:\[?\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]+(?:Z| ?[+-][\d:]{4,5})?\]? )?/

/** What Ruby's logger, Rails, PHP's server and Django put before an error. */
const APP_PREFIX =
  /^(?:[DIWEF], \[[^\]]{20,50}\] +[A-Z]+ -- : ?(?=\[[\da-f-]{36}\]|\s*$))?(?:\[[\da-f-]{36}\] *)?(?:(?:\[\d+\] )?\[\w{3} \w{3} [ \d]\d [\d:]{8} \d{4}\] )?(?:(?:ERROR:django\.request:)?Internal Server Error: \/\S*: )?/
/** Where a node keeps the app. It would take a third of the quote. */
const BUNDLE_FOLDER = /(?<![\w/.-])(?:file:\/\/)?\/[\w/.-]{0,200}\/bundles\/[\da-f]{64}\//g
/** PHP's functions warn and return false, and the fatal error is only about that value. */
const PHP_FALSE = /PHP Fatal error: .*(?:(?:bool|false) given|\(\) on (?:bool|false))/

/** Sends the user to a program's help, after the lines that say what is wrong. */
const USAGE_HINT =
  /^\W*usage:|^\W*(?:type|try|run|see|use|for)\b.*(?:--help|\s-h\b|\bhelp\b.*\b(?:usage|information|details)\b|\b(?:usage|information|details)\b.*\bhelp\b)/i

/** Lines that may mention an error without reporting one. */
const NOISE = [
  USAGE_HINT,
  // Access logs
  /"[A-Z]{3,7} \S+ HTTP\/[\d.]+"|^(?:<-- |--> |Started )?(?:GET|HEAD|POST|PUT|PATCH|DELETE) "?\/|\[\d{3}\]: [A-Z]+ \/\S*(?:$| - )/,
  /^Completed \d{3} .* in \d+ms/,
  // Warnings and progress
  /^\W*(?:npm |PHP )?(?:warn(?:ing)?|notice|deprecat\w+|debug|hint|note)\b|\w*Warning: |\b(?:0|no|without) (?:errors?|fail\w+)\b/i,
  // Commands that are echoed, and stack frames
  /^(?:\S*\$ |> \S+@|p2p: |(?:\[.{1,40}\] |Step \S+ : )?RUN |at |from \S+:\d|File ".*", line \d)/,
  // Quoted source code, and the properties of an error object
  /^>? ?\d* *[|\u2502]|^(?:throw|raise|return|const|let|var|if|except|import) |^[a-z]\w*: (?:'.*'|undefined|-?\d+|\[(?:.*\])?),?$/,
  // npm's closing lines
  /complete log of this run|^(?:code|syscall|path|command sh|workspace) /,
]

/** Lines that say that something failed, but not why. */
const SUMMARY =
  /ELIFECYCLE|ERR_PNPM_RECURSIVE|Lifecycle script|command (?:failed|finished with error)|exit(?:ed with)? (?:code|status)|exited \(\d|did not complete successfully|non-zero code|(?:build|compilation) (?:failed|failure|error)(?: (?:in|with|because|occurred)\b.*|\W*)$|failed to (?:compile|type check)\W*$|error during build:$|^Traceback |Internal Server Error|^(?:Found )?\d+ errors?\b|not a git repository|\.git can't be found|aborted!$|^make.*\*\*\*|subprocess-exited-with-error|Unhandled 'error' event|^Emitted 'error'/i

/** An exception with its message, or a tool's diagnostic. */
const MESSAGE = [
  /(?:Error|Exception)(?: \[\w+\])?: +\S|^(?:[a-z_]\w*\.)+[A-Z]\w+: \S|\w::[A-Z]\w*(?:: | \()\S/,
  /\((?:\w+::)*\w+Error\)$|\((?:\w+::)+\w+\)$|^\w+Error \(/,
  /\b(?:error|fatal|panic)(?: TS\d+|\[\w+\])?: +\S|\bERR_PNPM_|^\[[A-Z]+(?:_[A-Z]+)*_(?:ERROR|IMPORT|EXPORT|ENTRY)\] |^(?:ERESOLVE (?!overriding)|notarget No|404 Not Found -|Missing script:|`npm ci` can only)|^E: |^\S+\.go:\d+:\d+: |^\[ERROR\] \S+:\[\d/i,
  /: (?:command )?not found$|^Module not found|\] Blocked hosts?: |No module named|\bpanic(?:ked at| serving)/,
]
const MENTION =
  /(?<![\w/.@-])(?:error|exception|fatal|failed|cannot|can't|could not|couldn't|unable to|invalid|missing|refused|denied|not (?:found|set|defined|installed)|is required|must be set|does not exist|no such|read-only file system|out of memory|already in use|timed out|segmentation fault|killed)(?![\w/@-]|\.\w)|^[\u2a2f\u2718×] /i
const CAUSE = /^(?:Caused by|\[?cause\]?): (?=\S)/
const LOCATION = /^(?:at |from |file: |File |--> |[,\u256d][-\u2500]\[)?.{0,200}?\.[a-z]{1,6}(?::\d+|", line \d+)/
const LIBRARY =
  /node_modules|node:|(?:site|dist)-packages|\/(?:gems|vendor)\/|\/lib\/(?:python|ruby|go)|java\.base|https?:|<frozen/

/**
 * Picks the lines that explain a failed build, start, release command or request. The error's own message comes first, then its source
 * location and other errors. It does not mask secrets.
 * @param lines a program's output; an entry may have several lines, or be a JSON log record
 * @returns nothing if no line looks like an error
 */
export function errorLines(lines: readonly string[]): string[] {
  const all = joinBlocks(plainLines(lines)).filter(Boolean)
  const ranks = all.map(rankOf)
  const best = Math.max(0, ...ranks)
  if (best === 0) return []
  const at = mainIndex(all, ranks, best)
  // A line that ends in a colon only introduces the next.
  const sentence = (line: string, index: number): string =>
    line.endsWith(':') ? `${line} ${all[index + 1] ?? ''}`.trim() : line
  const main = sentence((all[at] as string).replace(CAUSE, ''), at)
  // Validators print their findings, and then throw an error with only the heading.
  const heading = `${main.replace(/^\w*Error: /, '')}: `
  const first =
    all.slice(0, at).findLast((line) => line.includes(`${heading}{`) || line.includes(`${heading}[`)) ?? main
  const others = all
    .map(sentence)
    .filter((_, index) => ranks[index] === best || (index > at && ranks[index] === RANK.mention))
  const warning = all.slice(0, all.lastIndexOf(first)).findLast((line) => line.startsWith('PHP '))
  const picked = PHP_FALSE.test(first) && warning?.startsWith('PHP Warning: ') ? [warning, first] : [first]
  for (const line of [...causeOf(all, ranks, at), ...locationOf(all, ranks, at), ...others])
    if (picked.length < PICKED_MAX && !picked.some((each) => each.includes(line) || line.includes(each)))
      picked.push(line)
  return picked.map((line) => cutText(line, CHARACTERS_MAX))
}

/** Appends the first two {@link errorLines} of a failed command to a sentence, or else its last line. */
export function withError(failure: string, output: readonly string[]): string {
  const picked = errorLines(output).slice(0, 2)
  const quoted = picked.join(' | ') || cutText(closingText(plainLines(output)), CHARACTERS_MAX)
  return quoted === '' ? failure : `${failure}: ${quoted.replace(/\.$/, '')}`
}

export function isUsageHint(line: string): boolean {
  return USAGE_HINT.test(line)
}

/** Returns the last line or, if a usage hint ends the output, the two lines before that. */
function closingText(lines: readonly string[]): string {
  const hint = lines.findLastIndex(isUsageHint)
  const isInHint = hint === lines.length - 1 || /^\W*usage:/i.test(lines[hint] ?? '')
  const before = isInHint ? lines.slice(0, Math.max(0, hint)).filter((line) => !isUsageHint(line)) : []
  return before.slice(-2).join(' | ') || (lines.at(-1) ?? '')
}

/**
 * Joins an error with the rest of its message on the next lines, such as a validator's findings by variable.
 * @returns as many lines, of which the absorbed ones are empty
 */
export function joinBlocks(lines: readonly string[]): string[] {
  const joined = [...lines]
  let left = JOINED_MAX
  for (const [at, line] of joined.entries()) {
    if (!mayContinue(line) || rankOf(line) === RANK.none) continue
    if (left-- === 0) break

    const { text, absorbed } = wholeMessage(joined, at)
    const end = at + 1 + absorbed
    // An exception inside an object says more by itself.
    if (joined.slice(at + 1, end).some((each) => rankOf(each.trim()) === RANK.message)) continue
    joined.fill('', at + 1, end)
    joined[at] = text
  }
  return joined
}

const RANK = { none: 0, summary: 1, mention: 2, message: 3 } as const

function rankOf(line: string): number {
  const isMessage = MESSAGE.some((pattern) => pattern.test(line))
  const rank = SUMMARY.test(line) ? 'summary' : isMessage ? 'message' : MENTION.test(line) ? 'mention' : 'none'
  return rank === 'none' || NOISE.some((pattern) => pattern.test(line)) ? RANK.none : RANK[rank]
}

/** Later errors usually follow from the first, but a chain of exceptions ends with the most specific one. */
function mainIndex(lines: readonly string[], ranks: readonly number[], best: number): number {
  const chained = lines.findLastIndex((line) => CAUSE.test(line) || line.startsWith('Traceback '))
  const index = ranks.indexOf(best, Math.max(0, chained))
  return index === -1 ? ranks.indexOf(best) : index
}

/** Returns the exception that has caused this one. Python prints it before, and Ruby directly after the stack. */
function causeOf(lines: readonly string[], ranks: readonly number[], at: number): string[] {
  const afterStack = lines.findIndex((line, index) => index > at && !/^from \S+:\d/.test(line))
  const index = afterStack > at + 1 ? afterStack : pythonCauseIndex(lines, at)
  return ranks[index] === RANK.message ? [lines[index] as string] : []
}

/** Returns the nearest line that names a place in the app's own code. Python prints it before the message. */
function locationOf(lines: readonly string[], ranks: readonly number[], at: number): string[] {
  if (LOCATION.test(lines[at] as string) && !LIBRARY.test(lines[at] as string)) return []
  for (let distance = 1; distance <= LOCATION_LINES_MAX; distance++)
    for (const index of [at - distance, at + distance]) {
      const line = lines[index] ?? ''
      const isOfEarlierError = index < at && line.startsWith('at ')
      if (ranks[index] === RANK.none && !isOfEarlierError && LOCATION.test(line) && !LIBRARY.test(line)) return [line]
    }
  return []
}

/** Returns the non-empty lines without colours, loggers' prefixes and the app's folder. */
export function plainLines(entries: readonly string[]): string[] {
  const lines: string[] = []
  let left = SEARCHED_CHARACTERS_MAX
  for (const entry of entries.slice(-SEARCHED_LINES_MAX).reverse()) {
    if (lines.length >= SEARCHED_LINES_MAX || left <= 0) break
    lines.unshift(...textOf(entry.slice(0, left).replace(PREFIX, '')).split('\n', SEARCHED_LINES_MAX))
    left -= entry.length
  }
  return lines
    .filter((line, index) => !isMinifiedSource(line, lines[index - 1] ?? ''))
    .map((line) =>
      line
        .slice(0, 2 * CHARACTERS_MAX)
        .replaceAll(/\p{Cc}\[[\d;]*[A-Za-z]/gu, '')
        .replaceAll(/\p{Cc}/gu, ' ')
        .replace(PREFIX, '')
        .replace(APP_PREFIX, '')
        .replaceAll(BUNDLE_FOLDER, '')
        .trim(),
    )
    .filter(Boolean)
}

/** Whether Node.js has quoted a line of minified code in a crash. It may then print no caret below it. */
export function isMinifiedSource(line: string, previous: string): boolean {
  return line.length >= MINIFIED_CHARACTERS_MIN && NODE_PLACE.test(previous)
}

/** Of a JSON log record, only its error counts. */
function textOf(entry: string): string {
  if (!entry.startsWith('{"')) return entry
  let record: Record<string, unknown>
  try {
    record = JSON.parse(entry) as Record<string, unknown>
  } catch {
    return entry
  }
  const { err, error, exception, exc_info: info, stack_trace: trace, stack, msg, message, event } = record
  const level = record['level_name'] ?? record['level'] ?? record['severity'] ?? record['levelname']
  const isError = typeof level === 'number' ? level >= 50 : /^(?:err|fatal|crit|panic)/i.test(String(level))
  const thrown = err ?? error ?? exception ?? info ?? trace ?? stack
  const inner = Object(thrown) as Record<string, unknown>
  const text = [thrown, inner['stack'], inner['message'], isError && (msg ?? message ?? event)].find(
    (each): each is string => typeof each === 'string' && each !== '',
  )
  if (text === undefined || text.replace(APP_PREFIX, '') === '') return ''
  return text.includes('\n') || rankOf(text.slice(0, CHARACTERS_MAX)) === RANK.message ? text : `Error: ${text}`
}

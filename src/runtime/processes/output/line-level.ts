import type { LogLevel } from '../../../base/logging/log.ts'

/** Level names used by common loggers, and the numeric levels of pino and bunyan. */
const LEVELS: ReadonlyMap<string, LogLevel> = new Map([
  ['10', 'DEBUG'],
  ['20', 'DEBUG'],
  ['30', 'INFO'],
  ['40', 'WARNING'],
  ['50', 'ERROR'],
  ['60', 'CRITICAL'],
  ['trace', 'DEBUG'],
  ['verbose', 'DEBUG'],
  ['debug', 'DEBUG'],
  ['trc', 'DEBUG'],
  ['trce', 'DEBUG'],
  ['dbg', 'DEBUG'],
  ['dbug', 'DEBUG'],
  ['log', 'INFO'],
  ['info', 'INFO'],
  ['information', 'INFO'],
  ['notice', 'INFO'],
  ['note', 'INFO'],
  ['inf', 'INFO'],
  ['warn', 'WARNING'],
  ['warning', 'WARNING'],
  ['wrn', 'WARNING'],
  ['error', 'ERROR'],
  ['err', 'ERROR'],
  ['fail', 'ERROR'],
  ['severe', 'ERROR'],
  ['fatal', 'CRITICAL'],
  ['ftl', 'CRITICAL'],
  ['critical', 'CRITICAL'],
  ['crit', 'CRITICAL'],
  ['alert', 'CRITICAL'],
  ['emerg', 'CRITICAL'],
  ['emergency', 'CRITICAL'],
  ['panic', 'CRITICAL'],
])

/** Length of the line prefix that is searched for a level. */
const HEAD_CHARACTERS = 200
const HEAD_WORDS = 12
/** Quick check that rules out most lines, since they contain no level name. */
const ANY_NAME = new RegExp([...LEVELS.keys()].filter((name) => /\D/.test(name)).join('|'), 'i')
/** Matches the `level=error` format used by logrus, slog and Prometheus. */
const KEYED = /(?:^|\s)(?:level|lvl|severity)="?([A-Za-z]{3,11})\b/i
/** Formats that encode the level as a single character. */
const CODED = [
  // glog and klog: `E0102 15:04:05.000000`.
  /^([IWEF])\d{4} \d\d:\d\d/,
  // Ruby: `E, [2026-12-22T10:00:04.123456 #123] ERROR -- : `.
  /^([DIWEF]), \[\d{4}-/,
  // systemd and kernel style: `<3>`.
  /^<([0-7])>/,
  // etcd up to 3.4: `2026-12-22 10:00:04.123456 I | `.
  /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+ ([DINWEC]) \| /,
  // Redis: `123:M 22 Dec 2026 10:00:04.123 # `.
  /^\d+:[XCSM] \d[\w :.]{15,24} ([-.*#]) /,
]
/** The characters in {@link CODED} that stand for each level. */
const SIGNS = Object.entries({ DEBUG: 'D7.-', INFO: 'IN56*', WARNING: 'W4#', ERROR: 'E3', CRITICAL: 'FC012' } as const)
/** PHP and compilers: `PHP Fatal error:  Uncaught …`. */
const FATAL_ERROR = /^(?:PHP )?(?:Fatal|Parse) error: /i
/** A level after a component name: `production.ERROR:` in Laravel and Symfony, or `[core:error]` in Apache. */
const AFTER_PART = /^(?:[\w-]+\.([A-Z]+):|\[\w+:([a-z]+)\])/
const WORD = /^([[(<|"']*)([A-Za-z]+)(?=$|[^\w])(.*)$/
const SEPARATOR = /^(?:[-|:>]+|\u2013)$/
/** Time zones, months and days in a timestamp: `UTC`, `Jan`, `PM`. */
const SHORT_NAME = /^(?:[A-Z]{1,5}|[A-Z][a-z]{2},?)$/

/** @param value a name or number of a level; any JSON value is accepted */
export function levelFromName(value: unknown): LogLevel | undefined {
  const isName = typeof value === 'string' || typeof value === 'number'
  return isName ? LEVELS.get(String(value).toLowerCase()) : undefined
}

/** Parses a MongoDB level, such as `"s":"E"` or `"s":"D1"` to `"D5"`. */
export function levelFromCode(value: unknown): LogLevel | undefined {
  return typeof value === 'string' && /^(?:[IWEF]|D\d?)$/.test(value) ? levelOfSign(value[0] as string) : undefined
}

function levelOfSign(sign: string): LogLevel | undefined {
  return SIGNS.find(([, signs]) => signs.includes(sign))?.[0] as LogLevel | undefined
}

/**
 * Finds the level in a plain-text log line from Python, Java, Go, nginx, uvicorn, PostgreSQL and others. Only timestamps, IDs and names (in
 * brackets, or followed by a separator) may precede the level. A level name later in the line is treated as part of the message.
 */
export function levelOfText(text: string): LogLevel | undefined {
  const head = text.slice(0, HEAD_CHARACTERS)
  const code = CODED.map((pattern) => pattern.exec(head)?.[1]).find((found) => found !== undefined)
  if (code !== undefined) return levelOfSign(code)
  if (!ANY_NAME.test(head)) return undefined
  const keyed = levelFromName(KEYED.exec(head)?.[1])
  if (keyed !== undefined) return keyed
  if (FATAL_ERROR.test(head)) return 'ERROR'
  const words = head.trimStart().split(/\s+/, HEAD_WORDS)
  let depth = 0
  for (const [index, word] of words.entries()) {
    const isBeforeSeparator = SEPARATOR.test(words[index + 1] ?? '')
    const level = levelOfWord(word, isBeforeSeparator)
    if (level !== undefined) return level
    depth += (word.match(/[[(]/g)?.length ?? 0) - (word.match(/[\])]/g)?.length ?? 0)
    const isMetadata = depth > 0 || /\d|[\])]$|\w@\w/.test(word) || SEPARATOR.test(word) || SHORT_NAME.test(word)
    if (!isMetadata && !isBeforeSeparator) return undefined
  }
  return undefined
}

/** Accepts `ERROR`, `[error]`, `error:` and `ERROR:root:text`. A bare lower-case word is treated as prose. */
function levelOfWord(word: string, isBeforeSeparator: boolean): LogLevel | undefined {
  const [, upper, lower] = AFTER_PART.exec(word) ?? []
  const ofPart = levelFromName(upper ?? lower)
  if (ofPart !== undefined) return ofPart
  const [, before = '', name = '', after = ''] = WORD.exec(word) ?? []
  const isMarked = before !== '' || after.startsWith(':') || isBeforeSeparator
  return isMarked || name === name.toUpperCase() ? levelFromName(name) : undefined
}

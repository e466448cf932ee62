import { recordOf, tryParseJson } from '../../base/json/parse-json.ts'
import { isLoggedError, loggedErrorText } from '../../base/logging/log-error.ts'
import type { LogLine } from '../contract/log-line.ts'
import type { StepError } from '../contract/trace-schemas.ts'
import { safeErrorText, type Span } from './span.ts'

const FRAMES_MAX = 50
const FRAME_CHARACTERS_MAX = 500
/** As a program prints it. */
const PYTHON_FRAME = /File "([^"]+)", line (\d+)/
/** A file and line as JavaScript, Java, Go, Ruby and PHP print them. */
const FRAME = /(?:^|[\s(])([^\s()]+\.[a-z]{1,4})[:(](\d+)/
const LIBRARY = /node_modules\/|^node:|site-packages\/|\/lib\/python\d|\/gems\/|\/vendor\/|\/pkg\/mod\/|^</
/** The folder of a bundle, or of a sandbox or container, which means nothing to the code's author. */
const INSTALLED_AT = /(?<=^|[\s("])(?:file:\/\/)?(?:\/[^\s()"]*\/[\da-f]{32,}[^/]*\/|\/app\/)/
const BEFORE_PYTHON_PACKAGES = /(?<=^|[\s("])[^\s()"]*\/(?=site-packages\/)/

/** Returns the error in a log line, if it has a stack trace. Pino calls that field `err`. */
export function thrownErrorOf({ fieldsJson }: Pick<LogLine, 'fieldsJson'>): StepError | undefined {
  if (!fieldsJson.includes('"stack"')) return undefined

  const { error, err = error } = recordOf(tryParseJson(fieldsJson))
  const { stack: logged, message: text, name = 'Error' } = recordOf(err)
  const frames: unknown = typeof logged === 'string' ? logged.split('\n').slice(1) : logged
  if (!Array.isArray(frames) || frames.length === 0) return undefined

  const stack = frames.slice(0, FRAMES_MAX).map((frame) => String(frame).trim().slice(0, FRAME_CHARACTERS_MAX))
  const detail = isLoggedError(err) ? loggedErrorText(err) : String(text)
  const message = typeof name !== 'string' || detail.startsWith(name) ? detail : `${name}: ${detail}`
  return { message: safeErrorText(message), ...placeOf(stack) }
}

export function stepErrorOf({ code, message, stack }: NonNullable<Span['error']>): StepError {
  return { ...(code && { code }), message: message || code, ...(stack?.length && placeOf(stack)) }
}

function placeOf(frames: readonly string[]): Pick<StepError, 'location' | 'stack'> {
  const stack = frames.map((frame) => frame.replace(INSTALLED_AT, '').replace(BEFORE_PYTHON_PACKAGES, ''))
  const location = locationOf(stack)
  return { ...(location !== undefined && { location }), stack }
}

/** Returns the innermost frame of the application's own code, or else the innermost one. */
function locationOf(stack: readonly string[]): string | undefined {
  const isPython = stack.some((frame) => PYTHON_FRAME.test(frame))
  // Python prints the innermost frame last.
  const innermostFirst = isPython ? stack.toReversed() : stack

  const places = innermostFirst.flatMap((frame) => {
    const [, file, line] = (isPython ? PYTHON_FRAME : FRAME).exec(frame) ?? []
    return file === undefined ? [] : { file, line }
  })
  const place = places.find(({ file }) => !LIBRARY.test(file)) ?? places[0]
  return place && `${place.file}:${place.line}`
}

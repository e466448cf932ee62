/** Maximum number of significant digits needed to write a double, as in 0.10000000000000001. */
const DOUBLE_DIGITS = 17

/**
 * Whether a number can be parsed without losing digits. For example, `1.50` and `1e3` are safe, but `1234567890123456789` would become
 * 1234567890123456800.
 * @param written a decimal number
 */
export function keepsDigits(written: string): boolean {
  const value = Number(written)
  if (!Number.isFinite(value)) return false
  const digits = digitsOf(written)
  if (digits === digitsOf(String(value))) return true
  const isFraction = /[.e]/i.test(written)
  return isFraction && digits.length <= DOUBLE_DIGITS && digits === digitsOf(value.toPrecision(digits.length || 1))
}

/** Returns the significant digits, without the sign, the decimal point, the exponent, or leading and trailing zeros. */
function digitsOf(written: string): string {
  return written
    .replace(/e.*$/i, '')
    .replace(/\D/g, '')
    .replace(/^0+|0+$/g, '')
}

/** Error message for a number that {@link keepsDigits} rejects. */
export function lostDigits(written: string): string {
  return `${written} would lose precision as a number; put it in quotes`
}

type Reviver = (this: unknown, key: string, value: unknown, context?: { source?: string }) => unknown

/**
 * Parses JSON without silently rounding numbers.
 * @param replace substitutes a value for a number that would lose digits; by default such a number is rejected
 * @throws {SyntaxError} if the text is not JSON
 * @throws {RangeError} naming the rejected number and its key
 */
export function parseExactJson(text: string, replace: (written: string, key: string) => unknown = refuse): unknown {
  const reviver: Reviver = (key, value, context) =>
    typeof value === 'number' && context?.source !== undefined && !keepsDigits(context.source)
      ? replace(context.source, key)
      : value
  // Only long numbers and numbers with an exponent can lose digits, so other input skips the slower reviver.
  return /\d[\d.]{15}|\d[eE][-+]?\d/.test(text) ? JSON.parse(text, reviver) : JSON.parse(text)
}

function refuse(written: string, key: string): never {
  throw new RangeError(`${key === '' ? '' : `${key}: `}${lostDigits(written)}`)
}

/** Integers that may be too long. Fractions are ignored, because every JSON encoder rounds them. */
const LONG_INTEGERS = /(?<![\d.])\d{16,}(?![\d.eE])/g
/**
 * Matches a JSON string. If the string is a key whose value is a long integer, the match includes that integer. Also matches long integers in
 * arrays.
 */
const STRINGS_AND_LONG_INTEGERS =
  /"([^"\\]*(?:\\.[^"\\]*)*)"(?:\s*:\s*(-?\d{16,})(?![\d.eE]))?|(?<![\d.])(-?\d{16,})(?![\d.eE])/gs

/**
 * Finds an integer in machine-generated JSON that would lose digits when parsed, such as a Discord ID.
 * @returns an error message that names the number and its key
 */
export function lostInteger(json: string): string | undefined {
  // Fast path: almost no input contains an integer that would lose digits. Digits found here may be part of a string, which the slower scan
  // below rules out.
  if (!/\d{16}/.test(json) || json.match(LONG_INTEGERS)?.every(keepsDigits) !== false) return undefined
  for (const [, key, ofKey, inList] of json.matchAll(STRINGS_AND_LONG_INTEGERS)) {
    const written = ofKey ?? inList
    if (written !== undefined && !keepsDigits(written)) return `${key ? `${key}: ` : ''}${lostDigits(written)}`
  }
  return undefined
}

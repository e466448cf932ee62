/*
 * Backends interpret paths differently: they may ignore case, decode once or twice, resolve dot segments before or after decoding, treat a
 * backslash as a slash, and drop `;parameters` or trailing dots. Access rules must hold under every interpretation. Requests are never
 * rewritten.
 */

const DECODINGS_MAX = 4
/** Paths that every backend reads in the same way, except for case. */
const PLAIN = /^(?:\/[\w~-]+(?:\.[\w~-]+)*)*\/?$/
/** Two-byte UTF-8 forms of ASCII characters, which lenient decoders accept. */
const OVERLONG = /[\xc0\xc1][\x80-\xbf]/g
/**
 * Matches a long sequence of combining marks. Normalising such a sequence takes quadratic time, so it is truncated to 30 marks, as in
 * Unicode's stream-safe format.
 */
const MARKS = /((?:\p{M}|\uff9e|\uff9f){30})(?:\p{M}|\uff9e|\uff9f)+/gu

/** A canonical form shared by all spellings of a path. */
export interface PathReading {
  /** Decoded and lower-cased, without empty or dot segments. Undefined if the path has too many layers of encoding. */
  segments: readonly string[] | undefined
  /** Whether a backend may drop some of the segments, as for `/a/../b`, `//a/b` or `/;a%2Fb/c`. */
  isAmbiguous: boolean
  /** Whether a backend may read one of the segments as `..`. */
  mayGoUp: boolean
}

/**
 * Converts a request path to its canonical form.
 * @param path request path, without the query
 */
export function readPath(path: string): PathReading {
  if (PLAIN.test(path))
    return { segments: path.toLowerCase().split('/').filter(Boolean), isAmbiguous: false, mayGoUp: false }
  const text = percentDecode(path)
  if (text === undefined) return { segments: undefined, isAmbiguous: true, mayGoUp: true }
  const parts = text.split(/[/\\]/).slice(1)
  // A `;parameter` ends at the next slash, and backends disagree on whether an encoded slash or a backslash counts as a slash.
  let isAmbiguous = text.includes(';') && parts.length !== path.split('/').length - 1
  let mayGoUp = false
  const segments: string[] = []
  for (const part of parts) {
    const endAt = part.search(/[;?#\0]|::/)
    const name = endAt === -1 ? part : part.slice(0, endAt)
    const segment = name.replace(/(?<![.\s])[.\s]+$/, '').trimStart()
    if (segment !== '') segments.push(segment)
    else if (name.indexOf('.') !== name.lastIndexOf('.')) mayGoUp = true
    // An empty first segment leaves `//`, which URL parsers treat as the start of an authority.
    else if (segments.length === 0) isAmbiguous = true
  }
  return { segments, isAmbiguous: isAmbiguous || mayGoUp, mayGoUp }
}

/** Whether some backend could read the path as `prefix`, or as a path below it. */
export function mayBeBelow({ segments, isAmbiguous }: PathReading, prefix: readonly string[]): boolean {
  if (segments === undefined) return true
  if (!isAmbiguous) return prefix.every((segment, at) => segments[at] === segment)
  let found = 0
  for (const segment of segments) if (segment === prefix[found]) found++
  return found === prefix.length
}

function percentDecode(path: string): string | undefined {
  let text = path
  for (let round = 0; round <= DECODINGS_MAX; round++) {
    // Unlike decodeURIComponent, unescape accepts invalid sequences and `%uXXXX`, as some backends do.
    const next = unescape(text)
      .replace(OVERLONG, (pair) => String.fromCharCode(((pair.charCodeAt(0) & 1) << 6) | (pair.charCodeAt(1) & 0x3f)))
      .replace(/[\t\n\r]/g, '')
    if (next === text) return foldCase(text)
    text = next
  }
  return undefined
}

/** Decodes bytes as UTF-8, then folds case and Unicode form. */
function foldCase(bytes: string): string {
  const text = bytes.replace(/[\x80-\xff]{2,}/g, (run) => Buffer.from(run, 'latin1').toString())
  return text
    .replace(MARKS, '$1')
    .normalize('NFKC')
    .toUpperCase()
    .toLowerCase()
    .replaceAll('i\u0307', 'i')
    .replaceAll('ς', 'σ')
}

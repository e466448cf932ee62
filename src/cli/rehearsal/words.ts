/* Finds the words of a request or a response, however they are escaped. */

/** Escaping changes punctuation, so only words are compared. Shorter ones appear by chance, except in East Asian scripts. */
const WORD = /[\p{L}\p{M}\p{N}]{4,}|[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}]{2,}/gu
const CODE_POINT_MAX = 0x10_ff_ff

/** How often each word occurs, in lower case. */
export type WordCounts = Map<string, number>

export function countWords(text: string): WordCounts {
  const counts: WordCounts = new Map()
  for (const word of unescaped(text).toLowerCase().match(WORD) ?? []) counts.set(word, (counts.get(word) ?? 0) + 1)
  return counts
}

export function wordsOf(text: string): Set<string> {
  return new Set(countWords(text).keys())
}

/** Leaves out the names of fields, which a page may contain whatever was stored. */
export function bodyValues(body: string, type: string): string {
  if (type.startsWith('multipart/')) return body.replaceAll(/^--.*\r\n(?:.+\r\n)*/gm, '')

  // By default, curl labels any body as a form, even JSON.
  const isForm = type.includes('urlencoded') && body.includes('=')
  return jsonValues(body) ?? (isForm ? [...new URLSearchParams(body).values()].join(' ') : body)
}

/** Undoes the escapes of JSON and URLs, and HTML's numeric ones. */
function unescaped(text: string): string {
  return text
    .replaceAll(/\\u([\da-f]{4})/gi, (_all, hex: string) => characterOf(`0x${hex}`))
    .replaceAll(/\\[\\nrt]/g, ' ')
    .replaceAll(/&#(x[\da-f]+|\d+);/gi, (_all, number: string) => characterOf(`0${number}`))
    .replaceAll(/(?:%[\da-f]{2})+/gi, (bytes) => Buffer.from(bytes.replaceAll('%', ''), 'hex').toString())
}

function characterOf(number: string): string {
  return String.fromCodePoint(Math.min(Number(number), CODE_POINT_MAX))
}

function jsonValues(body: string): string | undefined {
  const values: unknown[] = []
  try {
    JSON.parse(body, (_name, value: unknown) => {
      if (typeof value === 'string' || typeof value === 'number') values.push(value)
      return value
    })
  } catch {
    return undefined
  }
  return values.join(' ')
}

import { StorageError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'

/** Length of a key file in characters. Each character is one byte. */
export const PLOT_CHARACTERS = 3347
/** The characters that a key file may contain. A character's index in this string is its value when the repeating pattern is extracted. */
export const PLOT_ALPHABET = "qwertyuiopasdfghjklzxcvbnmQWERTYUIOPASDFGHJKLZXCVBNM1234567890!@#$%^&*()_+-=/?;:'[{]}"
/** Minimum pattern length, as in version 2. */
const PATTERN_CHARACTERS_MIN = 14

const VALUES = new Map(Array.from(PLOT_ALPHABET, (character, index) => [character, index]))

/**
 * Generates a key file. When a key file is read, each character determines the next position to read. The first 85 characters are a random
 * cyclic permutation of the alphabet (Sattolo's algorithm), so reading from any position immediately enters that cycle. This guarantees that
 * the key file has a repeating pattern. The pattern alone has log2(84!) = 419 bits of entropy.
 */
export function generatePlot(random: Random): string {
  const bytes = byteSource(random)
  const next = Array.from(PLOT_ALPHABET, (_, index) => index)
  for (let i = next.length - 1; i > 0; i--) {
    const j = uniform(bytes, i)
    ;[next[i], next[j]] = [next[j] as number, next[i] as number]
  }
  while (next.length < PLOT_CHARACTERS) next.push(uniform(bytes, PLOT_ALPHABET.length))
  return next.map((index) => PLOT_ALPHABET.charAt(index)).join('')
}

/** @throws {StorageError} P2P_STORAGE_PLOT_INVALID, with `place` (the file's path) and the problem in the message */
export function checkPlot(text: string, place: string): void {
  if (text.length !== PLOT_CHARACTERS) {
    throw invalid(place, `it has ${text.length} bytes but must have ${PLOT_CHARACTERS}`)
  }
  const foreign = [...new Set(text)].find((character) => !VALUES.has(character))
  if (foreign !== undefined) {
    throw invalid(place, `the byte at offset ${text.indexOf(foreign)} is not an allowed character`)
  }
  if (findPattern(text) === undefined) throw invalid(place, 'it has no repeating pattern')
}

/**
 * Finds the repeating pattern of a key file. Each character's index in the alphabet gives the next position to read, so reading from any
 * start position eventually enters a cycle. The pattern is the first cycle that meets two conditions: it has at least 14 characters, and the
 * number of steps needed to traverse it twice does not exceed the length of the text. The search takes at most 85 steps per start position.
 * The text must contain only characters from the alphabet.
 */
export function findPattern(text: string): string | undefined {
  for (let start = 0; start < text.length; start++) {
    const read: number[] = []
    const firstReadAt = new Map<number, number>()
    let value = valueAt(text, start)
    while (!firstReadAt.has(value)) {
      firstReadAt.set(value, read.length)
      read.push(value)
      value = valueAt(text, value)
    }
    const cycle = read.slice(firstReadAt.get(value))
    const isReadTwice = read.length + cycle.length <= text.length - start
    if (cycle.length >= PATTERN_CHARACTERS_MIN && isReadTwice) {
      return cycle.map((index) => PLOT_ALPHABET.charAt(index)).join('')
    }
  }
  return undefined
}

function valueAt(text: string, position: number): number {
  return VALUES.get(text.charAt(position)) as number
}

/** Returns a uniform integer in [0, bound), using rejection sampling to avoid modulo bias. */
function uniform(bytes: Iterator<number, never>, bound: number): number {
  const usable = 256 - (256 % bound)
  let byte = bytes.next().value
  while (byte >= usable) byte = bytes.next().value
  return byte % bound
}

function* byteSource(random: Random): Generator<number, never, undefined> {
  for (;;) yield* random.bytes(1024)
}

function invalid(place: string, what: string): StorageError {
  const message = `${place} is not a valid key file: ${what}. Restore an exact copy from its backup`
  return new StorageError('P2P_STORAGE_PLOT_INVALID', message, { path: place })
}

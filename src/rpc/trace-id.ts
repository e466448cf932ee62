import type { Random } from '../base/random.ts'

const DIGITS = Uint8Array.from('0123456789abcdef', (character) => character.charCodeAt(0))

/** Returns a new trace ID of 32 hex digits (W3C Trace Context section 3.2.2.3). */
export function newTraceId(random: Random): string {
  return newSpanId(random) + newSpanId(random)
}

/**
 * Returns a new span ID of 16 hex digits (`parent-id` in W3C Trace Context section 3.2.2.4). It uses the fast random generator, because every call
 * needs an ID, and IDs must be unique but need not be secret.
 */
export function newSpanId(random: Random): string {
  const a = (random.float() * 2 ** 32) | 0
  const b = (random.float() * 2 ** 32) | 0

  // Joining pieces would build a tree of strings, which costs several times as much to read.
  // biome-ignore format: one row for each half of a word
  return String.fromCharCode(
    digit(a, 4), digit(a, 0), digit(a, 12), digit(a, 8),
    digit(a, 20), digit(a, 16), digit(a, 28), digit(a, 24),
    digit(b, 4), digit(b, 0), digit(b, 12), digit(b, 8),
    digit(b, 20), digit(b, 16), digit(b, 28), digit(b, 24),
  )
}

function digit(bits: number, shift: number): number {
  return DIGITS[(bits >>> shift) & 15] as number
}

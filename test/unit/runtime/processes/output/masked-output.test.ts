import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import { SecretMask } from '../../../../../src/base/secrets/secret-mask.ts'
import { type OutputLine, readLines } from '../../../../../src/runtime/processes/output/output-lines.ts'
import { fc } from '../../../../support/fast-check.ts'
import { ManualClock } from '../../../../support/manual-clock.ts'
import { turn } from '../../../service/support/node.ts'

/** Returns everything that is logged for an output that arrives in chunks, with a pause after each. */
async function logged(secret: string, output: string, cuts: readonly number[], pauseMs: number): Promise<string> {
  const lines: OutputLine[] = []
  const stream = new PassThrough()
  const clock = new ManualClock()
  readLines(stream, { clock, level: 'INFO', mask: new SecretMask([secret]), onLine: (line) => lines.push(line) })
  const bytes = Buffer.from(output)
  const ends = [...cuts.map((cut) => cut % bytes.length).sort((a, b) => a - b), bytes.length]
  for (const [index, end] of ends.entries()) {
    stream.write(bytes.subarray(ends[index - 1] ?? 0, end))
    await turn()
    clock.advance(pauseMs)
  }
  stream.destroy()
  await turn()
  return lines.map(({ message, fields }) => `${message} ${Object.values(fields).join(' ')}`).join('\n')
}

const json = (text: string): string => JSON.stringify(text).slice(1, -1)
const unicodeEscape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
const base64 = (text: string): string => Buffer.from(text).toString('base64')

/** Encodings that are recognised even if the program pauses in the middle of the value. */
const COMMON: Record<string, (secret: string) => string> = {
  plain: (secret) => secret,
  json,
  url: encodeURIComponent,
  base64,
}
const ENCODINGS: typeof COMMON = {
  ...COMMON,
  asciiJson: (secret) =>
    json(secret)
      .replace(/[^ -~]|[<>&]/g, unicodeEscape)
      .replaceAll('/', '\\/'),
  nestedJson: (secret) => json(json(secret)),
  lowerCaseUrl: (secret) => encodeURIComponent(secret).replace(/%../g, (escape) => escape.toLowerCase()),
  form: (secret) => new URLSearchParams({ secret }).toString().slice('secret='.length),
  base64url: (secret) => Buffer.from(secret).toString('base64url'),
}

const character = fc.constantFrom(...'abcXYZ0189 "\'\\/%+=&<:@{}$.*éж密'.split(''), '🔑')
const line = fc.string({ unit: character, minLength: 8, maxLength: 70 }).filter((text) => text === text.trim())
const secrets = fc.array(line, { minLength: 1, maxLength: 4 }).map((lines) => lines.join('\n'))
/** Shares no letter or digit with the secrets. */
const surrounding = fc.string({ unit: fc.constantFrom(...'mnop ,;()\n'.split('')), maxLength: 30 })
const cuts = fc.array(fc.nat(), { maxLength: 6 })

test('no part of a secret is logged, whatever its encoding, surroundings and chunks', async () => {
  const cases = fc.oneof(
    fc.tuple(fc.constantFrom(...Object.keys(ENCODINGS)), fc.constant(0)),
    fc.tuple(fc.constantFrom(...Object.keys(COMMON)), fc.constant(1_000)),
  )
  await fc.assert(
    fc.asyncProperty(
      secrets,
      cases,
      surrounding,
      surrounding,
      cuts,
      async (secret, [name, pauseMs], before, after, at) => {
        const output = `${before}~${ENCODINGS[name]?.(secret)}~${after}`
        const text = await logged(secret, output, at, pauseMs)
        assert.match(text, /\[redacted]/)
        assert.match(text.replaceAll('[redacted]', ''), /^[mnop ,;()\n~]*$/)
      },
    ),
    { numRuns: 500 },
  )
})

test('a secret is masked inside a longer base64 text', async () => {
  await fc.assert(
    fc.asyncProperty(secrets, surrounding, surrounding, cuts, async (secret, before, after, at) => {
      const text = await logged(secret, base64(before + secret + after), at, 0)
      const left = text.trim().replaceAll('[redacted]', '')
      assert.ok(left.length <= base64(before + after).length + 4, text)
    }),
  )
})

test('a JSON line keeps its structure, and a long line is masked before it is truncated', async () => {
  const secret = 'a "quoted" value'
  const entry = JSON.stringify({ msg: `got ${secret}`, value: secret })
  assert.equal(await logged(secret, entry, [], 0), 'got [redacted] [redacted]')
  assert.doesNotMatch(await logged(secret, `${'x'.repeat(16_372)}${secret}`, [], 0), /quoted/)
})

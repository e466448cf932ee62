import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ReadBackResult, comparePages, stablePages } from '../../../src/cli/rehearsal/read-back.ts'
import type { SiteRequest } from '../../../src/cli/rehearsal/site-client.ts'
import { TestTraffic } from '../../../src/cli/rehearsal/test-traffic.ts'
import { fc } from '../../support/fast-check.ts'

const PUNCTUATION = /[^\p{L}\p{N} ]/gu
const NOT_PLAIN = /[^a-z\d ]/giu
const ESCAPES: Record<string, (text: string) => string> = {
  none: (text) => text,
  html: (text) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('"', '&quot;'),
  decimal: (text) => text.replaceAll(NOT_PLAIN, (character) => `&#${character.codePointAt(0)};`),
  hexadecimal: (text) => text.replaceAll(PUNCTUATION, (character) => `&#x${character.codePointAt(0)?.toString(16)};`),
  json: (text) => JSON.stringify(text),
  'ASCII JSON': (text) =>
    JSON.stringify(text).replaceAll(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`),
  url: encodeURIComponent,
  capitals: (text) => text.toUpperCase(),
}
const ENCODINGS = [
  (text: string) => ['application/x-www-form-urlencoded', String(new URLSearchParams({ text }))],
  (text: string) => ['application/json', JSON.stringify({ text })],
  (text: string) => ['multipart/form-data', `--b\r\nContent-Disposition: form-data\r\n\r\n${text}\r\n--b--\r\n`],
]
const KEPT = { lost: [], proofs: ['GET /notes'], unchecked: [] }
const LOST = { lost: ['GET /notes no longer shows what the test wrote'], proofs: [], unchecked: [] }
const UNPROVEN = { lost: [], proofs: [], unchecked: ['POST /notes'] }

/** @param reads how many came before this one on the same instance */
type App = (state: { isReplaced: boolean; reads: number; cookie: string | undefined }) => Page | undefined
type Page = { text?: string; status?: number; cookies?: string[] }

async function rehearse(app: App, writes = [['text/plain', 'saffron']], cookie?: string): Promise<ReadBackResult> {
  const traffic = new TestTraffic()
  const headers = { host: 'localhost', cookie }
  for (const [type, body = ''] of writes) {
    const request = { method: 'POST', url: '/notes', headers: { ...headers, 'content-type': type } }
    traffic.record(request, Buffer.from(body), { status: 303 })
  }
  traffic.record({ method: 'GET', url: '/notes', headers }, Buffer.alloc(0), { status: 200 })

  let instance = { isReplaced: false, reads: 0 }
  async function send(request: SiteRequest) {
    const page = app({ ...instance, cookie: request.headers.cookie })
    instance.reads++
    return page && { status: page.status ?? 200, cookies: page.cookies ?? [], body: Buffer.from(page.text ?? '') }
  }

  const needs = { traffic, send, pause: async () => {} }
  const pages = await stablePages(needs)
  instance = { isReplaced: true, reads: 0 }
  return comparePages(needs, pages)
}

test('an app that keeps or loses generated notes never gets the wrong verdict, whatever its escaping', async () => {
  const word = fc.oneof(
    fc.stringMatching(/^[a-zA-Z]{4,9}$/),
    fc.constantFrom('prüfen', '牛乳', 'молоко', 'किताब', '4711'),
  )
  const noise = fc.oneof(fc.string(), fc.string({ unit: 'grapheme' }))
  const note = fc
    .tuple(noise, fc.constantFrom(' ', '\n', '\t'), word, noise)
    .map(([a, gap, b, c]) => `${a}${gap}${b} ${c}`)
  const model = fc.record({
    notes: fc.array(note, { minLength: 1, maxLength: 4 }),
    escaping: fc.constantFrom(...Object.values(ESCAPES)),
    encode: fc.constantFrom(...ENCODINGS),
    lostCount: fc.nat(2),
    isPlaceholder: fc.boolean(),
  })

  const property = fc.asyncProperty(model, async ({ notes, escaping, encode, lostCount, isPlaceholder }) => {
    const app: App = ({ isReplaced, reads }) => {
      const items = notes.slice(isReplaced ? lostCount : 0).map((text) => `<li> ${escaping(text)} </li>`)
      const placeholder = isPlaceholder ? escaping(notes.join(' ')) : ''
      return { text: `<input placeholder=" ${placeholder} " value="token_${reads}_${+isReplaced}">${items.join('')}` }
    }
    assert.deepEqual(await rehearse(app, notes.map(encode)), lostCount > 0 ? LOST : KEPT)
  })
  await fc.assert(property, { numRuns: 500 })
})

test('a lost sign-in, or no response, is a loss', async () => {
  const redirected = await rehearse(({ isReplaced }) => ({ status: isReplaced ? 302 : 200 }))
  assert.deepEqual(redirected.lost, ['GET /notes responded with 200 before, and with 302 afterwards'])

  const silent = await rehearse(({ isReplaced }) => (isReplaced ? undefined : {}))
  assert.deepEqual(silent.lost, ['GET /notes responded with 200 before, and with nothing afterwards'])
})

test('a message that is shown once proves nothing, even from an encoded cookie', async () => {
  const inSession: App = ({ isReplaced, reads }) => ({ text: !isReplaced && reads === 0 ? 'Saved saffron' : '' })
  assert.deepEqual(await rehearse(inSession), UNPROVEN)

  const inCookie: App = ({ cookie }) =>
    cookie === 'a=1; flash=c2Fm' ? { text: 'Saved saffron', cookies: ['flash=; Max-Age=0'] } : {}
  assert.deepEqual(await rehearse(inCookie, undefined, 'a=1; flash=c2Fm'), UNPROVEN)
})

test('a session that changes with each request is followed', async () => {
  let token = 0
  const app: App = ({ cookie }) =>
    cookie === `id=${token}` ? { text: 'saffron', cookies: [`id=${++token}; Secure`] } : { status: 401 }
  assert.deepEqual(await rehearse(app, undefined, 'id=0'), KEPT)
})

test('an instance that is still warming up, or a rate limit, is not a loss', async () => {
  const warming: App = ({ isReplaced, reads }) => (isReplaced && reads < 2 ? { status: 503 } : { text: 'saffron' })
  assert.deepEqual(await rehearse(warming), KEPT)

  const limited: App = ({ isReplaced }) => (isReplaced ? { status: 429 } : { text: 'saffron' })
  assert.deepEqual(await rehearse(limited), UNPROVEN)
})

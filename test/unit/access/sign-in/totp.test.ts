import assert from 'node:assert/strict'
import { test } from 'node:test'
import { stepOfCode, toBase32, totpAddress } from '../../../../src/access/sign-in/totp.ts'
import { totpCode } from '../../../support/totp-code.ts'

/** From RFC 6238 appendix B (SHA-1), using the last six of the eight digits. */
const secret = Buffer.from('12345678901234567890')
const VECTORS: [seconds: number, code: string][] = [
  [59, '287082'],
  [1_111_111_109, '081804'],
  [1_111_111_111, '050471'],
  [1_234_567_890, '005924'],
  [2_000_000_000, '279037'],
  [20_000_000_000, '353130'],
]

test('accepts the codes of the RFC test vectors', () => {
  for (const [seconds, code] of VECTORS)
    assert.equal(stepOfCode(secret, code, seconds * 1_000, 0), Math.floor(seconds / 30))
})

test('accepts only the codes of the current, previous and next time steps', () => {
  const nowMs = 1_234_567_890_000
  const at = (steps: number): number | undefined =>
    stepOfCode(secret, totpCode(secret, nowMs + steps * 30_000), nowMs, 0)
  assert.deepEqual(
    [-2, -1, 0, 1, 2].map((steps) => at(steps) !== undefined),
    [false, true, true, true, false],
  )
  for (const wrong of ['', '000000', '5924', '005924 ', '0059240', '００５９２４']) {
    assert.equal(stepOfCode(secret, wrong, nowMs, 0), undefined, wrong)
  }
})

test('rejects a used code and all earlier ones', () => {
  const nowMs = 1_234_567_890_000
  const used = stepOfCode(secret, totpCode(secret, nowMs), nowMs, 0) as number
  assert.equal(stepOfCode(secret, totpCode(secret, nowMs), nowMs, used), undefined)
  assert.equal(stepOfCode(secret, totpCode(secret, nowMs - 30_000), nowMs, used), undefined)
  assert.equal(stepOfCode(secret, totpCode(secret, nowMs + 30_000), nowMs, used), used + 1)
})

test('formats the URL and secret as authenticator apps expect', () => {
  // RFC 4648 section 10.
  assert.deepEqual(
    ['', 'f', 'fo', 'foo', 'foob', 'fooba', 'foobar'].map((text) => toBase32(Buffer.from(text))),
    ['', 'MY', 'MZXQ', 'MZXW6', 'MZXW6YQ', 'MZXW6YTB', 'MZXW6YTBOI'],
  )
  assert.equal(
    totpAddress(secret, { issuer: 'P2P Core blue', name: 'ada@home' }),
    'otpauth://totp/P2P%20Core%20blue:ada%40home?secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ&issuer=P2P%20Core%20blue',
  )
})

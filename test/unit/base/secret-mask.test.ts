import assert from 'node:assert/strict'
import { test } from 'node:test'
import { cutText } from '../../../src/base/text/cut-text.ts'
import { RpcError } from '../../../src/base/errors.ts'
import { type LogFields, silentLogger } from '../../../src/base/logging/log.ts'
import { SecretMask } from '../../../src/base/secrets/secret-mask.ts'

const masked = (secret: string, text: string): string => new SecretMask([secret]).text(text)

test('masks values of six characters or more, and merges those that overlap', () => {
  const mask = new SecretMask(['1', 'false', '', 'sesame\n', 'same-door'])
  assert.equal(mask.text('1 false sesame, sesame-door'), '1 false [redacted], [redacted]')
})

test('masks the credentials inside a value, but not its other parts', () => {
  for (const [secret, other] of [
    ['postgres://shop:p%40ss-word@db.example:5432/orders', 'postgres://shop@db.example:5432/orders'],
    ['postgres://shop:p@ss-word@{uses:db}/orders', 'postgres://'],
    ['shop:p@ss-word@tcp(db.example)/orders', 'db.example'],
    ['https://api.example.com/v1?region=europe&key=p%40ss-word', 'https://api.example.com/v2 europe'],
    ['Server=db.example;Password=p@ss-word;', 'db.example'],
    ['user: shopper\npassword: "p@ss-word"', 'shopper'],
    ['{"MODE":"production","DATA":"/var/lib/shop/15/data","PASSWORD":"p@ss-word"}', 'production /var/lib/shop/15/data'],
    ['{"DB":"redis://:p%40ss-word@cache.example"}', 'cache.example'],
  ] as const) {
    assert.equal(masked(secret, `p@ss-word for ${other}`), `[redacted] for ${other}`, secret)
  }
})

test('masks a truncated value without revealing how much of it matched', () => {
  const secret = 'sk_live_0123456789abcdefghij'
  for (const guess of ['sk_live_0123456789a', 'sk_live_0123456789X'])
    assert.equal(masked(secret, `key ${guess} refused`), 'key [redacted] refused')
  assert.equal(masked(secret, 'sk_live_0 sk_live_9'), 'sk_live_0 sk_live_9')
  assert.doesNotMatch(masked(secret, cutText(`${'x'.repeat(4_085)}${secret}`, 4_096)), /sk_/)
})

test('masks a value that a shell has quoted, or that is escaped for HTML or XML', () => {
  for (const written of [
    `a&b<c>"d'\\''e-42`,
    `a&b<c>"d'"'"'e-42`,
    `a&amp;b&lt;c&gt;"d'e-42`,
    'a&amp;b&lt;c&gt;&quot;d&#x27;e-42',
    'a&amp;b&lt;c&gt;&quot;d&#039;e-42',
    'a&amp;b&lt;c&gt;&#34;d&#39;e-42',
  ])
    assert.equal(masked(`a&b<c>"d'e-42`, `got ${written} here`), 'got [redacted] here', written)
})

test('masks base64 that is wrapped over several lines', () => {
  const secret = Array.from({ length: 60 }, (_, index) => index * 7).join('')
  for (const line of Buffer.from(secret).toString('base64').match(/.{76}/g) ?? assert.fail())
    assert.equal(masked(secret, line), '[redacted]')
})

test('remembers the first value and recent ones', () => {
  const mask = new SecretMask(['first-value'])
  for (let version = 10; version < 30; version++) mask.add([`value-${version}`])
  assert.equal(mask.text('first-value value-10 value-28 value-29'), '[redacted] value-10 [redacted] [redacted]')
})

test('masks the names, strings and numbers of fields', () => {
  const fields = { a: [{ sesame: 'open sesame' }], pin: 12_345_678, count: 3, none: null }
  assert.deepEqual(new SecretMask(['sesame', '12345678']).fields(fields), {
    a: [{ '[redacted]': 'open [redacted]' }],
    pin: '[redacted]',
    count: 3,
    none: null,
  })
})

test('keeps the code of a masked error, and passes other errors on unchanged', () => {
  const mask = new SecretMask(['sesame'])
  const { code, message, details } = mask.error(new RpcError('P2P_RPC_SERVICE_FAILED', 'sesame', { given: 'sesame' }))
  assert.deepEqual([code, message, details], ['P2P_RPC_SERVICE_FAILED', '[redacted]', { given: '[redacted]' }])
  const harmless = new RpcError('P2P_RPC_CANCELLED', 'cancelled')
  assert.equal(mask.error(harmless), harmless)
})

test('masks the errors and causes that are passed to a logger', () => {
  const lines: unknown[] = []
  const log = { ...silentLogger, error: (...line: [string, LogFields?]) => lines.push(line), child: () => log }
  const error = new Error('a sesame', { cause: new Error('b sesame') })
  new SecretMask(['sesame']).logger(log).child('Service').error('c sesame', { error })
  assert.match(JSON.stringify(lines), /c \[redacted].*a \[redacted].*b \[redacted]/)
  assert.doesNotMatch(JSON.stringify(lines), /sesame/)
})

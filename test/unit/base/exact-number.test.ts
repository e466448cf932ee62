import assert from 'node:assert/strict'
import { test } from 'node:test'
import { keepsDigits, lostInteger, parseExactJson } from '../../../src/base/json/exact-number.ts'

test('reports lost digits only if parsing would change the number', () => {
  for (const written of ['0', '-0', '1.50', '1e3', '1200', '0.10000000000000001', '3.3000000000000003', '1e21']) {
    assert.ok(keepsDigits(written), written)
  }
  for (const written of ['9007199254740993', '-1234567890123456789', '1234567890123456.78', '1e999']) {
    assert.ok(!keepsDigits(written), written)
  }
})

test('rejects a long number and names its key, or keeps it as a string', () => {
  const text = '{"order":{"id":1029384756102938475},"n":1.5}'
  assert.throws(() => parseExactJson(text), {
    name: 'RangeError',
    message: /^id: 1029384756102938475 would lose precision/,
  })
  assert.deepEqual(
    parseExactJson(text, (written) => written),
    { order: { id: '1029384756102938475' }, n: 1.5 },
  )
})

test('reports only integers in machine-generated JSON', () => {
  const long = '1029384756102938475'
  assert.match(lostInteger(`{"a":[1,{"id" : ${long}}]}`) ?? '', /^id: 1029384756102938475 would lose precision/)
  assert.match(lostInteger(`[-${long}]`) ?? '', /^-1029384756102938475 would lose/)
  for (const text of [
    `{"id":"${long}","note":"order: ${long}, \\" ${long}"}`,
    '[0.12345678901234567891,1234567890123456.78901,9007199254740992,1000000000000000000000]',
    `{"${long}":1}`,
  ]) {
    assert.equal(lostInteger(text), undefined, text)
  }
})

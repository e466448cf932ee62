import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeLoosely, decodeText, decodeUtf8 } from '../../../src/base/text/text-encoding.ts'

const marked = Buffer.from('\uFEFFGröße', 'utf16le')

test('decodes UTF-8, or the encoding that a byte order mark names', () => {
  for (const bytes of [Buffer.from('Größe'), Buffer.from('\uFEFFGröße'), marked, Buffer.from(marked).swap16()]) {
    assert.equal(decodeText(bytes), 'Größe')
    assert.equal(decodeLoosely(bytes), 'Größe')
  }
  assert.equal(decodeText(Buffer.from('')), '')
  assert.equal(decodeText(Buffer.from('# J\uFFFDrg')), '# J\uFFFDrg')
  assert.equal(decodeText(Buffer.from('a: 1\rb: 2\r\nc: 3')), 'a: 1\nb: 2\r\nc: 3')
})

test('names any other encoding instead of returning wrong text', () => {
  for (const bytes of [marked.subarray(2), Buffer.from('a=1', 'utf16le').swap16()])
    assert.throws(() => decodeText(bytes), /perhaps UTF-16 without a byte order mark; save it as UTF-8/)
  assert.throws(() => decodeText(Buffer.from('Größe', 'latin1')), /not UTF-8 text, perhaps Windows-1252/)
  assert.throws(() => decodeText(marked.subarray(0, -1)), /not UTF-8 text/)
})

test('a secret must be UTF-8, and keeps its carriage returns', () => {
  assert.equal(decodeUtf8(Buffer.from('\uFEFFa\rb')), 'a\rb')
  assert.throws(() => decodeUtf8(marked), /saved as UTF-16; save it as UTF-8/)
})

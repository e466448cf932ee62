import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeText } from '../../../src/base/text/text-encoding.ts'

test('decodes UTF-8 with or without a byte order mark, and names any other encoding', () => {
  assert.equal(decodeText(Buffer.from('\uFEFFGröße')), 'Größe')
  assert.equal(decodeText(Buffer.from('')), '')
  assert.equal(decodeText(Buffer.from('a: 1\rb: 2\r\nc: 3')), 'a: 1\nb: 2\r\nc: 3')
  const utf16 = Buffer.from('Größe', 'utf16le')
  for (const bytes of [utf16, Buffer.concat([Buffer.from([0xff, 0xfe]), utf16]), Buffer.from(utf16).swap16()]) {
    assert.throws(() => decodeText(bytes), /saved as UTF-16; save it as UTF-8/)
  }
  assert.throws(() => decodeText(Buffer.from('Größe', 'latin1')), /not UTF-8 text, perhaps Windows-1252/)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findJsonError, parseJsonText } from '../../../src/base/json/json-text.ts'
import { DataFile, loadConfig } from '../../../src/config/index.ts'

test('rejects invalid JSON with the position and a fix', () => {
  for (const [text, message] of [
    ['{\n  "a": 1,\n}', 'm.json:2:9: extra comma; remove it'],
    ['{\n  // from ada\n  "a": 1\n}', 'm.json:2:3: JSON does not allow comments; remove this comment'],
    ['{"a": 1\n "b": 2}', 'm.json:2:2: missing comma before this'],
    ["{'a': 1}", 'm.json:1:2: strings must use double quotes'],
    ['{"a": NaN}', 'm.json:1:7: put NaN in double quotes'],
    ['{"a": "b\n"}', 'm.json:1:7: unterminated string; add a closing quote on this line'],
    ['{"a": [1, 2}', 'm.json:1:12: the [ at 1:7 is not closed; add ] before this'],
    ['{"a": 1', 'm.json:1:1: this { is not closed; add }'],
    ['{\n  "a": {\n    "b": 1,\n  "c": 2\n}', 'm.json:2:8: this { is not closed; add }'],
    ['{"a": [1,\n"b": 2}', 'm.json:1:7: this [ is not closed; add ] before the key at 2:1, or put that key in { }'],
    ['{"a" 1, "b": 2}', 'm.json:1:6: missing colon before this'],
    ['{"a": , "b": 2}', 'm.json:1:7: missing value before this'],
    ['{"a": 1,, "b": 2}', 'm.json:1:9: extra comma; remove it'],
    ['{"a": "C:\\dir", "b": 2}', 'm.json:1:10: invalid escape; write a backslash as \\\\'],
    ['{"a": 1.0.0, "b": 2}', 'm.json:1:7: put 1.0.0 in double quotes'],
    ['{"a": 08, "b": 2}', 'm.json:1:7: put 08 in double quotes'],
    ['{"a": True}', 'm.json:1:7: write true, false or null instead of True'],
    [
      '{"a": 1}}',
      'm.json:1:9: unexpected text after the end of the JSON; remove it, or remove an extra closing bracket before it',
    ],
    ['', 'm.json:1:1: the file is empty'],
    [
      '{"id": 1234567890123456789}',
      'm.json: id: 1234567890123456789 would lose precision as a number; put it in quotes',
    ],
  ] as const) {
    assert.throws(() => parseJsonText(text, 'm.json'), { message }, text)
  }
  assert.deepEqual(parseJsonText('{"a": [1.50, "x"]}', 'm.json'), { a: [1.5, 'x'] })
})

test('agrees with JSON.parse for every single-character edit', () => {
  const valid = '{"a": [1, -2.5e3, {"b": null}, []], "c\\n": {}, "d": true}'
  for (let at = 0; at <= valid.length; at++) {
    for (const sign of ['', ...'{}[],:"\\0 \t'.split('')]) {
      for (const text of [0, 1].map((removed) => valid.slice(0, at) + sign + valid.slice(at + removed))) {
        if (findJsonError(text)) assert.throws(() => JSON.parse(text), text)
        else assert.doesNotThrow(() => JSON.parse(text), text)
      }
    }
  }
})

test('configuration files written as JSON get the same messages', () => {
  assert.throws(() => new DataFile('{"a": 1\n "b": 2}', 'c.json').value, /c\.json:2:2: missing comma/)
  assert.throws(() => new DataFile('{"a": [1 2]}', 'c.json').value, /c\.json:1:10: missing comma/)
  assert.throws(() => loadConfig({ file: 'n.json', text: '{"port": 1\n' }), /n\.json:1:1: this \{ is not closed/)
  assert.deepEqual(new DataFile('{"a": 1,}', 'c.json').value, { a: 1 })
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DataFile } from '../../../src/config/index.ts'

const read = (text: string): unknown => new DataFile(text, 'a.yaml').value

test('reads postal codes and phone numbers as strings, and prices as numbers', () => {
  const text = 'zip: 00850\nphone: +4930123456\nprice: 2.50\nmask: 0xFF\nnone: 0\nhalf: 0.5\n04109: Leipzig\n'
  assert.deepEqual(read(text), {
    zip: '00850',
    phone: '+4930123456',
    price: 2.5,
    mask: 255,
    none: 0,
    half: 0.5,
    '04109': 'Leipzig',
  })
})

test('rejects a number that would lose digits, with its position and key', () => {
  for (const written of ['9007199254740993', '76561198000000001234', '1234567890123456.78', '12e4567', '.inf']) {
    assert.throws(() => read(`a:\n  steam: ${written}\n`), {
      message: `a.yaml:2:10: steam: ${written} would lose precision as a number; put it in quotes`,
    })
  }
  assert.throws(
    () => read('{"ids": [1, 98765432109876543210]}'),
    /^Error: a\.yaml:1:13: 98765432109876543210 would lose/,
  )
  assert.deepEqual(read('{"id": "98765432109876543210", "max": 9007199254740991}'), {
    id: '98765432109876543210',
    max: 9_007_199_254_740_991,
  })
})

test('applies merge keys, and explicit values win', () => {
  const text = 'base: &base { tax: 19, unit: kg }\nfood:\n  <<: *base\n  tax: 7\n'
  assert.deepEqual((read(text) as { food: object }).food, { tax: 7, unit: 'kg' })
})

test('rejects invalid YAML with its position', () => {
  assert.throws(() => read('a: 1\nb: [1\n'), /^Error: a\.yaml:\d+:\d+: /)
  assert.throws(() => read('a: 1\na: 2\n'), /^Error: a\.yaml:2:1: duplicate key/)
  assert.throws(
    () => read('name: Ada\ncity:\u00A0Pirna\n'),
    /^Error: a\.yaml:2:1: this line contains a non-breaking space/,
  )
})

test('finds a value by path, including inside a list', () => {
  const text = 'shops:\n  - city: Ulm\n    tax: x\n'
  assert.equal(new DataFile(text, 'a.yaml').placeOf(['shops', '0', 'tax']), 'a.yaml:3:10')
  assert.equal(new DataFile(text, 'a.yaml').placeOf(['shops', '0', 'street']), undefined)
})

test('rejects JavaScript comments, tags and self-referencing aliases', () => {
  const comment = /JSON does not allow comments/
  const cases: [string, RegExp][] = [
    ['{\n  // in euros\n  "price": 5\n}', comment],
    ['{"price": 5 // in euros\n}', comment],
    ['{"price": 5, /* in euros */ "tax": 7}', comment],
    ['price: !Ref Price', /"!Ref" is an unsupported tag/],
    ['logo: !!binary aGFsbG8=', /"!!binary" is an unsupported tag/],
    ['a: &a\n  b: *a', /a\.yaml:2:6: "\*a" refers to a value that contains it/],
  ]
  for (const [text, expected] of cases) assert.throws(() => read(text), { message: expected }, text)
  assert.deepEqual(read('//srv/share: x # a comment\nurl: http://a.example//b\nzip: !!str 1'), {
    '//srv/share': 'x',
    url: 'http://a.example//b',
    zip: '1',
  })
})

test('names a Markdown fence around the file, but accepts one inside a value', () => {
  const fenced = { '```yaml\na: 1\n```\n': 1, 'Here it is\n\n```\na: 1\n```': 3, 'a: 1\n```\n': 2, '~~~\na: 1\n~~~': 1 }
  for (const [text, line] of Object.entries(fenced))
    assert.throws(() => read(text), new RegExp(`a.yaml:${line}:1: this line is a Markdown code fence`))

  assert.doesNotThrow(() => read('a: |\n  ```\n  code\n  ```\n'))
})

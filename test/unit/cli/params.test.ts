import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiJsonSchema, ApiMethodDetails } from '../../../src/api/types.ts'
import { convert } from '../../../src/cli/params/convert.ts'
import { methodHelp } from '../../../src/cli/params/method-help.ts'
import { paramsFrom } from '../../../src/cli/params/params-from.ts'

function method(params: ApiJsonSchema | null): ApiMethodDetails {
  return {
    name: 'find',
    description: 'Finds things',
    params,
    result: null,
    required_role: 'viewer',
    timeout_ms: 30_000,
    cache_ttl_ms: 0,
  }
}

const SCHEMA: ApiJsonSchema = {
  type: 'object',
  required: ['text', 'kind'],
  additionalProperties: false,
  properties: {
    text: { type: 'string', description: 'What to look for' },
    kind: { type: 'string', enum: ['disk', 'cpu'], default: 'disk' },
    limit: { type: 'integer', default: 10 },
    ratio: { type: 'number' },
    deep: { type: 'boolean' },
    tags: { type: 'array', items: { type: 'string' } },
    sizes: { type: 'array', items: { type: 'integer' } },
    filter: { type: 'object' },
    since: { anyOf: [{ type: 'integer' }, { type: 'null' }] },
  },
}

test('converts each parameter to the type in its schema', () => {
  const texts = [
    'text=a=b',
    'limit=5',
    'ratio=1.5e2',
    'deep=false',
    'tags=x',
    'tags=y,z',
    'sizes=1',
    'filter={"a":1}',
    'since=null',
  ]
  assert.deepEqual(paramsFrom('inventory/find', method(SCHEMA), texts), {
    text: 'a=b',
    limit: 5,
    ratio: 150,
    deep: false,
    tags: ['x', 'y,z'],
    sizes: [1],
    filter: { a: 1 },
    since: null,
  })
})

test('never converts a string parameter', () => {
  for (const text of ['5', 'true', 'null', '{"a":1}', '']) assert.equal(convert('p', [text], { type: 'string' }), text)
})

test('keeps a number as a string if converting would change it, and rejects precision loss', () => {
  const either: ApiJsonSchema = { anyOf: [{ type: 'number' }, { type: 'string' }] }
  for (const schema of [either, {}]) {
    for (const text of ['04109', '2.10', '1029384756102938475']) assert.equal(convert('p', [text], schema), text)
    assert.equal(convert('p', ['2.5'], schema), 2.5)
  }
  assert.equal(convert('p', ['2.10'], { type: 'number' }), 2.1)
  assert.throws(
    () => convert('p', ['1029384756102938475'], { type: 'integer' }),
    /--param p: 10293.* cannot be represented exactly/,
  )
  assert.throws(() => convert('p', ['{"id":1029384756102938475}'], { type: 'object' }), /--param p: id: .* in quotes/)
})

test('accepts an array as JSON', () => {
  assert.deepEqual(convert('p', ['[1, 2]'], { type: 'array', items: { type: 'integer' } }), [1, 2])
})

test('parses an untyped value as JSON, falling back to a string', () => {
  assert.equal(convert('p', ['5'], {}), 5)
  assert.equal(convert('p', ['five'], {}), 'five')
})

test('converts a numeric enum to numbers', () => {
  assert.equal(convert('p', ['2'], { enum: [1, 2] }), 2)
})

test('rejects a value of the wrong type and names the expected type', () => {
  const cases: [text: string, schema: ApiJsonSchema, message: RegExp][] = [
    ['five', { type: 'integer' }, /--param p: expected integer, not "five"/],
    ['1.5', { type: 'integer' }, /expected integer/],
    ['', { type: 'number' }, /expected number/],
    ['Infinity', { type: 'number' }, /expected number/],
    ['yes', { type: 'boolean' }, /expected boolean/],
    ['[1]', { type: 'object' }, /expected object/],
    ['{', { type: 'object' }, /expected object/],
    ['ssd', { type: 'string', enum: ['disk', 'cpu'] }, /expected one of disk, cpu/],
    ['x', { anyOf: [{ type: 'integer' }, { type: 'null' }] }, /expected integer or null/],
  ]
  for (const [text, schema, message] of cases) {
    assert.throws(() => convert('p', [text], schema), { code: 'P2P_CLI_USAGE', message }, text)
  }
  assert.throws(() => convert('p', ['a', 'b'], { type: 'string' }), {
    code: 'P2P_CLI_USAGE',
    message: /specified 2 times/,
  })
})

test('rejects an unknown parameter with a suggestion', () => {
  const attempt =
    (...texts: string[]) =>
    () =>
      paramsFrom('inventory/find', method(SCHEMA), texts)
  assert.throws(attempt('txet=a'), {
    code: 'P2P_CLI_USAGE',
    message: 'inventory/find has no parameter "txet"; did you mean text?',
  })
  assert.throws(attempt('zzzzzz=a'), { message: /valid parameters: text, kind, limit/ })
  assert.throws(attempt('__proto__=a'), { message: /has no parameter "__proto__"/ })
  assert.throws(attempt('text'), { message: 'Invalid parameter "text": expected name=value' })
  assert.throws(attempt('=5'), { message: /expected name=value/ })
})

test('reports a missing parameter unless it has a default', () => {
  assert.throws(() => paramsFrom('inventory/find', method(SCHEMA), ['limit=5']), {
    code: 'P2P_CLI_USAGE',
    message: /^inventory\/find requires text\. /,
  })
})

test('accepts any name if the schema is missing or open', () => {
  assert.deepEqual(paramsFrom('a/b', method(null), ['x=1', 'y=z']), { x: 1, y: 'z' })
  const open: ApiJsonSchema = { type: 'object', properties: { a: { type: 'string' } }, additionalProperties: true }
  assert.deepEqual(paramsFrom('a/b', method(open), ['a=1', 'b=2']), { a: '1', b: 2 })
})

test("method help shows each parameter's type, default and description", () => {
  const help = methodHelp('inventory', method(SCHEMA), (_format, text) => text)
  assert.match(help, /^p2p call inventory\/find --param text=… --param kind=… \[--param limit=…\]/)
  assert.match(help, /^text +string +required +What to look for$/m)
  assert.match(help, /^kind +disk \| cpu +required/m)
  assert.match(help, /^limit +integer +10/m)
  assert.match(help, /^tags +string \(repeatable\)/m)
  assert.match(help, /^since +integer \| null/m)
  assert.match(help, /Required role: viewer\. Timeout: 30 s\./)
  assert.match(
    methodHelp('a', method(null), (_f, text) => text),
    /Pass parameters with --params JSON/,
  )
  assert.match(
    methodHelp('a', method({ type: 'object', properties: {} }), (_f, text) => text),
    /takes no parameters/,
  )
})

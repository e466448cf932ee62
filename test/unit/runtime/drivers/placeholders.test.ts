import assert from 'node:assert/strict'
import { test } from 'node:test'
import { expandPlaceholders, type Placeholders, portOf } from '../../../../src/runtime/drivers/placeholders.ts'

const VALUES: Placeholders = {
  ports: { web: 8_080, admin: 9_090 },
  folder: '/srv/web',
  data: '/state/web',
  instance: '2',
  config: { name: 'Ada', depth: 3, list: [1] },
  uses: { db: { host: '127.0.0.1', port: 61_001 }, box: { host: 'fd00::1', port: 61_002 } },
  secrets: { key: 'hunter2' },
  files: { 'app.conf': '/memory/app.conf' },
}

test('expands each placeholder and leaves other braces unchanged', () => {
  const text =
    '{port:web} {folder}/x {data} {instance} {config:name} {config:depth} {config:list} {secret:key} {file:app.conf} ${HOME} {"a":1} {ports}'
  assert.equal(
    expandPlaceholders(text, VALUES, 'x'),
    '8080 /srv/web/x /state/web 2 Ada 3 [1] hunter2 /memory/app.conf ${HOME} {"a":1} {ports}',
  )
})

test('percent-encodes a secret on request, and nothing else', () => {
  const key = 'a/b+c=@:%#? ü{uses:db}'
  const url = expandPlaceholders('pg://me:{secret:key|url}@{uses:db}/x', { ...VALUES, secrets: { key } }, 'x')
  assert.deepEqual([decodeURIComponent(new URL(url).password), new URL(url).port], [key, '61001'])
  assert.equal(expandPlaceholders('{config:name|url} {data|url}', VALUES, 'x'), '{config:name|url} {data|url}')
})

test('does not expand placeholders inside values', () => {
  const values = { ...VALUES, config: { name: '{secret:key}' } }
  assert.equal(expandPlaceholders('{config:name}', values, 'x'), '{secret:key}')
})

test('accepts {port} for the only port, and reports a missing value with its location', () => {
  assert.equal(portOf({ web: 80 }, undefined), '80')
  for (const text of ['{port}', '{port:other}', '{config:none}', '{secret:none}', '{config}', '{secret}', '{file:x}']) {
    assert.throws(() => expandPlaceholders(text, VALUES, 'exec.args.1'), {
      code: 'P2P_SERVICE_LOAD_FAILED',
      message: `exec.args.1: placeholder ${text} has no value`,
    })
  }
  assert.throws(
    () => expandPlaceholders('{secret:key}', { ...VALUES, secrets: {} }, 'exec.args.0'),
    /placeholder \{secret:key\} has no value/,
  )
})

test('expands the address of a use, also inside a secret', () => {
  const values = { ...VALUES, secrets: { url: 'pg://{uses:db}/{data}' } }
  const expand = (text: string): string => expandPlaceholders(text, values, 'env.URL')
  assert.equal(
    expand('{uses:db.host} {uses:db.port} {uses:box} {uses:box.host}'),
    '127.0.0.1 61001 [fd00::1]:61002 fd00::1',
  )
  assert.equal(expand('{secret:url}'), 'pg://127.0.0.1:61001/{data}')
  for (const text of ['{uses:cache}', '{uses:db.url}', '{uses:constructor}'])
    assert.throws(() => expand(text), /has no value/)
})

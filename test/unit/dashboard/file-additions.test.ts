import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parse } from 'yaml'
import {
  addDatabase,
  addHost,
  keyOf,
  listsHost,
  removeHost,
} from '../../../dashboard/src/components/project-file/additions.ts'
import { fc } from '../../support/fast-check.ts'

const DATABASE = { key: 'db', database: 'postgres:17', variable: 'DATABASE_URL', clients: ['web'] }

const KEYS = fc
  .tuple(
    fc.constantFrom('path: .', 'path: . # here', '# above\npath: .\n# below', 'path: .\n'),
    fc.constantFrom(
      '',
      'env: {}',
      'env: { A: 3.10, } # a',
      'env:\n  A: 01234 # a\n  # B: 2',
      'env: {\n  A: "x" # a\n  }',
    ),
    fc.constantFrom(
      '',
      'hosts: []',
      'hosts: a.example # h',
      'hosts: ["a.example"]',
      'hosts:\n- a.example',
      'hosts:\n  - a.example # h',
      '# hosts: [a]',
    ),
    fc.constantFrom('', 'command: |-\n  one\n  # two', 'build:\n  env:\n    N: 1234567890123456789'),
  )
  .chain((keys) => fc.shuffledSubarray(keys, { minLength: keys.length }))
  .map((keys) => `\n${keys.filter(Boolean).join('\n')}`.replaceAll('\n', '\n    '))

const FILE = fc
  .record({
    start: fc.constantFrom('', '\ufeff', '---\n# The shop\n'),
    web: fc.oneof({ arbitrary: KEYS, weight: 9 }, fc.constant(' { path: . } # w')),
    end: fc.constantFrom('', '\n', '\n\n# Guesses\n', '\n  # Jobs\n  job: { path: . }', '\nbackup: false\n'),
    lineBreak: fc.constantFrom('\n', '\r\n'),
  })
  .map(({ start, web, end, lineBreak }) =>
    `${start}name: shop\nservices:\n  web:${web}${end}`.replaceAll('\n', lineBreak),
  )

test('an addition changes only what it names, and removes no character of the file', () => {
  const host = fc.oneof(fc.constantFrom('b.example', '*.b.example/x', 'null', '1.10', 'b]\nname: x'), fc.string())
  const property = fc.property(FILE, host, (text, added) => {
    const edited = addHost(addDatabase(text, DATABASE), 'web', added, false)
    const expected = parse(text) as { services: { web: { env?: object; hosts?: string[] }; db?: object } }
    const { web } = expected.services
    expected.services.db = { database: 'postgres:17' }
    web.env = { ...web.env, DATABASE_URL: '{url:db}' }
    web.hosts = [web.hosts ?? [], added].flat()
    assert.deepEqual(parse(edited), expected)
    let kept = 0
    for (const character of edited) if (character === text[kept]) kept++
    assert.equal(kept, text.length)
  })
  fc.assert(property, { numRuns: 200 })
})

test('an addition that would replace something, or reach another service, is refused', () => {
  const refusals: [string, RegExp][] = [
    ['{ web: {}, db: {} }', /already has a service db/],
    ['{ web: { secrets: { DATABASE_URL: url } } }', /already sets DATABASE_URL/],
    ['{ web: { env: &all { A: 1 } }, job: { env: *all } }', /Cannot add services.web.env/],
    ['{ job: &all { env: { A: 1 } }, web: { <<: *all } }', /Cannot add services.web.env/],
    ['{ web: ', /not valid YAML/],
  ]
  for (const [services, error] of refusals) assert.throws(() => addDatabase(`services: ${services}`, DATABASE), error)
  assert.throws(() => addHost('services: { web: { x-p2p-hosts: a } }', 'web', 'a', true), /already has the host/)
  assert.equal(keyOf('services: { web: { name: old } }', 'shop', 'old'), 'web')
})

test('hosts can be removed in any order, and nothing else changes', () => {
  const order = fc.shuffledSubarray(['a.example', 'b.example', '*.c.example/x'], { minLength: 3 })
  const property = fc.property(FILE, order, (original, hosts) => {
    let text = addHost(addHost(original, 'web', 'B.example', false), 'web', '*.c.example/x', false)
    const expected = parse(text) as { services: { web: { hosts: string[] } } }
    const { web } = expected.services

    for (const host of hosts) {
      if (listsHost(text, host)) text = removeHost(text, host)
      web.hosts = web.hosts.filter((each) => each.toLowerCase() !== host)
      assert.deepEqual(parse(text), expected)
    }
  })
  fc.assert(property, { numRuns: 100 })
})

test('a removal keeps comments, and is refused if it would reach another service', () => {
  assert.equal(
    removeHost('services: { web: { x-p2p-hosts: a } } # b', 'a'),
    'services: { web: { x-p2p-hosts: [] } } # b',
  )
  assert.throws(() => removeHost('services: { web: { hosts: &all [a] }, job: { x: *all } }', 'a'), /Cannot remove a/)
})

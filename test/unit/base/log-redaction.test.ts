import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isLoggedError, loggedErrorText } from '../../../src/base/logging/log-error.ts'
import { redactFields, redactMessage } from '../../../src/base/logging/log-redaction.ts'

test('logs the content of every kind of value', () => {
  class Price {
    cents = 150
  }
  class Vault {
    readonly #key = 1
    holds = (): number => this.#key
  }
  const fields = {
    stock: new Map([['apples', new Set([3, 4])]]),
    mean: 0 / 0,
    id: 9_007_199_254_740_993n,
    price: new Price(),
    link: new URL('http://shop.example/a'),
    asked: Promise.resolve(1),
    pattern: /x+/,
    picture: new Uint8Array(7),
    vault: Object.assign(new Vault(), { holds: undefined }),
    day: new Date('2026-03-01T08:30:00Z'),
  }
  assert.deepEqual(JSON.parse(JSON.stringify(redactFields(fields))), {
    stock: { apples: [3, 4] },
    mean: 'NaN',
    id: '9007199254740993',
    price: { cents: 150 },
    link: 'http://shop.example/a',
    asked: '[Promise]',
    pattern: '[RegExp]',
    picture: '[7 bytes]',
    vault: {},
    day: '2026-03-01T08:30:00.000Z',
  })
})

test('keeps cyclic and huge objects within the line limits', () => {
  const socket: Record<string, unknown> = { port: 8001 }
  socket.server = { connections: [socket] }
  assert.deepEqual(JSON.parse(JSON.stringify(redactFields({ socket }))), {
    socket: { port: 8001, server: { connections: ['[circular]'] } },
  })
  const wide = (value: unknown): object => Object.fromEntries(Array.from({ length: 60 }, (_, i) => [`k${i}`, value]))
  assert.ok(JSON.stringify(redactFields(wide(wide(wide('text'.repeat(500)))) as never)).length < 200_000)
})

test('accepts an error in place of the fields or the message, like other loggers', () => {
  const { error } = redactFields(new TypeError('odd') as never) as { error: { name: string; message: string } }
  assert.deepEqual([error.name, error.message], ['TypeError', 'odd'])
  assert.equal(redactMessage(new TypeError('odd')), 'odd')
  assert.deepEqual(redactFields('text' as never), { value: 'text' })
  assert.deepEqual(redactFields([1] as never), { value: [1] })
})

test('the text of an error includes nested errors and is never empty', () => {
  const refused = Object.assign(new AggregateError([new Error('::1 refused'), new Error('127.0.0.1 refused')]), {
    code: 'ECONNREFUSED',
  })
  const cases: [Error, string][] = [
    [new Error('fetch failed', { cause: refused }), 'fetch failed: ECONNREFUSED: ::1 refused; 127.0.0.1 refused'],
    [new RangeError(''), 'RangeError'],
    [new Error('outer', { cause: 'a text' }), 'outer: a text'],
  ]
  for (const [thrown, text] of cases) {
    const { error } = redactFields({ error: thrown })
    assert.ok(isLoggedError(error))
    assert.equal(loggedErrorText(error), text)
  }
})

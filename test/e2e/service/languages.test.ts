/* One contract for services in TypeScript and Python. Every check runs from a user to each language, and between the languages in all four directions. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { P2PError } from '../../../src/base/errors.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { fc } from '../../support/fast-check.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type ServiceNode, startServices } from '../support/service-node.ts'

const skip = isLeftOut('python tools')
const SOURCES = {
  py: readFileSync(join(import.meta.dirname, '../support/languages/contract.py'), 'utf8'),
  ts: readFileSync(join(import.meta.dirname, '../support/languages/contract.ts'), 'utf8'),
}
const LANGUAGES = ['ts', 'py'] as const
const TRACE_ID = '0123456789abcdef0123456789abcdef'
const RUNS = { numRuns: 150 }

let started: Promise<ServiceNode> | undefined
const cleanups: (() => unknown)[] = []
after(() => Promise.all(cleanups.map(async (cleanup) => cleanup())))

async function startNode(): Promise<ServiceNode> {
  const files = LANGUAGES.flatMap((language) =>
    [`${language}-caller`, language].map((name) => [
      `${name}/main.${language}`,
      SOURCES[language].replace("name: 'contract'", `name: '${name}'`),
    ]),
  )
  const node = await startServices({ after: (cleanup) => cleanups.push(cleanup) }, Object.fromEntries(files))
  await node.manager.settled()
  for (const { name, status, failure } of node.manager.list()) assert.equal(status, 'running', `${name}: ${failure}`)
  return node
}

interface Outcome {
  value?: unknown
  error?: { code: string; message: string; details: Record<string, unknown> }
}

function outcomeOf(result: Promise<unknown>): Promise<Outcome> {
  return result.then(
    (value) => ({ value }),
    (error: unknown) => {
      assert.ok(error instanceof P2PError, String(error))
      return { error: { code: error.code, message: error.message, details: error.details } }
    },
  )
}

const TEXT = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.string({ unit: 'grapheme' }),
  // Includes lone surrogates.
  fc.array(fc.integer({ min: 0, max: 0xffff })).map((units) => String.fromCharCode(...units)),
  fc.constantFrom('', '\0', '\u2028\n"\\', ':12345678901234567890'),
)
const KEY = TEXT.filter((key) => !['__proto__', 'constructor', 'prototype'].includes(key))
const FLOAT = fc.double({ noNaN: true, noDefaultInfinity: true }).map((number) => number + 0)
const SMALL_FLOAT = FLOAT.filter((number) => Math.abs(number) <= Number.MAX_SAFE_INTEGER)
const objectOf = <T>(value: fc.Arbitrary<T>) => fc.dictionary(KEY, value, { noNullPrototype: true, maxKeys: 4 })
const { json: JSON_VALUE } = fc.letrec((tie) => ({
  json: fc.oneof(
    { maxDepth: 3 },
    fc.oneof(fc.constant(null), fc.boolean(), fc.maxSafeInteger(), SMALL_FLOAT, TEXT),
    fc.array(tie('json'), { maxLength: 4 }),
    objectOf(tie('json')),
  ),
}))
const INTEGER = fc.oneof(
  fc.bigInt({ min: -(2n ** 130n), max: 2n ** 130n }),
  fc.bigInt({ min: 2n ** 53n - 4n, max: 2n ** 53n + 4n }).chain((near) => fc.constantFrom(near, -near)),
  fc.maxSafeInteger().map(BigInt),
)
const DATE = fc.date({ min: new Date('0001-01-01'), max: new Date('9999-12-31'), noInvalidDate: true })
const PLAIN = { noNullPrototype: true } as const
const FIELDS = {
  id: fc.maxSafeInteger(),
  price: FLOAT,
  size: fc.constantFrom('small', 'large'),
  state: fc.constantFrom('open', 'paid'),
  placed: DATE.map((date) => date.toISOString()),
  note: fc.option(TEXT),
  lines: fc.array(fc.record({ item: TEXT, count: fc.integer() }, PLAIN), { maxLength: 3 }),
  labels: objectOf(fc.boolean()),
}
const PART = fc.record(FIELDS, PLAIN)
const ORDER = fc.record({ ...FIELDS, parts: fc.array(PART, { maxLength: 2 }) }, PLAIN)

type Order = { placed: string; parts?: Order[] }

/** Fills in the defaults. The languages write the same moment differently. */
function normalised({ placed, parts = [], ...rest }: Order): object {
  return { channel: 'web', ...rest, placed: Date.parse(placed), parts: parts.map(normalised) }
}

let keys = 0

for (const from of [undefined, ...LANGUAGES]) {
  for (const to of LANGUAGES) {
    const caller = `${from}-caller`
    const check = (title: string, body: (node: ServiceNode) => Promise<void>): void =>
      void test(`${from ?? 'user'} → ${to}: ${title}`, { skip }, async () => body(await (started ??= startNode())))
    const call = (node: ServiceNode, method: string, params: object, timeoutMs?: number): Promise<Outcome> =>
      from === undefined
        ? outcomeOf(node.call(`${to}/${method}`, params, timeoutMs))
        : (node.call(`${caller}/relay`, { to, method, params, timeoutMs }) as Promise<Outcome>)
    const marked = (node: ServiceNode, key: string): Promise<void> =>
      node.until(() => node.log.some(({ message }) => message === `marked ${key}`))
    /** A Python caller declares its `params` as a plain dict, which takes no number that may have been rounded. */
    const isRelayable = (value: unknown): boolean =>
      from !== 'py' || !/"price":-?(\d{16}|[\d.]+e\+)/.test(JSON.stringify(value))

    check('any JSON value arrives unchanged', async (node) => {
      const property = fc.asyncProperty(JSON_VALUE, async (value) => {
        assert.deepEqual(await call(node, 'echo', { value }), { value })
      })
      await fc.assert(property, RUNS)
    })

    check('typed values arrive unchanged, and get their defaults', async (node) => {
      const property = fc.asyncProperty(ORDER.filter(isRelayable), async (order) => {
        const { value, error } = await call(node, 'order', { order })
        assert.equal(error, undefined)
        assert.deepEqual(normalised(value as Order), normalised(order))
      })
      await fc.assert(property, RUNS)
    })

    check('an invalid parameter is refused with its path', async (node) => {
      const mistake = fc.constantFrom<[string, unknown]>(
        ['id', 1.5],
        ['id', '1'],
        ['id', true],
        ['id', undefined],
        ['price', null],
        ['size', 'medium'],
        ['state', 0],
        ['placed', 'yesterday'],
        ['placed', '2030-13-01T00:00:00Z'],
        ['note', 1],
        ['lines', [{ item: 'a' }]],
        ['labels', { a: 1 }],
        ['parts', [{}]],
      )
      const property = fc.asyncProperty(ORDER.filter(isRelayable), mistake, async (order, [field, value]) => {
        const { error } = await call(node, 'order', { order: { ...order, [field]: value } })
        assert.equal(error?.code, 'P2P_RPC_INVALID_PARAMS')
        assert.ok(error.message.includes(`${to}/order: order.${field}`), error.message)
      })
      await fc.assert(property, RUNS)
    })

    check('an integer arrives exactly, or the call fails', async (node) => {
      const seen = new Set<boolean>()
      const property = fc.asyncProperty(INTEGER, async (integer) => {
        const digits = String(integer)
        const isSafe = Number.isSafeInteger(Number(integer))
        seen.add(isSafe)

        const returned = await call(node, 'parse', { digits })
        const sent = await outcomeOf(
          from === undefined
            ? node.call(`${to}/integer`, JSON.parse(`{"value":${digits}}`))
            : node.call(`${caller}/send_integer`, { to, digits }),
        )
        if (isSafe)
          return assert.deepEqual([returned, sent], [{ value: { value: Number(integer) } }, { value: digits }])
        assert.equal(returned.error?.code, 'P2P_RPC_INVALID_RESULT')
        assert.ok(sent.error)
      })
      await fc.assert(property, RUNS)
      assert.equal(seen.size, 2)
    })

    check('a ServiceError keeps its reason, message and details', async (node) => {
      const property = fc.asyncProperty(TEXT, TEXT, JSON_VALUE, async (reason, message, value) => {
        const { error } = await call(node, 'refuse', { reason, message, details: { value } })
        const details = { method: `${to}/refuse`, value, reason }
        assert.deepEqual(error, { code: 'P2P_RPC_SERVICE_FAILED', message, details })
      })
      await fc.assert(property, RUNS)
    })

    check('any other error is hidden, and logged with its line and trace', async (node) => {
      const text = `private ${++keys}`
      const { error } = await call(node, 'crash', { text })
      assert.equal(error?.message, `${to}/crash failed on node n1. For details, run: p2p logs --trace ${TRACE_ID}`)

      const logged = (): string | undefined =>
        node.log.map((each) => JSON.stringify(each)).find((it) => it.includes(text))
      await node.until(() => logged() !== undefined)
      const line = SOURCES[to].split('\n').findIndex((each) => each.endsWith(' throws')) + 1
      assert.match(logged() ?? '', new RegExp(`"stack":\\["at [^"]*/main\\.${to}[^":]*:${line}\\b`))
      assert.ok(logged()?.includes(TRACE_ID))
    })

    check('a deadline cancels the method', async (node) => {
      const key = `key${++keys}`
      const { error } = await call(node, 'wait', { key }, 1_000)
      assert.equal(error?.code, 'P2P_RPC_DEADLINE_EXCEEDED')
      await marked(node, `${key} cancelled`)
    })

    check('cancelling the first call cancels the last', async (node) => {
      const key = `key${++keys}`
      const cancellation = new AbortController()
      const [method, params] = from
        ? [`${caller}/forward`, { to, method: 'wait', params: { key } }]
        : [`${to}/wait`, { key }]
      const result = node.manager.call(method, params, {
        caller: { kind: 'person', name: 'ada', role: 'admin' },
        traceId: TRACE_ID,
        deadlineMs: systemClock.nowMs() + 600_000,
        signal: cancellation.signal,
      })
      await marked(node, `${key} started`)
      cancellation.abort()
      await assert.rejects(result, { code: 'P2P_RPC_CANCELLED' })
      await marked(node, `${key} cancelled`)
    })

    check('the method knows its caller, subject and trace', async (node) => {
      const value = { traceId: TRACE_ID, service: from ? caller : null, subject: { user: 'ada' } }
      assert.deepEqual(await call(node, 'context', {}), { value })
    })

    if (from === undefined) continue

    check('an uncaught failure of a nested call keeps its first cause', async (node) => {
      const params = { reason: 'SOLD_OUT', message: 'No chair', details: { left: 0 } }
      const { error } = await outcomeOf(node.call(`${caller}/forward`, { to, method: 'refuse', params }))
      assert.equal(error?.message, `${caller}/forward failed because a nested call failed: No chair`)
      const cause = { method: `${to}/refuse`, left: 0, reason: 'SOLD_OUT', code: 'P2P_RPC_SERVICE_FAILED' }
      assert.deepEqual(error.details['cause'], cause)
    })

    check('an event arrives unchanged, in the same trace', async (node) => {
      const property = fc.asyncProperty(JSON_VALUE, async (value) => {
        const key = `key${++keys}`
        await node.call(`${caller}/announce`, { to, key, value })
        await marked(node, key)
        assert.deepEqual(await node.call(`${to}/marked`, { key }), value)
        assert.match(JSON.stringify(node.log.findLast(({ message }) => message === `marked ${key}`)), RegExp(TRACE_ID))
      })
      await fc.assert(property, { numRuns: 20 })
    })

    check('a stream delivers its items, and ends when the reader leaves', async (node) => {
      const property = fc.asyncProperty(
        fc.array(JSON_VALUE, { minLength: 1 }),
        fc.boolean(),
        async (items, endless) => {
          const key = `key${++keys}`
          const count = endless ? items.length : -1
          assert.deepEqual(await node.call(`${caller}/read`, { to, params: { key, items, endless }, count }), items)
          await marked(node, `${key} closed`)
        },
      )
      await fc.assert(property, { numRuns: 20 })
    })
  }
}

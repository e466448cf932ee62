import assert from 'node:assert/strict'
import { test } from 'node:test'
import { traceText } from '../../../../src/cli/output/trace-text.ts'
import { TRACE } from '../../../../src/telemetry/contract/trace-schemas.ts'
import { safeErrorText } from '../../../../src/telemetry/traces/span.ts'
import { thrownErrorOf } from '../../../../src/telemetry/traces/step-errors.ts'
import type { PlacedSpan } from '../../../../src/telemetry/traces/step-tree.ts'
import { waterfallOf } from '../../../../src/telemetry/traces/waterfall.ts'
import { SPAN_KINDS } from '../../../../src/base/logging/span-kind.ts'
import { fc } from '../../../support/fast-check.ts'
import { StoredLines } from './traced-cluster.ts'

const START_MS = Date.UTC(2026, 0, 1)

function span(id: string, startMs: number, durationMs: number, more: Partial<PlacedSpan> = {}): PlacedSpan {
  const times = { start_ms: START_MS + startMs, duration_ms: durationMs }
  return { kind: 'call', span_id: id, name: 'a/run', service: 'a', nodeId: 'n1', ...times, ...more }
}

test('steps on a node with a wrong clock are moved into their caller', () => {
  for (const skewMs of [-40_000, 40_000]) {
    const far = { nodeId: 'n2', service: 'b', caller: 'a' }
    const spans = [
      span('1', 0, 100),
      span('2', 10, 60, { kind: 'sent', parent_id: '1', name: 'b/run', service: 'b', caller: 'a' }),
      span('3', skewMs + 20, 40, { ...far, parent_id: '2', name: 'b/run' }),
      span('4', skewMs + 25, 10, { ...far, parent_id: '3', name: 'b/inner', caller: 'b' }),
    ]
    const { steps, duration_ms: totalMs } = waterfallOf({ requests: [], spans, lines: [] })
    assert.deepEqual(
      steps.map(({ name, offset_ms: offsetMs }) => [name, offsetMs]),
      [
        ['a/run', 0],
        ['b/run', 10],
        ['b/inner', 25],
      ],
    )
    assert.equal(totalMs, 100)
  }
})

test("a program's own span IDs do not separate its calls from its request", () => {
  const request = { route: 'GET /', service: 'web', host: 'shop.example', status: 200, ms: 50, error: undefined }
  const requests = [{ ...request, span_id: '1', nodeId: 'n1', startMs: START_MS }]
  const spans = [span('3', 10, 5, { parent_id: 'of the program', caller: 'web' })]

  const { steps, notes } = waterfallOf({ requests, spans, lines: [] })
  assert.deepEqual([steps.map(({ depth }) => depth), notes], [[0, 1], []])
})

test('of the errors without a trace ID, a request gets the one nearest to its response, as a guess', () => {
  const request = { route: 'GET /', service: 'web', host: 'shop.example', status: 500, ms: 50, error: 'It failed' }
  const requests = [{ ...request, span_id: '1', nodeId: 'n1', startMs: START_MS }]
  const logs = new StoredLines()
  for (const [message, atMs] of Object.entries({ earlier: 2, own: 53, later: 400 })) {
    const fields = { error: { name: 'Error', message, stack: ['at /app/server.js:4:1'] } }
    logs.add('n1', { timeMs: START_MS + atMs, level: 'ERROR', logger: 'Service.web', message: 'Failed', fields })
  }

  const trace = { trace_id: '', is_kept: true, ...waterfallOf({ requests, spans: [], lines: logs.lines }) }
  assert.partialDeepStrictEqual(trace.steps[0]?.error, { message: 'Error: own', is_guess: true })
  assert.match(
    traceText(trace, (_format, text) => text),
    /error=later \(no trace ID: may be of another request\)/,
  )
})

test('any spans, with cycles and repeated IDs, give a valid trace', () => {
  const id = fc.constantFrom('1', '2', '3', '4', '5')
  const anySpan = fc
    .tuple(id, fc.nat(1e9), fc.nat(1e6), fc.option(id, { nil: undefined }), fc.constantFrom(...SPAN_KINDS), id)
    .map(([own, startMs, durationMs, parent, kind, nodeId]) =>
      span(own, startMs, durationMs, { parent_id: parent, kind, nodeId }),
    )

  fc.assert(
    fc.property(fc.array(anySpan, { minLength: 1, maxLength: 30 }), (spans) => {
      const { steps } = TRACE.parse({ trace_id: '', is_kept: true, ...waterfallOf({ requests: [], spans, lines: [] }) })
      assert.ok(steps.length <= spans.length && steps.every(({ offset_ms: offsetMs }) => offsetMs >= 0))
    }),
  )
})

test("the location is the innermost frame of the application's own code", () => {
  const bundle = `/var/lib/p2p/bundles/${'ab'.repeat(32)}`
  const stacks = {
    'lib/pay.ts:7': [
      `at Pool.query (${bundle}/node_modules/pg/index.js:45:11)`,
      `at async pay (file://${bundle}/lib/pay.ts:7:3)`,
    ],
    'views.py:9': [
      'File "/app/main.py", line 2, in run',
      'File "/app/views.py", line 9, in pay',
      'File "/x/site-packages/db.py", line 1, in query',
    ],
    'main.py:3': [`at quote (${bundle}/main.py:3)`],
    'Order.java:12': ['at com.shop.Order.pay(Order.java:12)'],
    'server.js:4': [
      'at JSON.parse (<anonymous>)',
      'at node:internal/process/task_queues:95:5',
      'at /app/server.js:4:1',
    ],
  }
  for (const [location, stack] of Object.entries(stacks)) {
    const fieldsJson = JSON.stringify({ error: { name: 'Error', message: 'No', stack } })
    assert.equal(thrownErrorOf({ fieldsJson })?.location, location)
  }
})

test("an error's text loses query strings and passwords, but not questions", () => {
  assert.equal(safeErrorText('GET /pay?card=1&cvc=2 failed. Is it up?'), 'GET /pay?… failed. Is it up?')
  assert.equal(safeErrorText('GET https://a.example/reset?s3cret failed'), 'GET https://a.example/reset?… failed')
  assert.equal(safeErrorText('bad row\r\n  DETAIL: C:\\new'), 'bad row DETAIL: C:\\new')
  assert.doesNotMatch(safeErrorText('Cannot reach postgres://app:hunter2hunter2@db/shop'), /hunter2/)
})

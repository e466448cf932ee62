import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type RequestLine, RequestLog } from '../../../src/gateway/process/request-log.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { collectedLines } from './support/collected-lines.ts'

const LINE: RequestLine = {
  host: 'shop.example',
  client: '203.0.113.9',
  method: 'GET',
  url: '/reset?token=secret',
  status: 200,
  durationMs: 12.4,
  hasFailed: false,
  service: 'shop',
  nodeId: 'worker-1',
  trace: { header: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01', isOfClient: false, beganMs: 0 },
}

test('logs one line per request without the query, and a warning with the reason for a failure', () => {
  const { log, lines } = collectedLines()
  const clock = new ManualClock()
  const startMs = clock.wallMs() - clock.nowMs()
  const trace = { trace_id: '4bf92f3577b34da6a3ce929d0e0e4736', span_id: '00f067aa0ba902b7', start_ms: startMs }
  clock.advance(20)
  const requests = new RequestLog({ clock, log })
  requests.write(LINE)
  requests.write({ ...LINE, status: 503, hasFailed: true, reason: 'it runs nowhere' })
  const common = { host: 'shop.example', client: '203.0.113.9', service: 'shop', node: 'worker-1' }
  assert.deepEqual(
    lines.map(({ level, message, fields }) => ({ level, message, fields })),
    [
      { level: 'INFO', message: 'GET /reset 200', fields: { status: 200, ms: 12, ...common, ...trace } },
      {
        level: 'WARNING',
        message: 'GET /reset 503',
        fields: { status: 503, ms: 12, ...common, reason: 'it runs nowhere', ...trace },
      },
    ],
  )
})

test('limits a host to 100 lines per second plus 100 failures, and reports dropped lines', () => {
  const clock = new ManualClock()
  const { log, lines } = collectedLines()
  const requests = new RequestLog({ clock, log })
  const written = (line: RequestLine, count: number): number =>
    Array.from({ length: count }, () => requests.write(line)).filter(Boolean).length
  assert.equal(written(LINE, 130), 100)
  assert.equal(written({ ...LINE, host: 'docs.example' }, 5), 5, 'another host has its own budget')
  assert.equal(written({ ...LINE, hasFailed: true, status: 500 }, 130), 100)
  lines.length = 0
  requests.reportUnlogged()
  requests.reportUnlogged()
  assert.deepEqual(
    lines.map(({ fields }) => fields),
    [{ host: 'shop.example', left_out: 60 }],
  )
  clock.advance(1_000)
  assert.equal(written(LINE, 1), 1)
})

test('limits all hosts together to 500 lines per second, and one project to 400', () => {
  const requests = new RequestLog({ clock: new ManualClock(), log: collectedLines().log })
  const hosts = Array.from({ length: 50 }, (_, at) => `h${at}.example`)
  const written = (serviceOf: (host: string) => string): number =>
    hosts
      .flatMap((host) => Array.from({ length: 20 }, () => requests.write({ ...LINE, host, service: serviceOf(host) })))
      .filter(Boolean).length
  assert.equal(
    written((host) => `shop-${host}`),
    400,
  )
  assert.equal(
    written((host) => host),
    100,
  )
})

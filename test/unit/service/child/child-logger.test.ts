import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { handleFor } from '../../../../src/service/events/event-cause.ts'
import type { ChildReport } from '../../../../src/service/child/child-message.ts'
import { createChildLogger } from '../../../../src/service/child/child-logger.ts'
import { parseReport } from '../../../../src/runtime/drivers/parse-report.ts'
import { callContext } from '../../../../src/service/calls/call-context.ts'
import type { Invocation } from '../../../../src/service/calls/invocation.ts'

const TRACE = '0af7651916cd43dd8448eb211c80319c'

test("adds the current call's trace ID to a line, even after an await, and none outside a call", async () => {
  const reports: ChildReport[] = []
  const log = createChildLogger((report) => reports.push(report))
  const call = { traceId: TRACE, hasEnded: false } as Invocation
  log.info('before')
  await callContext.run(call, async () => {
    log.info('within')
    await setImmediate()
    log.warning('later', { n: 1 })
  })
  log.info('after')
  assert.deepEqual(
    reports.map((report) => (report.type === 'log' ? [report.message, report.traceId] : [])),
    [
      ['before', undefined],
      ['within', TRACE],
      ['later', TRACE],
      ['after', undefined],
    ],
  )
})

test("adds the current event's trace ID to a line", async () => {
  const reports: ChildReport[] = []
  const log = createChildLogger((report) => reports.push(report))
  await handleFor({ traceId: TRACE, hops: 1 }, async () => log.info('heard'))
  assert.deepEqual(reports, [{ type: 'log', level: 'INFO', message: 'heard', traceId: TRACE }])
})

test('drops invalid trace IDs and fields from a line', () => {
  const report = { type: 'log', level: 'INFO', message: 'x' }
  assert.deepEqual(parseReport({ ...report, traceId: TRACE }), { ...report, traceId: TRACE })
  assert.deepEqual(parseReport({ ...report, traceId: 'x\n', fields: 3 }), {
    ...report,
    traceId: undefined,
    fields: undefined,
  })
})

test('truncates any log line to fit in a message to the node', () => {
  const reports: ChildReport[] = []
  const log = createChildLogger((report) => reports.push(report))
  const long = 'x'.repeat(10_000_000)
  const circle: { self?: object } = {}
  circle.self = circle
  const messages = [long, circle, 5n, undefined, new Error('odd'), Symbol('s')] as string[]
  for (const message of messages) log.error(message, { long, list: Array.from({ length: 10_000 }, String), id: 7 })
  assert.equal(reports.length, messages.length)
  for (const report of reports) {
    assert.ok(report.type === 'log' && report.fields?.id === 7)
    assert.ok(JSON.stringify(report).length < 100_000)
  }
})

import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { describe, test } from 'node:test'
import { type OutputLine, readLines } from '../../../../src/runtime/processes/output/output-lines.ts'
import { parseReport } from '../../../../src/runtime/drivers/parse-report.ts'
import { badPart, FEW_RUNS, withBadPart } from '../../../support/bad-parts.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { fc } from '../../../support/fast-check.ts'

/** Round-trips a message through JSON, as the pipe does. */
const sent = (message: object): unknown => JSON.parse(JSON.stringify(message))

test('delivers the surrounding lines whatever a program writes in a JSON line', () => {
  const line = { level: 50, msg: 'a', time: 1, user: { name: 'ada' } }
  fc.assert(
    fc.property(withBadPart(line), ({ message }) => {
      const lines: OutputLine[] = []
      const stream = new PassThrough()
      readLines(stream, { clock: new ManualClock(), level: 'INFO', onLine: (read) => lines.push(read) })
      stream.emit('data', Buffer.from(`before\n${JSON.stringify(message)}\nafter\n`))
      stream.destroy()
      assert.deepEqual([lines.length, lines[0]?.message, lines[2]?.message], [3, 'before', 'after'])
      assert.ok((lines[1] as OutputLine).message.length <= 16_384)
      if (message.level === 50) assert.equal(lines[1]?.level, 'ERROR')
    }),
    FEW_RUNS,
  )
})

describe('arbitrary metric values', () => {
  const timer = { count: 1, avg_ms: 1, min_ms: 1, max_ms: 1 }
  const metrics = {
    counters: { sold: 3, lost: 1 },
    gauges: { open: 2, waiting: 4 },
    timers: { db: timer, disk: timer },
  }

  test('an invalid value does not affect the others', () => {
    fc.assert(
      fc.property(withBadPart({ metrics }), ({ path, message }) => {
        const report = parseReport(sent({ type: 'pong', memoryBytes: 1, cpuMs: 2, ...message }))
        assert.ok(report?.type === 'pong')
        for (const kind of ['counters', 'gauges', 'timers'] as const) {
          for (const [name, value] of Object.entries(metrics[kind])) {
            const isReplaced = path.every((part, index) => part === ['metrics', kind, name][index] || index > 2)
            if (!isReplaced) assert.deepEqual(report.metrics[kind][name], value)
          }
        }
      }),
      FEW_RUNS,
    )
  })
})

test('delivers a report whatever its health reason and fields contain', () => {
  fc.assert(
    fc.property(badPart, (bad) => {
      const health = parseReport(sent({ type: 'health', health: 'failing', reason: bad() }))
      assert.ok(health?.type === 'health' && (health.reason ?? '').length <= 4_096)
      const log = parseReport(sent({ type: 'log', level: 'ERROR', message: 'x', fields: bad(), traceId: bad() }))
      assert.ok(log?.type === 'log' && log.message === 'x')
    }),
    FEW_RUNS,
  )
})

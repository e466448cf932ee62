import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LogLine } from '../../../../src/telemetry/contract/log-line.ts'
import { clusterProblems } from './support.ts'

test("reports a spike in a node's errors, unless the lines arrive late", () => {
  const { clock, problems } = clusterProblems([])
  const found = () => problems.list().all.map(({ id }) => id)
  const log = (nodeId: string, timeMs: number) => {
    const line: LogLine = {
      cursor: 0,
      nodeId,
      seq: 0,
      timeMs,
      receivedMs: timeMs,
      clockOffsetMs: 0,
      level: 'ERROR',
      logger: 'Shop',
      message: 'No answer',
      fieldsJson: '{}',
      traceId: '',
    }
    for (let i = 0; i < 30; i++) problems.count(line)
  }
  log('w1', clock.wallMs() - 301_000)
  assert.deepEqual(found(), [])
  log('w2', clock.wallMs())
  assert.deepEqual(found(), ['logs/w2'])
})

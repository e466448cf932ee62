import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { StatusReporter } from '../../../../src/deploy/agent/status-reporter.ts'

test('a new leader gets its report although the call to the previous one has not returned', async () => {
  const record = { nodeId: 'a', role: 'coordinator', startedAtMs: 1, term: 1 }
  const calls: { leader: string; signal: AbortSignal }[] = []
  const reporter = new StatusReporter({
    membership: { members: () => [{ status: 'alive', record }], self: () => ({ record }) },
    report: () => ({}),
    client: {
      callLeader(_method: string, _params: object, signal: AbortSignal) {
        calls.push({ leader: record.nodeId, signal })
        return new Promise(() => {})
      },
    },
  } as never)

  for (const nodeId of ['a', 'b']) {
    record.nodeId = nodeId
    reporter.updateLeadership()
    reporter.request()
    await nextTurn()
  }

  assert.deepEqual(
    calls.map(({ leader, signal }) => `${leader} ${signal.aborted}`),
    ['a true', 'b false'],
  )
  await reporter.stop()
})

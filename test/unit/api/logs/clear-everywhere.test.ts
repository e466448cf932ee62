import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RpcError } from '../../../../src/base/errors.ts'
import type { LogReader } from '../../../../src/telemetry/contract/log-line.ts'
import { MemberTable } from '../../../support/member-table.ts'
import { startStubNode } from '../support/stub-node.ts'

test('clears the log on every coordinator, and names those on which it failed', async () => {
  const membership = new MemberTable('a').coordinator('a', { term: 1 }).coordinator('b', { term: 0 }).set('w')
  const targets: unknown[] = []
  await using node = await startStubNode({
    membership,
    logs: {} as LogReader,
    services: {
      async call(_method, _params, _context, target) {
        targets.push(target)
        if (target === 'c') throw new RpcError('P2P_RPC_NO_INSTANCE', 'c is dead')
        return { success: true, cleared: 1, node: 'all' }
      },
    },
  })
  const clear = async () => node.ask('/api/logs', { method: 'DELETE', token: await node.tokenFor('admin') })
  assert.equal((await clear()).status, 200)
  assert.deepEqual(targets, ['local', 'b'])
  membership.coordinator('c', { term: 0 }, 'dead')
  assert.match((await clear()).json().detail, /deleted on a, but not on c\./)
})

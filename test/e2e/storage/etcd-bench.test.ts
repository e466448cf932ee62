import assert from 'node:assert/strict'
import { test } from 'node:test'
import { benchEtcd } from '../../../bench/etcd.ts'
import { skip } from '../support/etcd.ts'

test('the etcd benchmark measures real commits', { skip }, async () => {
  const [round] = await benchEtcd({ members: 1, rounds: 1, commits: 3 })
  assert.ok(round && round.storeMs > 0 && round.bareMs > 0)
})

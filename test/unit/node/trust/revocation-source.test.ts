import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { createRevocationSource } from '../../../../src/node/trust/revocation-source.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

test('stores 1,000 records in few commits, then returns and deletes those that the coordinator has lost', async () => {
  const { signal } = new AbortController()
  const store = new MemoryStore()
  const revoked = Array.from({ length: 1_000 }, (_, i) => (i * 65_521).toString(16).padStart(8, '0'))
  const recalled: string[] = []
  const source = createRevocationSource({
    store,
    clock: new ManualClock(Date.now()),
    log: silentLogger,
    async ask(method, params) {
      if (method === 'list_revoked_certificates') return { revoked, records: revoked.map((serial) => `${serial}!`) }
      recalled.push(...(params as { records: string[] }).records)
      return {}
    },
  })
  assert.equal((await source.fetch('c', 0, signal)).length, 1_000)
  assert.ok(store.revision < 20, `${store.revision} commits`)
  const known = new Set(revoked.slice(0, 400))
  await source.compare?.('c', known, signal)
  assert.deepEqual(new Set(recalled), new Set(revoked.slice(400).map((serial) => `${serial}!`)))
  recalled.length = 0
  await source.compare?.('c', known, signal)
  assert.deepEqual(recalled, [])
})

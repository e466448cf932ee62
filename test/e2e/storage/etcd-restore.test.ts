import assert from 'node:assert/strict'
import { describe, mock, test } from 'node:test'
import { put } from '../../../src/base/store/control-store.ts'
import { noticeRestore } from '../../../src/node/coordinators/etcd-restore.ts'
import { EtcdStore } from '../../../src/storage/etcd/etcd-store.ts'
import {
  ChangeCounter,
  createEtcdClient,
  type Keyspace,
  type SeenChanges,
  type EtcdTerm,
} from '../../../src/storage/etcd/index.ts'
import { keysOf } from '../../../src/storage/etcd/key-names.ts'
import { encode, prefixRange, type RangeResponse, revisionOf } from '../../../src/storage/etcd/wire.ts'
import { createRecovery } from '../../../src/storage/index.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'
import { bytesOf } from '../../unit/storage/support.ts'
import { eventually, needs, never, newKeyspace, Scope, skip, startExternal } from '../support/etcd.ts'

/** Starts a leader that has no lease, so its term lasts through a restore. @param seen what it has stored in its vault */
async function lead(shared: Keyspace, createRevision: number, seen?: SeenChanges) {
  const changes = new ChangeCounter(shared)
  const keyspace = { ...shared, changes }
  const { leader: key, election, changes: counter } = keysOf(keyspace)
  changes.adopt(seen)
  changes.observe((await shared.client.call<RangeResponse>('kv/range', prefixRange(election))).kvs ?? [])
  const fence = { key, createRevision, signal: never, isCurrent: () => true, end: assert.fail }
  const clock = new SimulatedClock()
  const store = new EtcdStore({ ...needs, clock }, keyspace, fence)
  /** Commits a change, and advances the clock until it has been counted. */
  const write = async (): Promise<void> => {
    const countOf = async () =>
      (await shared.client.call<RangeResponse>('kv/range', { key: encode(counter) })).kvs?.[0]?.version
    const before = await countOf()
    await put(store, 'secrets/a', bytesOf('1'))
    assert.equal(await countOf(), before, 'a commit does not wait for the counter')
    const increment = mock.method(changes, 'increment')
    await eventually(() => clock.runUntil(() => increment.mock.callCount() > 0, 1_000))
    await increment.mock.calls[0]?.result
    increment.mock.restore()
  }
  /** Checks for a restore, and confirms it. */
  const isRestored = async (seenChanges?: SeenChanges): Promise<boolean> => {
    let hasResigned = false
    const term = { store, signal: never, resign: async () => void (hasResigned = true) } as unknown as EtcdTerm
    const isNoticed = await noticeRestore(needs, term, keyspace, [{ status: seenChanges && { seenChanges } }])
    const recovery = createRecovery({ ...needs, store })
    await recovery.start(never)
    assert.deepEqual([recovery.pendingSinceMs !== undefined, hasResigned], [isNoticed, isNoticed])
    if (isNoticed) await recovery.end()
    return isNoticed
  }
  return { write, changes, isRestored }
}

describe('a snapshot restore of an external etcd', { skip }, () => {
  test('is noticed once, by any coordinator that has seen a later state, and nothing else is', async () => {
    await using scope = new Scope()
    const { url, tls, snapshot } = await startExternal(scope)
    // With a clock that stands still, no request times out.
    const client = createEtcdClient({ ...needs, clock: new SimulatedClock() }, { endpoints: [url], ...tls })
    scope.after(() => client.close())
    const keyspace = newKeyspace(client)
    const fence = revisionOf(await client.call('kv/put', { key: encode(keysOf(keyspace).leader) }))
    const next = (seen?: SeenChanges) => lead(keyspace, fence, seen)

    const first = await next()
    await first.write()
    await first.write()
    assert.equal(await first.isRestored(), false)
    assert.equal(await (await next(first.changes.seen)).isRestored(), false, 'after a failover')
    assert.equal(await first.isRestored({ keyId: 'of an earlier move', count: 1_000 }), false)

    const restoreEtcd = await snapshot()
    const restore = () => restoreEtcd(async () => client.close())
    await first.write()
    const { seen } = first.changes
    await restore()
    for (let index = 0; index < 5; index++) await client.call('kv/put', { key: encode('/another/user') })
    assert.equal(await (await next(seen)).isRestored(), true, 'although the revision is higher than before')
    assert.equal(await (await next(seen)).isRestored(seen), false, 'after it was confirmed')

    const standby = await next()
    await restore()
    assert.equal(await (await next()).isRestored(standby.changes.seen), true, 'by a standby only')
    assert.equal(await (await next()).isRestored(standby.changes.seen), false)

    await restore()
    for (let index = 0; index < 3; index++) await first.write()
    assert.equal(await first.isRestored(), true, 'although the leader has made more changes than were lost')
  })
})

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { ROOT_KEY_ENTRY } from '../../../src/base/store/cluster-keys.ts'
import { type ControlStore, put } from '../../../src/base/store/control-store.ts'
import { transactSteps } from '../../../src/base/store/transact-steps.ts'
import { EtcdStore } from '../../../src/storage/etcd/etcd-store.ts'
import {
  clearKeyspace,
  Election,
  createEtcdClient,
  dropClusterEntries,
  type EtcdClient,
  type Keyspace,
  moveIn,
  moveOut,
  readClusterEntries,
  writeClusterBackup,
} from '../../../src/storage/etcd/index.ts'
import { keysOf } from '../../../src/storage/etcd/key-names.ts'
import { encode, prefixRange, type RangeResponse, revisionOf } from '../../../src/storage/etcd/wire.ts'
import { Vault, listVault, readVaultEntries, type UnlockKey } from '../../../src/storage/index.ts'
import { controlStoreSuite } from '../../contract/control-store.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { bytesOf, refusal, textOf } from '../../unit/storage/support.ts'
import {
  eventually,
  needs,
  never,
  newKeyspace,
  openVault,
  readyKeyspace,
  Scope,
  skip,
  stand,
  startMember,
} from '../support/etcd.ts'

describe('with one etcd member', { skip }, () => {
  let shared: Scope
  let client: EtcdClient
  let directory: string
  before(async () => {
    shared = new Scope()
    ;({ client, directory } = await startMember(shared, 'a'))
  })
  after(() => shared[Symbol.asyncDispose]())

  const rawGet = async (key: string) => (await client.call<RangeResponse>('kv/range', { key: encode(key) })).kvs?.[0]
  const revokeLeader = async (keyspace: Keyspace) =>
    client.call('lease/revoke', { ID: (await rawGet(keysOf(keyspace).leader))?.lease })

  /** The real client, with its calls routed through a function. */
  const through = (call: EtcdClient['call']): EtcdClient => ({
    isExternal: false,
    call,
    stream: (...args) => client.stream(...args),
    metrics: () => client.metrics(),
    ping: (...args) => client.ping(...args),
    close: () => {},
  })

  controlStoreSuite('etcd', async () => {
    const keyspace = newKeyspace(client)
    const key = keysOf(keyspace).leader
    const createRevision = revisionOf(await client.call('kv/put', { key: encode(key) }))
    const ended = new AbortController()
    const fence = { key, createRevision, signal: ended.signal, isCurrent: () => true, end: assert.fail }
    const clock = new ManualClock()
    return {
      store: new EtcdStore({ ...needs, clock }, keyspace, fence),
      close: async () => ended.abort(),
    }
  })

  describe('encryption', () => {
    test("leaves no value readable in etcd's files", async () => {
      await using scope = new Scope()
      const { store } = await (await stand(scope, await readyKeyspace(scope, client), 'a')).term()
      await put(store, 'secrets/findable-name', bytesOf('a-value-that-must-stay-secret'))
      const wal = join(directory, 'data/member/wal')
      const logs = readdirSync(wal).filter((name) => name.endsWith('.wal'))
      const stored = Buffer.concat(logs.map((name) => readFileSync(join(wal, name))))
      assert.ok(stored.includes('secrets/findable-name'))
      assert.ok(!stored.includes('a-value-that-must-stay-secret'))
    })

    test('rejects a value that was copied from another key', async () => {
      await using scope = new Scope()
      const keyspace = await readyKeyspace(scope, client)
      const { data } = keysOf(keyspace)
      const { value } = (await rawGet(data + ROOT_KEY_ENTRY)) ?? {}
      await client.call('kv/put', { key: encode(`${data}secrets/copy`), value })
      await assert.rejects(readClusterEntries(keyspace, 'secrets/'), refusal('P2P_STORAGE_DAMAGED', 'secrets/copy'))
    })
  })

  describe('election', () => {
    test('elects one leader, and the other node with a higher term when it stops', async () => {
      await using scope = new Scope()
      const keyspace = await readyKeyspace(scope, client)
      const a = await stand(scope, keyspace, 'a')
      const first = await a.term()
      const b = await stand(scope, keyspace, 'b')
      assert.equal((await eventually(() => b.election.leader)).nodeId, 'a')
      await put(first.store, 'secrets/x', bytesOf('1'))
      await a.election.stop()
      const second = await b.term()
      assert.ok(second.number > first.number)
      assert.equal(textOf((await second.store.get('secrets/x'))?.value ?? bytesOf('')), '1')
      await assert.rejects(first.store.get('secrets/x'), refusal('P2P_CLUSTER_NO_LEADER', 'the node is stopping'))
    })

    test('stores nothing from a leader that has not noticed that it was deposed', async () => {
      await using scope = new Scope()
      const keyspace = await readyKeyspace(scope, client)
      const clock = new ManualClock()
      const deposed = await (await stand(scope, keyspace, 'a', clock)).term()
      await revokeLeader(keyspace)
      const { store } = await (await stand(scope, keyspace, 'b')).term()
      assert.ok(deposed.isCurrent())
      await assert.rejects(put(deposed.store, 'secrets/late', bytesOf('1')), refusal('P2P_CLUSTER_NO_LEADER'))
      assert.ok(deposed.signal.aborted)
      assert.equal(await store.get('secrets/late'), undefined)
    })

    test('ends the term 4 s after the last successful renewal was sent', async () => {
      await using scope = new Scope()
      const clock = new ManualClock()
      const term = await (await stand(scope, await readyKeyspace(scope, client), 'a', clock)).term()
      const watch = term.store.watch('', { signal: never })[Symbol.asyncIterator]().next()
      clock.advance(3_999)
      assert.ok(term.isCurrent())
      clock.advance(1)
      assert.ok(term.signal.aborted)
      assert.ok((await watch).done)
    })

    test('retries a read or a write that could not be sent, and keeps the term', async () => {
      await using scope = new Scope()
      const down = createEtcdClient(needs, { directory: join(directory, 'missing') })
      let failures = 0
      const flaky = through((method, ...rest) =>
        (method.startsWith('kv/') && failures-- > 0 ? down : client).call(method, ...rest),
      )
      const term = await (await stand(scope, await readyKeyspace(scope, flaky), 'a')).term()
      failures = 2
      await put(term.store, 'secrets/a', bytesOf('1'))
      failures = 2
      assert.equal((await term.store.get('secrets/a'))?.version, 1)
      assert.ok(term.isCurrent())
    })

    test('lets only the named successor take over', async () => {
      await using scope = new Scope()
      const keyspace = await readyKeyspace(scope, client)
      const term = await (await stand(scope, keyspace, 'a')).term()
      const b = await stand(scope, keyspace, 'b')
      const c = await stand(scope, keyspace, 'c')
      await term.resign('it is being removed', 'c')
      await c.term()
      assert.equal(b.terms.length, 0)
    })

    test('stands again after its control plane fails to start', async () => {
      await using scope = new Scope()
      const numbers: number[] = []
      const lead = async ({ number }: { number: number }) => {
        numbers.push(number)
        throw new Error('cannot start')
      }
      await scope.start(new Election(needs, await readyKeyspace(scope, client), { nodeId: 'a', lead }))
      await eventually(() => numbers.length === 2)
      assert.ok((numbers[1] as number) > (numbers[0] as number))
    })

    test('elects nobody in an empty etcd, or with another data key', async () => {
      await using scope = new Scope()
      const empty = await stand(scope, newKeyspace(client), 'a')
      assert.match(
        await eventually(() => empty.election.problem),
        /does not contain the cluster's state.*restore a backup/,
      )
      const foreign = await stand(
        scope,
        { ...(await readyKeyspace(scope, client)), dataKey: needs.random.bytes(32) },
        'a',
      )
      assert.match(await eventually(() => foreign.election.problem), /another set of coordinators/)
      assert.deepEqual([...empty.terms, ...foreign.terms], [])
    })
  })

  describe('moving', () => {
    const fill = (store: ControlStore, keys: string[]) =>
      transactSteps(
        store,
        keys.map((key) => ({ operations: [{ type: 'put', key, value: bytesOf(`value of ${key}`) }] })),
      )
    const keysIn = async (store: ControlStore) => (await store.range('')).map(({ key }) => key)

    /** A first coordinator whose state has moved to etcd. */
    async function moved(scope: Scope, clusterKeys: string[] = ['pki/root']) {
      const first = await openVault(scope, 'first')
      await fill(first.vault.store, [...clusterKeys, 'certs/own-name.key', 'audit/key', 'coordinators/roster'])
      const keyspace = newKeyspace(client)
      await moveIn(needs, keyspace, { vault: first.vault, rootKeyEntry: 'certs/own-name.key', term: 4 })
      await dropClusterEntries(first.vault.store, 'certs/own-name.key')
      const recovery: UnlockKey = { kind: 'recovery', secret: first.vault.recoveryKey() as string }
      return { ...first, keyspace, recovery }
    }

    test("moves the cluster's entries to etcd and leaves the node's own", async () => {
      await using scope = new Scope()
      const many = Array.from({ length: 450 }, (_, i) => `pki/issued/${1000 + i}`)
      const { vault, keyspace } = await moved(scope, many)
      assert.deepEqual(await keysIn(vault.store), ['audit/key'])
      const term = await (await stand(scope, keyspace, 'a')).term()
      assert.ok(term.number > 4)
      assert.deepEqual(await keysIn(term.store), [
        ROOT_KEY_ENTRY,
        'coordinators/first-vault',
        'coordinators/roster',
        ...many,
      ])
      assert.equal((await term.store.range('pki/', 201)).length, 201)
    })

    test('elects nobody after an interrupted move, and replaces its remains when repeated', async () => {
      await using scope = new Scope()
      const { vault } = await openVault(scope, 'first')
      await fill(vault.store, [ROOT_KEY_ENTRY, ...Array.from({ length: 200 }, (_, i) => `secrets/${i}`)])
      const keyspace = newKeyspace(client)
      let calls = 0
      const failing = through((...args) => (++calls > 3 ? Promise.reject(new Error('cut')) : client.call(...args)))
      await assert.rejects(moveIn(needs, { ...keyspace, client: failing }, { vault }))
      assert.ok(await rawGet(`${keysOf(keyspace).data}secrets/0`))
      await assert.rejects(readClusterEntries(keyspace, ''), refusal('P2P_CLUSTER_REFUSED', 'does not contain'))
      await vault.store.transact({ operations: [{ type: 'delete', key: 'secrets/0' }] })
      await moveIn(needs, keyspace, { vault })
      assert.equal((await readClusterEntries(keyspace, 'secrets/')).length, 199)
    })

    test('never replaces the state with an emptied vault, or while it has a leader', async () => {
      await using scope = new Scope()
      const { vault, keyspace } = await moved(scope)
      await assert.rejects(moveIn(needs, keyspace, { vault }), refusal('P2P_CLUSTER_REFUSED', 'root CA key'))
      await (await stand(scope, keyspace, 'a')).term()
      await fill(vault.store, [ROOT_KEY_ENTRY])
      await assert.rejects(moveIn(needs, keyspace, { vault }), refusal('P2P_CLUSTER_REFUSED', 'is the leader'))
      assert.equal((await readClusterEntries(keyspace, 'pki/')).length, 1)
    })

    test('writes a backup on another coordinator that the first recovery key opens', async () => {
      await using scope = new Scope()
      const { keyspace, recovery } = await moved(scope)
      const { vault, path, unlock } = await openVault(scope, 'second')
      await fill(vault.store, ['tasks/key', 'etcd/data-key', 'node/seat'])
      const targetPath = `${path}.backup`
      const extra = [{ key: 'node/seat', value: bytesOf('alone') }]
      await writeClusterBackup(needs, keyspace, { vaultPath: path, unlock, targetPath, extra })
      for (const key of [recovery, unlock]) {
        const listed = await listVault(needs.files, targetPath, key)
        assert.deepEqual(
          listed.map((entry) => entry.key),
          [ROOT_KEY_ENTRY, 'node/seat', 'pki/root', 'tasks/key'],
        )
      }
      const values = await readVaultEntries(needs.files, targetPath, recovery, [ROOT_KEY_ENTRY, 'node/seat'])
      assert.deepEqual(
        values.map((value) => value && textOf(value)),
        ['value of certs/own-name.key', 'alone'],
      )
    })

    test('moves out into the open vault of another coordinator, repeatably', async () => {
      await using scope = new Scope()
      const { keyspace, recovery } = await moved(scope)
      const { vault, path, unlock } = await openVault(scope, 'second')
      await fill(vault.store, ['tasks/key', 'secrets/left-by-an-interrupted-move'])
      await moveOut(needs, keyspace, { vault, unlock })
      await moveOut(needs, keyspace, { vault, unlock })
      await fill(vault.store, ['secrets/later'])
      const expected = [ROOT_KEY_ENTRY, 'pki/root', 'secrets/later', 'tasks/key']
      assert.deepEqual(
        (await listVault(needs.files, path, recovery)).map(({ key }) => key),
        expected,
      )
      await vault.stop()
      const reopened = await scope.start(new Vault(needs, { path, unlock, createIfMissing: false }))
      assert.deepEqual(await keysIn(reopened.store), expected)
    })

    test('clears only a keyspace that was written with its data key', async () => {
      await using scope = new Scope()
      const keyspace = await readyKeyspace(scope, client)
      const stored = async () => (await client.call<RangeResponse>('kv/range', prefixRange(keysOf(keyspace).root))).kvs
      await clearKeyspace({ ...keyspace, dataKey: needs.random.bytes(32) })
      assert.ok(await stored())
      await clearKeyspace(keyspace)
      assert.equal(await stored(), undefined)
    })
  })
})

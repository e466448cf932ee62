import assert from 'node:assert/strict'
import { copyFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import { put } from '../../../src/base/store/control-store.ts'
import { checkExternalEtcd, createEtcdClient, type EtcdAddress, inspectEtcd } from '../../../src/storage/etcd/index.ts'
import { encode } from '../../../src/storage/etcd/wire.ts'
import { bytesOf, refusal } from '../../unit/storage/support.ts'
import {
  eventually,
  freePort,
  freeze,
  HOST,
  kill,
  needs,
  never,
  readyKeyspace,
  Scope,
  silentEndpoint,
  skip,
  stand,
  startExternal,
  writeCertificates,
} from '../support/etcd.ts'

function clientOf(scope: Scope, address: EtcdAddress) {
  const client = createEtcdClient(needs, address)
  scope.after(() => client.close())
  return client
}

const refused = (...mentions: string[]) => refusal('P2P_CLUSTER_REFUSED', ...mentions)

describe('with an external etcd cluster', { skip }, () => {
  test('writes through the first endpoint that accepts a connection', async () => {
    await using scope = new Scope()
    const { url, tls } = await startExternal(scope)
    const endpoints = [`https://${HOST}:${await freePort()}`, await silentEndpoint(scope), url]
    const client = clientOf(scope, { endpoints, ...tls })
    await client.call('kv/put', { key: encode('/other/key') }, { timeoutMs: 30_000 })
    assert.match(await checkExternalEtcd(client), /^3\.\d+\.\d+$/)
  })

  test('names the key to fix for each TLS mistake, and uses corrected files without a restart', async () => {
    await using scope = new Scope()
    const { url, tls } = await startExternal(scope)
    const other = await writeCertificates(scope)
    const check = (change: object) => checkExternalEtcd(clientOf(scope, { endpoints: [url], ...tls, ...change }))
    await assert.rejects(check({ caFile: other.caFile }), refused(url, 'Set etcd_ca_file'))
    await assert.rejects(check({ caFile: `${other.caFile}.missing` }), refused('cannot read etcd_ca_file'))
    await assert.rejects(check({ keyFile: other.keyFile }), refused('not a matching certificate'))
    await assert.rejects(check({ certFile: undefined, keyFile: undefined }), refused('etcd_cert_file'))
    await assert.rejects(check({ endpoints: [url.replace(HOST, 'localhost')] }), refused('does not cover this address'))
    const client = clientOf(scope, { endpoints: [url], ...other, caFile: tls.caFile })
    await assert.rejects(checkExternalEtcd(client), refused('etcd_cert_file'))
    copyFileSync(tls.certFile, other.certFile)
    copyFileSync(tls.keyFile, other.keyFile)
    await checkExternalEtcd(client)
  })

  test('explains that user authentication is not supported', async () => {
    await using scope = new Scope()
    const { client } = await startExternal(scope)
    await client.call('auth/user/add', { name: 'root', password: 'a password for this test' })
    await client.call('auth/user/grant', { user: 'root', role: 'root' })
    await client.call('auth/enable', {})
    await assert.rejects(checkExternalEtcd(client), refused('user authentication is enabled'))
  })

  test('explains how to enable the JSON interface', async () => {
    await using scope = new Scope()
    const { client } = await startExternal(scope, ['--enable-grpc-gateway=false'])
    await assert.rejects(checkExternalEtcd(client), refused('enable-grpc-gateway: true'))
  })

  test('warns before the quota is reached, and ends the term when a write exceeds it', async () => {
    await using scope = new Scope()
    const { client } = await startExternal(scope, [`--quota-backend-bytes=${4 << 20}`, '--backend-batch-limit=1'])
    const { term, election } = await stand(scope, await readyKeyspace(scope, client), 'a')
    const { store, signal } = await term()
    const write = () => put(store, 'secrets/large', new Uint8Array(100_000))
    const warning = await eventually(async () => {
      await write()
      return (await inspectEtcd(client, 30_000)).problems[0]
    })
    assert.match(warning, /uses .* of its 4(\.0)? MiB quota/)
    await assert.rejects(
      eventually(async () => !(await write())),
      refusal('P2P_STORAGE_OUTCOME_UNKNOWN', 'etcdctl alarm disarm'),
    )
    assert.ok(signal.aborted)
    assert.match(await eventually(() => election.problem), /has reached its quota/)
    await assert.rejects(checkExternalEtcd(client), refused('etcd refuses writes'))
  })

  test('keeps the term after a change that is too large for etcd', async () => {
    await using scope = new Scope()
    const { client } = await startExternal(scope)
    const term = await (await stand(scope, await readyKeyspace(scope, client), 'a')).term()
    for (const count of [2, 4]) {
      const value = new Uint8Array(900_000)
      const operations = Array.from({ length: count }, (_, i) => ({ type: 'put' as const, key: `secrets/${i}`, value }))
      await assert.rejects(
        term.store.transact({ operations }),
        refusal('P2P_STORAGE_VALUE_TOO_LARGE', '--max-request-bytes'),
      )
    }
    assert.ok(term.isCurrent())
  })

  test('ends the term when a write gets no response, and never repeats the write', async () => {
    await using scope = new Scope()
    const { url, tls, child } = await startExternal(scope)
    const client = clientOf(scope, { endpoints: [url, url], ...tls })
    const node = await stand(scope, await readyKeyspace(scope, client), 'a')
    const first = await node.term()
    await put(first.store, 'secrets/a', bytesOf('1'))
    // A frozen etcd completes no TLS handshake, so the write needs an open connection that no lease renewal has taken.
    await Promise.all(Array.from({ length: 8 }, () => first.store.get('secrets/a')))
    await freeze(child)
    await assert.rejects(put(first.store, 'secrets/b', bytesOf('1')), refusal('P2P_STORAGE_OUTCOME_UNKNOWN', url))
    assert.ok(first.signal.aborted)
    child.kill('SIGCONT')
    const second = await node.term()
    assert.ok(((await second.store.get('secrets/b'))?.version ?? 0) <= 1)
    assert.ok(await second.store.get('secrets/a'))
  })

  test('reports that nothing was changed if a write could not be sent before the term ended', async () => {
    await using scope = new Scope()
    const { client, child } = await startExternal(scope)
    const node = await stand(scope, await readyKeyspace(scope, client), 'a')
    const first = await node.term()
    await freeze(child)
    client.close()
    await assert.rejects(put(first.store, 'secrets/a', bytesOf('1')), refusal('P2P_CLUSTER_NO_LEADER', 'Nothing was'))
    child.kill('SIGCONT')
    assert.equal(await (await node.term()).store.get('secrets/a'), undefined)
  })

  test('resumes a watch without a gap after its connection is lost', async () => {
    await using scope = new Scope()
    const { client } = await startExternal(scope)
    const { store } = await (await stand(scope, await readyKeyspace(scope, client), 'a')).term()
    const changes = store.watch('secrets/', { signal: never })[Symbol.asyncIterator]()
    const nextKey = async () => ((await changes.next()).value as { entry: { key: string } }).entry.key
    await put(store, 'secrets/a', bytesOf('1'))
    assert.equal(await nextKey(), 'secrets/a')
    const waiting = nextKey()
    client.close()
    await store.get('secrets/a')
    await put(store, 'secrets/b', bytesOf('1'))
    assert.equal(await waiting, 'secrets/b')
    await changes.return?.()
  })

  test('names the endpoint while etcd is down', async () => {
    await using scope = new Scope()
    const { client, child, url } = await startExternal(scope)
    const node = await stand(scope, await readyKeyspace(scope, client), 'a')
    const term = await node.term()
    await kill(child)
    const problem = await eventually(() => node.election.problem)
    assert.ok(problem.includes(`${url}: connection refused`), problem)
    assert.ok(term.signal.aborted)
    assert.deepEqual(await inspectEtcd(client), { version: undefined, hasQuorum: false, problems: [problem] })
  })

  test('names the fix if etcd is frozen', async () => {
    await using scope = new Scope()
    const { client, child } = await startExternal(scope)
    const node = await stand(scope, await readyKeyspace(scope, client), 'a')
    await node.term()
    await freeze(child)
    const fix = /no (response|connection) within .*\. Check the etcd cluster and the network$/
    assert.match((await inspectEtcd(client)).problems[0] ?? '', fix)
    assert.match(await eventually(() => node.election.problem), fix)
    client.close()
    assert.match((await inspectEtcd(client)).problems[0] ?? '', fix, 'on a new connection')
    child.kill('SIGCONT')
  })
})

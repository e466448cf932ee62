import assert from 'node:assert/strict'
import { existsSync, readFileSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { execFileSync } from 'node:child_process'
import { request } from 'node:https'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { put } from '../../../src/base/store/control-store.ts'
import {
  addLearner,
  EtcdMember,
  findEtcd,
  holdPeerPort,
  inspectEtcd,
  listMembers,
  peerPortProblem,
  promoteMember,
  readClusterEntries,
  removeMember,
  versionProblem,
  withRecoveredEtcd,
} from '../../../src/storage/etcd/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { bytesOf, refusal } from '../../unit/storage/support.ts'
import {
  eventually,
  freePort,
  HOST,
  needs,
  never,
  prepare,
  readyKeyspace,
  Scope,
  skip,
  stand,
  startMember,
  writeCertificates,
} from '../support/etcd.ts'

const refused = (...mentions: string[]) => refusal('P2P_CLUSTER_REFUSED', ...mentions)

describe('the etcd program', { skip }, () => {
  test('is found on the PATH, and refused if it is missing or another program', async () => {
    assert.match((await findEtcd(undefined)).version, /^3\./)
    await assert.rejects(findEtcd('/no/such/etcd'), refused('at /no/such/etcd', 'apt install etcd-server'))
    await assert.rejects(findEtcd(process.execPath), refused('is not etcd'))
  })

  test('must be recent enough, and at most one minor version ahead of the cluster', () => {
    assert.match(versionProblem('3.4.16', []) ?? '', /too old. Install 3.4.23/)
    assert.equal(versionProblem('3.4.23', ['3.5.16', '3.4.30']), undefined)
    assert.equal(versionProblem('3.10.0', ['3.9.1']), undefined)
    assert.match(versionProblem('3.4.30', ['3.5.16']) ?? '', /Install 3.5 or 3.6/)
    assert.match(versionProblem('3.6.0', ['3.5.16', '3.4.23']) ?? '', /run 3.4.23/)
  })
})

describe('a supervised member', { skip, concurrency: true }, () => {
  test('starts once its program is installed and its port is free, also in a deep directory', async () => {
    await using scope = new Scope()
    const { directory, port } = await prepare(
      scope,
      'a',
      undefined,
      process.platform === 'linux' ? 'deep'.repeat(30) : 'etcd',
    )
    const etcdPath = join(temporaryDirectory(scope), 'etcd')
    const release = await holdPeerPort(port, HOST)
    scope.after(release)
    const member = await scope.start(new EtcdMember(needs, { directory, etcdPath }))
    assert.match(await eventually(() => member.problem), /etcd was not found at/)
    symlinkSync(execFileSync('which', ['etcd'], { encoding: 'utf8' }).trim(), etcdPath)
    await eventually(() => member.problem?.includes('change etcd_peer_port'))
    await release()
    await member.ready(never)
    assert.equal(member.problem, undefined)
    assert.equal(statSync(directory).mode & 0o777, 0o700)
  })

  test('does not start an empty cluster after its data is lost', async () => {
    await using scope = new Scope()
    const { member, directory } = await startMember(scope, 'a')
    await member.stop()
    rmSync(join(directory, 'data'), { recursive: true })
    const again = await scope.start(new EtcdMember(needs, { directory }))
    assert.match(await eventually(() => again.problem), /is missing. Remove this coordinator and add it again/)
    assert.ok(!existsSync(join(directory, 'data')))
    await assert.rejects(
      withRecoveredEtcd(needs, { directory }, async () => {}),
      refused('There is no etcd data'),
    )
  })

  test('accepts only certificates of the peer CA on its peer port', async () => {
    await using scope = new Scope()
    const { directory, url } = await startMember(scope, 'a')
    const other = await writeCertificates(scope)
    const ca = readFileSync(join(directory, 'ca.pem'))
    const statusWith = (certFile: string, keyFile: string) =>
      new Promise((resolve, reject) => {
        const options = { ca, cert: readFileSync(certFile), key: readFileSync(keyFile), agent: false }
        request(`${url}/members`, options, (response) => resolve(response.resume().statusCode))
          .on('error', reject)
          .end()
      })
    assert.equal(await statusWith(join(directory, 'peer.pem'), join(directory, 'peer.key')), 200)
    await assert.rejects(statusWith(other.certFile, other.keyFile))
  })

  test('frees a full database, so that a leader is elected again', async () => {
    await using scope = new Scope()
    const { directory } = await prepare(scope, 'a')
    const member = await scope.start(new EtcdMember(needs, { directory, quotaBytes: 4 << 20 }))
    await member.ready(never)
    const node = await stand(scope, await readyKeyspace(scope, member.client), 'a')
    const first = await node.term()
    await put(first.store, 'secrets/kept', bytesOf('1'))
    const filling = eventually(async () => !(await put(first.store, 'secrets/large', new Uint8Array(200_000))))
    await assert.rejects(filling, ({ message }: Error) => !message.includes('etcdctl'))
    const { store } = await node.term()
    await put(store, 'secrets/later', bytesOf('1'))
    assert.ok(await store.get('secrets/kept'))
    assert.deepEqual((await inspectEtcd(member.client, 30_000)).problems, [])
  })

  test('reports whether a peer port is free and reachable', async () => {
    await using scope = new Scope()
    const port = await freePort()
    assert.match((await peerPortProblem(needs, HOST, port)) ?? '', /Open that port between the coordinators/)
    scope.after(await holdPeerPort(port, HOST))
    assert.equal(await peerPortProblem(needs, HOST, port), undefined)
    await assert.rejects(holdPeerPort(port, HOST), refused('change etcd_peer_port'))
  })

  test('grows to three members, drops a failed one, and is recovered after the quorum is lost', async () => {
    await using scope = new Scope()
    const a = await startMember(scope, 'a')
    const keyspace = await readyKeyspace(scope, a.client)
    await prepare(scope, 'never-started', a.client)
    const b = await startMember(scope, 'b', a.client)
    const c = await startMember(scope, 'c', a.client)
    const voters = async () =>
      (await listMembers(a.client)).map(({ name, isLearner }) => (isLearner ? 'learner' : name)).sort()
    assert.deepEqual(await voters(), ['a', 'b', 'c'])
    assert.equal(await addLearner(needs, a.client, { name: 'c', peerUrl: c.url }, never), undefined)
    await promoteMember(needs, a.client, c.url, never)
    await assert.rejects(
      addLearner(needs, a.client, { name: 'c', peerUrl: `https://${HOST}:1` }, never),
      refused('p2p coordinators remove c'),
    )

    await c.member.stop()
    await removeMember(needs, a.client, 'c', never)
    await removeMember(needs, a.client, 'c', never)
    assert.deepEqual(await voters(), ['a', 'b'])
    const removed = await scope.start(new EtcdMember(needs, c))
    assert.match(await eventually(() => removed.problem), /it was removed from the etcd cluster/)
    await removed.stop()

    const node = await stand(scope, keyspace, 'a')
    await put((await node.term()).store, 'secrets/kept', bytesOf('1'))
    await node.election.stop()
    await b.member.stop()
    await eventually(async () => (await inspectEtcd(a.client)).problems[0]?.includes('no quorum'))
    await a.member.stop()
    const entries = await withRecoveredEtcd(needs, a, (client) =>
      readClusterEntries({ ...keyspace, client }, 'secrets/'),
    )
    assert.deepEqual(
      entries.map(({ key }) => key),
      ['secrets/kept'],
    )
    assert.ok(!existsSync(join(a.directory, 'copy')))
  })
})

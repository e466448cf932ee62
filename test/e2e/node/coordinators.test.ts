import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { get } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import type { ApiCoordinators } from '../../../src/api/types.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { identityOptions } from '../../../src/node/trust/identity-options.ts'
import { readVaultEntries, resolveUnlock } from '../../../src/storage/index.ts'
import { needs, skip } from '../support/etcd.ts'
import { startForEtcd } from '../support/coordinators.ts'
import { ask, getJson } from '../support/node-api.ts'
import { eventually, freePort, p2p } from '../support/node-process.ts'

const states = ({ coordinators }: ApiCoordinators): string =>
  coordinators.map(({ node_id: nodeId, state }) => `${nodeId}:${state}`).join(' ')

type ClientTls = Record<'cert' | 'key', Buffer>

/** Reads the certificate and key from a node's vault. */
async function certificateOf(workingDirectory: string, file: string): Promise<ClientTls> {
  const config = loadConfig({ workingDirectory, file })
  const { unlock } = await resolveUnlock(needs, { vaultPath: config.storagePath, plotPath: config.plotFile })
  const { entries } = identityOptions(config)
  const [cert, key] = await readVaultEntries(needs.files, config.storagePath, unlock, [
    entries.certificate,
    entries.key,
  ])
  assert.ok(cert && key)
  return { cert: Buffer.from(cert), key: Buffer.from(key) }
}

function statusOf(url: string, tls: ClientTls & { ca: Buffer | string }): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const options = { ...tls, checkServerIdentity: () => undefined, agent: false }
    get(url, options, (response) => resolve(response.resume().statusCode)).on('error', reject)
  })
}

/** Requests the site from a gateway on this machine. */
function siteStatus(port: number): Promise<number | undefined> {
  return new Promise((resolve) => {
    const site = { servername: 'shop.example', headers: { host: 'shop.example' }, rejectUnauthorized: false }
    const request = get({ ...site, host: '127.0.0.1', port, agent: false }, (response) =>
      resolve(response.resume().statusCode),
    )
    request.on('error', () => resolve(undefined))
  })
}

test('two coordinators and a voter survive a frozen and a killed leader, and go back to one', { skip }, async (t) => {
  const odd = { etcd_path: './missing', certificate_lifetime: '2d' }
  const cluster = await startForEtcd(t, { c2: {}, pi: {}, odd })
  const { run, until, node, apiOf, cwd } = cluster

  const refused = await p2p(['coordinators', 'add', 'odd'], { cwd })
  assert.equal(refused.code, 1)
  for (const problem of [/Two members/, /odd: .*etcd-server/, /odd: .*certificate_lifetime/]) {
    assert.match(refused.stderr, problem)
  }
  await node('odd').stop()

  await cluster.setSecret('in/vault')
  const added = JSON.parse(await run('coordinators', 'add', 'c2', '--voter', 'pi', '-o', 'json')) as ApiCoordinators
  assert.equal(states(added), 'c1:leader c2:standby pi:voter')
  assert.equal(added.failures_tolerated, 1)
  const health = async (nodeId: string) =>
    (await ask(apiOf(nodeId), { method: 'GET', path: '/health/leader' })).resume().statusCode
  assert.deepEqual([await health('c1'), await health('c2'), await health('pi')], [200, 503, 503])
  assert.equal((await fetch(`http://127.0.0.1:${cluster.ports.c2}/internal/crl`)).status, 200)
  const entries = await run('storage', 'list', '--config', cluster.files.c1 as string)
  assert.doesNotMatch(entries, /in\/vault|pki\/root/)
  assert.match(entries, /pki\/issuing/, 'keeps an earlier release from creating a CA')

  // A worker's certificate is accepted at the coordinator's own port, but not at the peer port of its etcd.
  const worker = await certificateOf(cwd, cluster.files.odd as string)
  const { url, caCertificate } = apiOf('c1')
  assert.equal(await statusOf(`${url}/cluster/nodes`, { ...worker, ca: caCertificate }), 200)
  const etcdFile = (name: string): Buffer => readFileSync(join(cwd, 'data/c1/etcd', name))
  const members = `${(JSON.parse(etcdFile('member.json').toString()) as { peerUrl: string }).peerUrl}/members`
  const ca = etcdFile('ca.pem')
  assert.equal(await statusOf(members, { ca, cert: etcdFile('peer.pem'), key: etcdFile('peer.key') }), 200)
  await assert.rejects(statusOf(members, { ...worker, ca }))

  node('c1').kill('SIGSTOP')
  await until('c2', ({ leader }) => leader === 'c2')
  await cluster.setSecret('while/frozen')
  node('c1').kill('SIGCONT')
  const late = await ask(apiOf('c1'), { method: 'PUT', path: '/api/secrets/deposed', body: { value: 'x' } })
  assert.notEqual(late.resume().statusCode, 200)
  await until('c1', (view) => states(view) === 'c1:standby c2:leader pi:voter' && view.failures_tolerated === 1)
  // An ACME client keeps the former leader's URL.
  await eventually(
    () => getJson<{ newOrder: string }>(apiOf('c1'), '/acme/directory').then(({ newOrder }) => newOrder, String),
    (newOrder) => newOrder === `${url}/acme/new-order`,
  )

  const token = await run('users', 'add', 'assistant', '--program', 'viewer')
  const agent = { ...JSON.parse(await run('mcp', '--print', 'config')).mcpServers.p2p.env, P2P_TOKEN: token }
  assert.equal(Number(new URL(agent.P2P_URL).port), cluster.ports.c2)

  await cluster.kill('c2')
  await cluster.setSecret('after/kill')
  const ofAgent = await p2p(['nodes'], { cwd, env: agent })
  assert.equal(ofAgent.code, 0, ofAgent.stderr)
  const degraded = await until('c1', (view) => states(view) === 'c1:leader c2:unreachable pi:voter')
  assert.equal(degraded.failures_tolerated, 0)

  await run('coordinators', 'remove', 'c2', 'pi', '--yes')
  assert.equal(states(await until('c1', ({ store }) => store === 'vault')), 'c1:leader')
  await cluster.restart('c2')
  await eventually(
    () => cluster.roles('c1'),
    (roles) => roles === 'c1:coordinator c2:worker pi:worker',
  )
  const hasEtcd = async () => ['c1', 'c2', 'pi'].some((nodeId) => existsSync(join(cwd, 'data', nodeId, 'etcd')))
  await eventually(hasEtcd, (has) => !has)
  assert.deepEqual(await cluster.secrets(), ['after/kill', 'in/vault', 'while/frozen'])
})

test('a standby recovers alone after the quorum is lost, and the others return as workers', { skip }, async (t) => {
  const alerts: string[] = []
  const ofStoredTarget: string[] = []
  const webhook = createServer((request, response) => {
    void json(request).then((body) => {
      const { type, alert } = body as { type: string; alert: { rule: string; remedy: string } }
      if (alert.rule === 'leader')
        (request.url === '/stored' ? ofStoredTarget : alerts).push(`${type}: ${alert.remedy}`)
      response.end()
    })
  })
  await once(webhook.listen(0, '127.0.0.1'), 'listening')
  t.after(() => webhook.close().closeAllConnections())
  const webhooks = [`http://127.0.0.1:${(webhook.address() as AddressInfo).port}/`]
  const cluster = await startForEtcd(t, { c2: {}, c3: {} }, {}, { alerts: { webhooks } })
  const { run, cwd } = cluster
  const config = cluster.files.c3 as string
  await run('coordinators', 'add', 'c2', 'c3')
  const added = await p2p(['alerts', 'add', '--severity', 'error'], { cwd, input: `${webhooks[0]}stored` })
  assert.equal(added.code, 0, added.stderr)
  await cluster.setSecret('in/etcd')
  await run('storage', 'backup', 'standby.vault', '--config', config)
  const { recoveryKey } = await cluster.coordinator.event('vault-created')
  const drill = await p2p(['storage', 'drill', 'standby.vault', '--config', config], {
    cwd,
    env: { P2P_RECOVERY_KEY: recoveryKey },
  })
  assert.equal(drill.code, 0, drill.stderr)

  const port = await freePort()
  mkdirSync(join(cwd, 'shop'))
  writeFileSync(join(cwd, 'shop/index.html'), '<h1>Shop</h1>')
  await run('gateways', 'add', 'c3', '--http-port', String(await freePort()), '--https-port', String(port))
  await run('deploy', 'shop', '--host', 'shop.example', '--count', '1', '--label', 'node=c3', '--healthy-for', '1s')
  const isServed = () =>
    eventually(
      () => siteStatus(port),
      (status) => status === 200,
    )
  await isServed()

  // After a power cut, only c3 comes back.
  await Promise.all(['c1', 'c2', 'c3'].map((nodeId) => cluster.kill(nodeId)))
  await cluster.restart('c3')
  await cluster.until('c3', (view) => states(view) === 'c1:unreachable c2:unreachable c3:standby')
  assert.match(await run('coordinators'), /p2p coordinators recover/)
  await eventually(
    async () => alerts,
    ({ length }) => length > 0,
  )
  const recover = ['coordinators', 'recover', '--config', config, '--yes']
  assert.match((await p2p(recover, { cwd })).stderr, /P2P_STORAGE_LOCKED/)
  await cluster.node('c3').stop()
  await run(...recover)
  await cluster.restart('c3')
  await run('login', '--credential-file', join(cwd, 'data/c3/operator.json'))
  assert.deepEqual(await cluster.secrets(), ['in/etcd'])
  await isServed()
  assert.doesNotMatch(await run('recovery'), /backup/i)
  await eventually(
    async () => alerts,
    ({ length }) => length > 1,
  )
  assert.match(alerts.join('\n'), /^fired: .*p2p coordinators recover.*\nresolved: .*$/)
  await eventually(
    async () => ofStoredTarget.join(),
    (got) => got === alerts.join(),
  )

  await Promise.all(['c1', 'c2'].map((nodeId) => cluster.restart(nodeId)))
  await untilWorkersOfC3(run)
})

test('former coordinators that have elected a leader become workers once they reach the survivor', {
  skip,
}, async (t) => {
  const cluster = await startForEtcd(t, { c2: {}, c3: {} })
  const { run, cwd } = cluster
  await run('coordinators', 'add', 'c2', 'c3')
  await Promise.all(['c1', 'c2', 'c3'].map((nodeId) => cluster.kill(nodeId)))
  await run('coordinators', 'recover', '--config', cluster.files.c3 as string, '--yes')

  await Promise.all(['c1', 'c2'].map((nodeId) => cluster.restart(nodeId)))
  await cluster.until('c1', ({ leader }) => leader === 'c1' || leader === 'c2')
  await cluster.restart('c3')
  await run('login', '--credential-file', join(cwd, 'data/c3/operator.json'))
  await untilWorkersOfC3(run)
})

async function untilWorkersOfC3(run: (...args: string[]) => Promise<string>): Promise<void> {
  const roles = async (): Promise<string> =>
    (JSON.parse(await run('nodes', '-o', 'json')) as { node_id: string; role: string; status: string }[])
      .map(({ node_id: nodeId, role, status }) => `${nodeId}:${role}:${status}`)
      .join(' ')
  await eventually(roles, (text) => text === 'c1:worker:alive c2:worker:alive c3:coordinator:alive')
}

/* Clients on three machines hold connections to a database with copies, those beside the primary through a redirect. Then the primary changes. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeMachines, type TestMachine } from '../support/namespaces.ts'
import { getJson, signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2pRunner, startNode } from '../support/node-process.ts'
import { connectOn, untilConnected, untilNoRedirect } from '../support/sql-clients.ts'

const NODES = ['a', 'b', 'c']
const missing = ['network namespaces', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)

test('no connection stays on a former primary', { skip: missing && `needs ${missing}` }, async (t) => {
  const machines = Object.fromEntries(makeMachines(t, NODES.length).map((machine, at) => [NODES[at], machine]))
  const hostOf = (nodeId: string) => machines[nodeId] as TestMachine
  const home = makeHome(t)
  const cluster = await startCluster(t, home, {
    coordinatorId: 'a',
    workers: {},
    config: { rate_limit_enabled: false },
    machines,
  })
  const joining = { port: 8001, coordinator_addresses: [`${hostOf('a').address}:${cluster.port}`] }
  // Only a node without an IPC channel has a shim.
  const workers = ['b', 'c'].map((id) =>
    startNode(t, home.config(id, joining), { prefix: hostOf(id).prefix, isAlone: true }),
  )
  await eventually(async () => workers.every((node) => /^Ready/m.test(node.output())), Boolean)
  const run = p2pRunner({ cwd: home.directory, prefix: hostOf('a').prefix })
  await run('login', '--credential-file', cluster.operatorFile)
  const apiUrl = `https://${hostOf('a').controlAddress}:${cluster.port}`
  const api = { url: apiUrl, ...(await signIn(apiUrl, cluster.operatorFile)) }

  const web = { path: '.', command: 'sleep 3600', count: 3, 'per-node': 1, env: { URL: '{url:db}' } }
  const services = { db: { database: 'postgres:15', container: false, copies: 3 }, web }
  mkdirSync(join(home.directory, 'shop'))
  writeFileSync(join(home.directory, 'shop/p2p.yaml'), JSON.stringify({ name: 'shop', services }))
  writeFileSync(join(home.directory, 'shop/file.txt'), '')
  await run('deploy', 'shop', '--healthy-for', '1s')
  // The output of a command is masked.
  const url = atob((await run('exec', 'shop-web', '--', 'sh', '-c', 'printf %s "$URL" | base64 -w0')).trim())

  /** Waits until a node other than `former` is the primary. */
  const primary = async (former?: string, failuresTolerated = 1): Promise<string> => {
    const status = await eventually(
      async () => (await getJson<ApiDeploymentStatus>(api, '/api/deployments/shop-db')).replication,
      (found) => found?.failures_tolerated === failuresTolerated && found.copies[0]?.node_id !== former,
    )
    return status?.copies[0]?.node_id as string
  }
  const connectAll = (to: string) =>
    Promise.all(NODES.map((nodeId) => untilConnected(t, hostOf(nodeId), url, nodeId === to)))
  const assertMoved = async (clients: Awaited<ReturnType<typeof connectAll>>, former: string): Promise<void> => {
    const next = await primary(former)
    for (const client of clients) assert.equal(await client.ask('SELECT 1'), undefined)

    await untilNoRedirect(hostOf(former), url)
    for (const client of await connectAll(next)) assert.equal(await client.ask('SELECT pg_is_in_recovery()'), 'f')
  }
  const askOn = (nodeId: string, query: string) => connectOn(t, hostOf(nodeId), url).ask(query)
  assert.equal(await askOn('a', 'CREATE TABLE numbers (number int); SELECT 1'), '1')

  await t.test('in a switchover', async () => {
    const former = await primary()
    const clients = await connectAll(former)
    await run('db', 'switchover', 'shop-db', '--to', former === 'b' ? 'c' : 'b')
    await assertMoved(clients, former)
  })

  await t.test('a connection to another machine bypasses the shim, with and without TLS', async () => {
    const host = hostOf((await primary()) === 'b' ? 'c' : 'b')
    for (const mode of ['disable', 'require']) {
      const client = await untilConnected(t, host, `${url}?sslmode=${mode}`, false)
      assert.match(await client.acceptedBy(), /127\.252\.\d+\.\d+:1 /)
    }
  })

  await t.test('when it is cut off and replaced, and it confirms no write meanwhile', async () => {
    const former = await primary()
    const clients = await connectAll(former)
    const fenced = await untilConnected(t, hostOf(former), url)
    hostOf(former).setLink('eth0', 'down')
    await primary(former, 0)
    await eventually(() => askOn('a', 'INSERT INTO numbers VALUES (1) RETURNING number'), Boolean)

    const unconfirmed = fenced.ask('INSERT INTO numbers VALUES (-1) RETURNING number')
    hostOf(former).setLink('eth0', 'up')
    assert.equal(await unconfirmed, undefined)
    await assertMoved(clients, former)
    assert.equal(await askOn(former, 'SELECT min(number) FROM numbers'), '1')
  })
})

import assert from 'node:assert/strict'
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { healthyByNode, seenAlive, send, statusOf, succeeded, upload } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, type NodeProcess, p2p, startNode } from '../support/node-process.ts'

/** Counts its starts in its data directory. */
const LEDGER = `
  const { readdirSync, writeFileSync } = require('node:fs')
  const folder = process.env.FOLDER
  writeFileSync(folder + '/start-' + (readdirSync(folder).length + 1), '')
  setInterval(() => {}, 1000)
`

test('a service with data waits on a reinstalled machine until the data is restored or abandoned', {}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const common = { bind_address: '127.0.0.1', rate_limit_enabled: false }
  const first = startNode(t, home.config('c1', { port, coordinator_mode: true, ...common }))
  const { url, operatorFile } = await first.ready()
  const api = { ...(await signIn(url, operatorFile as string)), url }
  assert.equal((await p2p(['login', '--credential-file', operatorFile as string], { cwd })).code, 0)
  const worker = home.config('w1', { port: await freePort(), coordinator_addresses: [`127.0.0.1:${port}`], ...common })
  const start = async (token?: string): Promise<NodeProcess> => {
    const node = startNode(t, worker, token === undefined ? {} : { env: { P2P_JOIN_TOKEN: token } })
    await node.ready()
    return node
  }
  const state = join(cwd, 'data/w1')
  const data = join(state, 'services/ledger/data')
  const runsOn = (nodeId: string): Promise<unknown> =>
    eventually(
      async () => healthyByNode(await statusOf(api, 'ledger')),
      (byNode) => byNode[nodeId] === 1,
    )
  let node = await start()
  await seenAlive(api, 'w1')
  const reinstall = async (): Promise<void> => {
    await node.stop()
    rmSync(state, { recursive: true })
    const removed = await p2p(['nodes', 'remove', 'w1', '--yes'], { cwd })
    assert.equal(removed.code, 0, removed.stderr)
    const token = await p2p(['token', 'create', '--output', 'json'], { cwd })
    node = await start((JSON.parse(token.stdout) as { token: string }).token)
    await eventually(
      () => statusOf(api, 'ledger'),
      ({ problems }) => problems.some((problem) => problem.includes('its data is missing on w1')),
    )
  }

  const artifact = await upload(api, join(cwd, 'ledger'), {
    'manifest.json': {
      name: 'ledger',
      version: '1.0.0',
      kind: 'exec',
      exec: { command: process.execPath, args: ['-e', LEDGER], env: { FOLDER: '{data}' } },
    },
  })
  const placement = { labels: { role: 'worker' } }
  await send(api, 'PUT', '/api/deployments/ledger', { artifact, count: 1, placement, healthy_ms: 200 })
  await succeeded(api, 'ledger')
  await node.stop()
  node = await start()
  await runsOn('w1')
  cpSync(data, join(cwd, 'backup'), { recursive: true })

  await reinstall()
  const why = await p2p(['why', 'ledger'], { cwd })
  assert.match(why.stdout, /ledger cannot start: its data is missing on w1/)
  const { alerts } = await eventually(
    () => send<{ alerts: { title: string; remedy?: string }[] }>(api, 'GET', '/api/alerts'),
    (told) => told.alerts.some(({ title }) => title.startsWith('ledger cannot start')),
  )
  const told = alerts.find(({ title }) => title.startsWith('ledger cannot start'))
  assert.match(told?.remedy ?? '', /p2p start ledger, or start without the data: p2p move ledger w1 --without-data/)
  const early = await p2p(['start', 'ledger', '--node', 'w1'], { cwd })
  assert.match(early.stderr, /copy the data to services\/ledger\/data/)

  mkdirSync(data, { recursive: true })
  cpSync(join(cwd, 'backup'), data, { recursive: true })
  assert.equal((await p2p(['start', 'ledger'], { cwd })).code, 0)
  await runsOn('w1')

  await reinstall()
  const begun = await p2p(['move', 'ledger', 'w1', '--without-data', '--yes'], { cwd })
  assert.equal(begun.code, 0, begun.stderr)
  await runsOn('w1')

  await t.test('a lost machine returns with the real data', async () => {
    const run = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await p2p(args, { cwd })
      assert.equal(code, 0, stderr)
      return stdout
    }
    const onlyCopy = async (): Promise<{ id: string; node_id: string }> => {
      const { copies } = await eventually(
        async () => JSON.parse(await run('data', '-o', 'json')) as { copies: { id: string; node_id: string }[] },
        (listed) => listed.copies.length === 1,
      )
      return copies[0] ?? assert.fail()
    }
    await send(api, 'PUT', '/api/deployments/ledger', { placement: { labels: {} } })
    await succeeded(api, 'ledger')
    await node.stop()
    writeFileSync(join(data, 'orders'), 'paid')
    await run('move', 'ledger', 'c1', '--without-data', '--yes')
    node = await start()
    await eventually(
      () => run('alerts', 'list'),
      (text) => text.includes('ledger has a second set of data on w1'),
    )
    assert.match((await p2p(['move', 'ledger', 'w1'], { cwd })).stderr, /w1 already has 4 B of data.*--yes/)
    await run('data', 'restore', 'ledger', (await onlyCopy()).id, '--yes')
    await runsOn('w1')
    const abandoned = await onlyCopy()
    assert.deepEqual([abandoned.node_id, readFileSync(join(data, 'orders'), 'utf8')], ['c1', 'paid'])
    await run('data', 'delete', 'ledger', abandoned.id, '--yes')
    assert.match(await run('data', 'ledger'), /No unused data/)
    await eventually(
      () => statusOf(api, 'ledger'),
      (status) => !('unused_data_on' in status),
    )
  })
})

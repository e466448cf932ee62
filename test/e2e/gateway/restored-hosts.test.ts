import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, rmSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

interface Recovery {
  pending_since: string | null
  hosts?: { host: string; in_backup: string | null; on_nodes: string | null; changed_settings: string[] }[]
  gateways?: { node_id: string; change: string }[]
}

/** Returns the status of a request to a gateway, or 0 if its port is closed. */
async function statusOf(port: number, host: string): Promise<number> {
  try {
    const sent = request({ port, agent: false, headers: { host } }).end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    return response.resume().statusCode as number
  } catch {
    return 0
  }
}

test('gateways keep their hosts until a restored backup is confirmed', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const run = p2pRunner({ cwd, includesStderr: true })
  const port = await freePort()
  const common = { bind_address: '127.0.0.1', plot_file: 'plot' }
  const config = home.config('coordinator-1', { ...common, port, coordinator_mode: true })
  let coordinator = startNode(t, config)
  await coordinator.ready()
  const joining = { ...common, port: await freePort(), coordinator_addresses: [`127.0.0.1:${port}`] }
  await startNode(t, home.config('edge', joining)).ready()
  await run('login')
  const edge = await freePort()
  const own = await freePort()
  const addGateway = async (node: string, httpPort: number): Promise<string> =>
    run('gateways', 'add', node, '--http-port', String(httpPort), '--https-port', String(await freePort()))
  const statuses = (gateway: number): Promise<number[]> =>
    Promise.all(['staff.example', 'shop.example', 'old.example'].map((host) => statusOf(gateway, host)))
  const untilStatuses = (gateway: number, expected: number[]): Promise<number[]> =>
    eventually(
      () => statuses(gateway),
      (seen) => seen.join() === expected.join(),
    )
  const untilDifferences = (): Promise<Recovery> =>
    eventually(
      async () => JSON.parse((await p2p(['recovery', '-o', 'json'], { cwd })).stdout) as Recovery,
      ({ hosts }) => hosts?.length === 3,
    )
  const state = join(cwd, 'data/coordinator-1')
  const replaceState = async (restore: () => unknown): Promise<void> => {
    await coordinator.stop()
    rmSync(state, { recursive: true })
    await restore()
    coordinator = startNode(t, config)
    await coordinator.ready()
    await run('login')
  }
  const AS_IN_BACKUP = [308, 404, 308]
  const AS_CHANGED = [401, 308, 404]
  const changeHosts = async (): Promise<void> => {
    const input = 'a password for the staff'
    assert.equal((await p2p(['hosts', 'set', 'staff.example', '--password'], { cwd, input })).code, 0)
    await run('hosts', 'set', 'shop.example', '--redirect', 'https://elsewhere.example')
    await run('hosts', 'remove', 'old.example')
    await untilStatuses(edge, AS_CHANGED)
  }

  await addGateway('coordinator-1', own)
  for (const host of ['staff.example', 'old.example'])
    await run('hosts', 'set', host, '--redirect', 'https://elsewhere.example')
  await untilStatuses(own, AS_IN_BACKUP)
  const backup = join(cwd, 'night.vault')
  await run('storage', 'backup', backup, '--config', config)
  await addGateway('edge', edge)
  await changeHosts()

  await t.test('the differences are listed, and confirming adopts them', async () => {
    await replaceState(() => run('storage', 'restore', backup, '--config', config))
    const { hosts, gateways } = await untilDifferences()
    assert.deepEqual(
      hosts?.map(({ host, in_backup: before, on_nodes: now, changed_settings: changed }) => [
        host,
        !!before,
        !!now,
        changed,
      ]),
      [
        ['old.example', true, false, []],
        ['shop.example', false, true, []],
        ['staff.example', true, true, ['password']],
      ],
    )
    assert.deepEqual(gateways, [{ node_id: 'edge', change: 'added' }])
    assert.match(await run('status'), /Restored .* from night\.vault/)
    assert.deepEqual(await statuses(edge), AS_CHANGED)
    assert.deepEqual(await statuses(own), [0, 0, 0], 'its own plan is as old as the backup')
    await run('recovery', 'confirm', '--yes')
    await untilStatuses(own, AS_CHANGED)
    assert.deepEqual(await statuses(edge), AS_CHANGED)
  })

  await t.test('detects a state directory restored by copying, and lets the user choose the backup', async () => {
    await coordinator.stop()
    const snapshot = join(cwd, 'snapshot')
    cpSync(state, snapshot, { recursive: true })
    await replaceState(() => cpSync(snapshot, state, { recursive: true }))
    await run('hosts', 'set', 'old.example', '--redirect', 'https://elsewhere.example')
    await run('hosts', 'set', 'staff.example', '--no-password')
    await run('hosts', 'remove', 'shop.example')
    await untilStatuses(edge, AS_IN_BACKUP)
    await replaceState(() => cpSync(snapshot, state, { recursive: true }))
    await untilDifferences()
    assert.deepEqual(await statuses(edge), AS_IN_BACKUP)
    assert.match((await p2p(['hosts', 'remove', 'staff.example'], { cwd })).stderr, /p2p recovery/)
    assert.match(
      await run('recovery', 'confirm', '--hosts', 'backup', '--yes'),
      /revert to the backup[^]*staff\.example/,
    )
    await untilStatuses(edge, AS_CHANGED)
  })
})

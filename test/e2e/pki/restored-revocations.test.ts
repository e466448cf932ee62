import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { certifyWorker, openPeersOf } from '../support/certified-worker.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

interface Recovery {
  revoked_nodes: { node_id: string; is_member: boolean }[]
}

test('a restored coordinator rejects a node revoked after the backup without waiting for confirmation, and accepts a re-approved node', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const run = p2pRunner({ cwd })
  const pending = async () => JSON.parse(await run('nodes', 'pending', '--output', 'json')) as { fingerprint: string }[]
  const settings = { port, bind_address: '127.0.0.1', coordinator_mode: true, plot_file: 'plot' }
  const file = home.config('coordinator-1', settings)
  const first = startNode(t, file)
  await first.ready()
  const startWorker = async (name: string) => {
    const coordinator = { coordinator_addresses: [`127.0.0.1:${port}`] }
    const node = startNode(t, home.config(name, { port: await freePort(), bind_address: '127.0.0.1', ...coordinator }))
    await node.ready()
    return node
  }
  await startWorker('honest')
  await startWorker('forgiven')
  await run('login')
  const { token } = JSON.parse(await run('token', 'create', '--output', 'json')) as { token: string }
  // A thief can run any code with the stolen machine's certificate.
  const thief = await certifyWorker(t, { port, nodeId: 'stolen', token })
  const stolen = thief.current()
  const backup = join(cwd, 'backup.vault')
  await run('storage', 'backup', backup, '--config', file)

  // Changes that have not reached a worker are lost with the coordinator, so ban this node well before stopping it.
  await run('nodes', 'ban', 'nosy', '--yes')
  await run('nodes', 'revoke', 'stolen', '--yes')
  await run('nodes', 'revoke', 'forgiven', '--yes')
  const [waiting] = await eventually(pending, (nodes) => nodes.length > 0)
  await run('nodes', 'approve', 'forgiven', '--fingerprint', waiting?.fingerprint ?? '')
  await eventually(
    () => p2p(['call', 'system/ping', '--node', 'forgiven'], { cwd }),
    ({ code }) => code === 0,
  )
  await run('nodes', 'revoke', 'coordinator-1', '--yes')
  await run('login')
  await run('call', 'system/ping', '--node', 'honest')
  first.kill('SIGKILL')
  await first.exited
  rmSync(join(cwd, 'data/coordinator-1'), { recursive: true })
  await run('storage', 'restore', backup, '--config', file)
  await startNode(t, file).ready()
  await run('login')

  const { revoked_nodes: revoked } = await eventually(
    async () => JSON.parse(await run('recovery', '--output', 'json')) as Recovery,
    ({ revoked_nodes: seen }) => seen.length === 2 && seen.some(({ is_member: isMember }) => isMember),
  )
  assert.deepEqual(
    new Map(revoked.map((one) => [one.node_id, one.is_member])),
    new Map([
      ['forgiven', true],
      ['stolen', false],
    ]),
  )
  assert.match(await run('recovery'), /stolen .*remains revoked/)
  await eventually(
    () => run('nodes', 'banned', '--output', 'json'),
    (bans) => bans.includes('nosy'),
  )
  await assert.rejects(
    certifyWorker(t, { port, nodeId: 'late', token }),
    /created before the coordinator was restored from a backup/,
  )
  const identity = { current: () => stolen, onChange: () => () => {}, identity: () => thief.identity() }
  const { peers } = await openPeersOf(t, identity)
  await assert.rejects(peers.open({ addresses: [`127.0.0.1:${port}`] }), /revoked/)
  await run('recovery', 'confirm', '--yes')
  await run('call', 'system/renew_certificate', '--node', 'forgiven')
  await eventually(
    async () =>
      (
        JSON.parse(await run('ca', 'show', '--output', 'json')) as {
          issued: { node_id: string; revoked_at_ms?: number }[]
        }
      ).issued,
    (issued) => issued.some(({ node_id: nodeId, revoked_at_ms: atMs }) => nodeId === 'forgiven' && atMs === undefined),
  )
  assert.deepEqual(await pending(), [])
})

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { send, succeeded, upload } from '../support/deployments.ts'
import { isLeftOut } from '../support/left-out.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

const DISK_BYTES = 48 * 1_024 * 1_024

const SHOP = `
  import { defineService, method } from 'p2p-core/service'
  export default defineService({ name: 'shop', description: '', methods: {
    greet: method({ description: '', public: true, requiredRole: 'viewer', handler: () => 'Hello' }) } })`

test('a node with a full disk restarts, runs its services and reports the fix', {
  skip: isLeftOut('network namespaces'),
}, async (t) => {
  const disk = mkdtempSync(join(tmpdir(), 'p2p-full-disk-'))
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'tmpfs', disk])
  t.after(() => {
    execFileSync('umount', ['--lazy', disk])
    rmdirSync(disk)
  })
  const home = makeHome(t)
  const cwd = home.directory
  const address = { port: await freePort(), bind_address: '127.0.0.1' }
  const config = home.config('c1', { ...address, coordinator_mode: true, state_directory: disk })
  const start = async () => {
    const node = startNode(t, config)
    return { node, ...(await node.ready()) }
  }

  const first = await start()
  const api = { ...(await signIn(first.url, first.operatorFile as string)), url: first.url }
  const artifact = await upload(api, join(cwd, 'shop'), {
    'manifest.json': { name: 'shop', version: '1.0.0', kind: 'process' },
    'main.ts': SHOP,
  })
  await send(api, 'PUT', '/api/deployments/shop', { artifact, count: 1, healthy_ms: 200 })
  await succeeded(api, 'shop')
  await first.node.stop()

  const filler = join(disk, 'filler')
  assert.throws(() => writeFileSync(filler, Buffer.alloc(DISK_BYTES)), { code: 'ENOSPC' })
  const { operatorFile } = await start()
  assert.equal((await p2p(['login', '--credential-file', operatorFile as string], { cwd })).code, 0)
  const run = p2pRunner({ cwd })
  const greeting = await eventually(
    () => p2p(['call', 'shop/greet'], { cwd }),
    ({ code }) => code === 0,
  )
  assert.match(greeting.stdout, /Hello/)
  await eventually(
    () => run('status'),
    (status) => /The disk of c1 is 100 % full: p2p why c1/.test(status),
  )
  assert.match(await run('why', 'c1'), /What to do\s+Free up space/)
  assert.match(
    await run('logs', '--grep', 'deployment'),
    /A deployment was changed/,
    'lines are found without an index',
  )

  rmSync(filler)
  await eventually(
    () => run('logs'),
    (lines) => lines.includes('Log store recovered'),
  )
})

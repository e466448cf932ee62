import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { interrupt } from '../support/interrupt-setup.ts'
import { eventually } from '../support/node-process.ts'
import { lacksServers, setupOf, shopOwner } from '../support/server-shop.ts'
import { bootServers, type Server } from '../support/ssh-servers.ts'

const NOTES = {
  'p2p.yaml': `name: notes
services:
  app:
    path: .
    command: 'mktemp -p "$FILES"; exec sleep 3600'
    volumes: [files]
    env: { FILES: "{volume:files}" }
    label: { rack: left }
    backup: false
    healthy-for: 0s
`,
  readme: 'Adds a file at every start',
}

test('one command replaces a lost machine at another address, with its data', { skip: lacksServers }, async (t) => {
  const { servers, laptop } = await bootServers(t, ['a', 'b', 'c', 'spare'], { hasPackages: true })
  const { run, attempt, json, refusal, nodes, openShop, contents, assertThreeCoordinators } = shopOwner(laptop)
  await run(...setupOf(servers.slice(0, 3)))
  const filled = await openShop()
  const [name = ''] =
    (await json<{ deployment: ApiDeploymentStatus }>('services', 'shop-db')).deployment.data?.node_ids ?? []
  const lost = servers.find((one) => one.name === name) as Server
  const node = async () => (await nodes()).find(({ node_id: id }) => id === name)
  // The reload would interrupt the first test restores.
  await eventually(
    () => json<ServiceBackupStatus[]>('backups'),
    (rows) =>
      rows.some((row) => row.name === 'shop-db' && row.verification) &&
      rows.every(({ operations }) => operations.every(({ state }) => state !== 'running')),
  )
  appendFileSync(join(lost.root, 'etc/p2p-core/node.yaml'), 'labels: { rack: left }\n')
  await lost.must(['/opt/p2p-core/bin/p2p', 'service', 'reload'])
  await eventually(node, (one) => one?.metadata.labels['rack'] === 'left')
  await writeFolder(join(laptop.cwd, 'notes'), NOTES)
  await run('deploy', 'notes')
  // The empty machine comes first.
  const others = servers.filter((one) => one !== lost).reverse()
  const replace = setupOf(others, '--replace', name)
  assert.match(await refusal(replace), /is still running, and only a lost machine/)

  lost.host.filter(...others.map(({ host }) => `ip saddr ${host.address} drop`))
  await eventually(
    () => attempt([...replace, '--dry-run']),
    ({ stderr }) => /is still running at .* but is cut off/.test(stderr),
  )
  await lost.powerOff()
  assert.match(await refusal(replace), /only copy of notes_volumes.*--without-data\n/)
  assert.equal((await node())?.status, 'dead')

  replace.push('--without-data')
  assert.match(await run(...replace, '--dry-run'), /labels rack=left[^]*shop-db is restored from node:/)
  // The cluster has forgotten the old node by the first of these.
  for (const at of [/Installing the service/, /shop-db goes back to/])
    await interrupt(laptop, replace, { how: 'kill', at, nth: 1 })
  await run(...replace)
  await assertThreeCoordinators()
  const { address, metadata } = (await node()) ?? {}
  assert.deepEqual([address, metadata?.labels], [others[0]?.host.address, { rack: 'left' }])
  await eventually(contents, (text) => text === filled)
  await eventually(
    () => attempt(['backups', 'run', 'shop']),
    ({ code }) => code === 0,
  )
  await eventually(
    () => run('status'),
    (text) => /Status\W+healthy/.test(text) && /Applications\W+2 healthy/.test(text),
  )
  assert.match(await run(...setupOf(others)), /Nothing to change/)
})

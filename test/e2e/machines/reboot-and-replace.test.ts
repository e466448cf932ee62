/* Reboots the machines of a cluster that setup has made, and then replaces one. They share the cluster, because making it takes minutes. */
import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { interrupt } from '../support/interrupt-setup.ts'
import { eventually } from '../support/node-process.ts'
import { lacksServers, readinessOf, setupOf, shopOwner } from '../support/server-shop.ts'
import { bootServers, reinstall, type Server, writeOn } from '../support/ssh-servers.ts'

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

/** Sends requests to a gateway while it reports ready, as a load balancer would. @returns their distinct results */
async function visit(server: Server, signal: AbortSignal): Promise<string[]> {
  const options = { host: server.host.controlAddress, headers: { host: 'shop.example' }, rejectUnauthorized: false }
  const results = new Set<string>()
  for (; !signal.aborted; await delay(200)) {
    if ((await readinessOf(server)) !== 200) continue
    await new Promise((done) => {
      const request = get({ ...options, agent: false }, (reply) => done(results.add(String(reply.resume().statusCode))))
      request.on('error', ({ message }) => done(results.add(message)))
    })
  }
  return [...results]
}

test('the machines that setup has made', { skip: lacksServers }, async (t) => {
  const { servers: all, laptop } = await bootServers(t, ['a', 'b', 'c', 'spare'], { hasPackages: true })
  const [a, b, c, spare] = all as [Server, Server, Server, Server]
  const servers = [a, b, c]
  const { run, attempt, refusal, openShop, contents, assertThreeCoordinators, json, nodes } = shopOwner(laptop)
  const bootIds = () => Promise.all(servers.map((one) => one.must(['cat', '/proc/sys/kernel/random/boot_id'])))
  await run(...setupOf(servers))
  await b.must(['touch', '/run/reboot-required'])
  const filled = await openShop()
  const before = await bootIds()

  await t.test(
    'the status shows which needs a reboot, and the command refuses the machine of another node',
    async () => {
      await eventually(
        () => run('status'),
        (text) => text.includes('b needs a reboot: p2p nodes reboot b'),
      )
      assert.match(
        await refusal(['nodes', 'reboot', 'b', '--yes', '--ssh', `b=root@${a.host.address}`]),
        /is not the machine of b/,
      )
      assert.match(await run('nodes', 'reboot', '--all', '--dry-run'), /pauses .*shop-db/)
      assert.deepEqual(await bootIds(), before)
    },
  )

  await t.test('a reboot fails no request at a gateway that reports ready', async () => {
    const done = new AbortController()
    const visits = Promise.all(servers.map((server) => visit(server, done.signal)))
    const said = await run('nodes', 'reboot', '--all', '--yes').finally(() => done.abort())
    assert.doesNotMatch(said, /Failed/)
    assert.deepEqual(await visits, [['200'], ['200'], ['200']])
    assert.equal(new Set([...before, ...(await bootIds())]).size, 6)
    await assertThreeCoordinators()
    assert.equal(await contents(), filled)
    assert.doesNotMatch(await run('status'), /a reboot/)
  })

  await t.test('a reboot stops at a machine that does not return', async () => {
    const { leader } = await json<{ leader: string }>('coordinators')
    const first = leader === 'a' ? b : a
    writeOn(first, 'etc/systemd/system/p2p.service.d/broken.conf', '[Unit]\nConditionPathExists=/run/mended\n')
    const earlier = await bootIds()
    const { code, stderr } = await attempt(['nodes', 'reboot', '--all', '--yes', '--timeout', '20s'])
    assert.notEqual(code, 0)
    assert.match(
      stderr,
      new RegExp(`p2p undrain ${first.name}\nNot rebooted: ., .\\.[^]*${first.name} has not returned`),
    )
    await eventually(
      () => first.run(['cat', '/proc/sys/kernel/random/boot_id']),
      ({ stdout }) => stdout !== '' && !earlier.includes(stdout),
    )
    assert.match(await refusal(['nodes', 'reboot', 'c', '--yes']), /Not all coordinators are healthy/)
    assert.equal(new Set([...earlier, ...(await bootIds())]).size, 4)

    await first.must(['sh', '-ec', 'touch /run/mended; systemctl start p2p'])
    await run('undrain', first.name)
    await eventually(
      () => assertThreeCoordinators().catch(String),
      (problem) => problem === undefined,
    )
  })

  await t.test('one command replaces a lost machine at another address, with its data', async () => {
    // A test machine shuts down after 20 minutes.
    await reinstall(spare)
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
    const others = all.filter((one) => one !== lost).reverse()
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
})

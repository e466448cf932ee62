import assert from 'node:assert/strict'
import { get } from 'node:https'
import { test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { eventually } from '../support/node-process.ts'
import { lacksServers, readinessOf, setupOf, shopOwner } from '../support/server-shop.ts'
import { bootServers, type Server, writeOn } from '../support/ssh-servers.ts'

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

test('reboots the machines that setup has made', { skip: lacksServers }, async (t) => {
  const { servers, laptop } = await bootServers(t, ['a', 'b', 'c'], { hasPackages: true })
  const [a, b] = servers as [Server, Server]
  const { run, attempt, refusal, openShop, contents, assertThreeCoordinators, json } = shopOwner(laptop)
  const bootIds = () => Promise.all(servers.map((one) => one.must(['cat', '/proc/sys/kernel/random/boot_id'])))
  await run(...setupOf(servers))
  await b.must(['touch', '/run/reboot-required'])
  const filled = await openShop()
  const before = await bootIds()

  await t.test('shows which machine needs it, and refuses the machine of another node', async () => {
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
  })

  await t.test('fails no request at a gateway that reports ready', async () => {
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

  await t.test('stops at a machine that does not return', async () => {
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
  })
})

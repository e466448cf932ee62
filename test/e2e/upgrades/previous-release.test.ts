/* Upgrades a cluster of the previous release, built from its own commit, one node at a time, and uses the mixed cluster at each step. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { installedProgram, packProgram } from '../../../scripts/install-program.ts'
import { PREVIOUS_RELEASE, previousRelease } from '../../../scripts/previous-release.ts'
import about from '../../../package.json' with { type: 'json' }
import { startCluster } from '../support/cluster.ts'
import { seenAlive, send } from '../support/deployments.ts'
import { databaseDeploy, guestbookDeploy, visit } from '../support/guestbook.ts'
import { callMethod, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../support/node-process.ts'

const NODES = ['c1', 'w1', 'w2']
const PASSWORD = 'correct horse battery staple'

test(`upgrades a cluster of release ${PREVIOUS_RELEASE.version} with services, data, a gateway and users`, {
  skip: typeof process.execve !== 'function' && 'this Node cannot replace a running program',
}, async (t) => {
  const previous = PREVIOUS_RELEASE.version
  const current = about.version
  assert.notEqual(current, previous, 'package.json needs a higher version than the previous release')
  const command = previousRelease()
  const home = makeHome(t)
  const cwd = home.directory
  const tarball = packProgram(installedProgram(), cwd)
  const { url, operatorFile } = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers: { w1: {}, w2: {} },
    config: { rate_limit_enabled: false },
    start: { command, isReplaceable: true },
  })
  const api = { url, ...(await signIn(url, operatorFile)) }
  await seenAlive(api, ...NODES)
  // Both commands use the login that the previous one stores.
  const oldCli = p2pRunner({ cwd, command, includesStderr: true })
  const newCli = p2pRunner({ cwd, includesStderr: true })
  const asAda = { cwd, env: { XDG_CONFIG_HOME: join(cwd, 'ada'), P2P_USER_PASSWORD: PASSWORD } }
  const gateway = { port: await freePort(), ca: api.caCertificate }
  const entries: string[] = []
  const until = (ask: () => Promise<unknown>, expected: string) =>
    eventually(
      () => ask().catch(String),
      (result) => String(result).includes(expected),
    )

  /** Checks that the site serves this version with every entry so far, and adds one. */
  async function serves(version: string): Promise<void> {
    await until(() => visit(gateway), `200 ${version}: ${entries.join()}`)
    entries.push(`entry${entries.length}`)
    assert.match(await visit(gateway, entries.at(-1)), new RegExp(`^200 .*: ${entries.join()}$`))
  }

  async function upgrade(cli: typeof newCli, nodeId: string, versions: string[]): Promise<void> {
    await cli('upgrade', tarball, '--node', nodeId)
    const versionOf = async (node: string) =>
      ((await callMethod(api, { method: 'program/get_program', node, timeoutMs: 20_000 })) as { version: string })
        .version
    await until(() => Promise.all(NODES.map(versionOf)), versions.join())
  }

  /** Runs the everyday commands of both releases. */
  async function inspect(version: string): Promise<void> {
    for (const cli of [oldCli, newCli]) {
      // These exit with an error while they see a problem.
      for (const args of [['status'], ['why', 'guestbook']])
        await until(() => cli(...args).then(() => 'no problem left'), 'no problem left')
      await until(() => cli('history', 'guestbook'), version)
      await until(() => cli('logs', 'guestbook'), `guestbook ${version} is listening`)
      assert.match(await cli('exec', 'db', '--', 'node', '-p', '6 * 7'), /^42$/m)
    }
  }

  await oldCli('login', '--credential-file', operatorFile)
  await p2pRunner({ cwd, command, input: 'open-sesame' })('secrets', 'set', 'password')
  await oldCli('gateways', 'add', 'w2', '--http-port', `${await freePort()}`, '--https-port', `${gateway.port}`)
  await oldCli(...databaseDeploy(cwd, 'w1'))
  await oldCli(...guestbookDeploy(cwd, '1.0.0'))
  const secret = /#invitation=([\w-]+)/.exec(await oldCli('users', 'add', 'ada', '--role', 'viewer'))?.[1]
  await send(api, 'POST', '/auth/invitation', { secret, password: PASSWORD })
  const { ca_fingerprint: fingerprint } = await send<{ ca_fingerprint: string }>(api, 'GET', '/api/ca')
  const adaLogin = ['login', url, '--name', 'ada', '--fingerprint', fingerprint]
  await p2pRunner({ ...asAda, command })(...adaLogin)
  await serves('1.0.0')

  await t.test('the previous coordinator and gateway work with an upgraded worker', async () => {
    await upgrade(oldCli, 'w1', [previous, current, previous])
    await serves('1.0.0')
    await newCli(...guestbookDeploy(cwd, '2.0.0'))
    await serves('2.0.0')
    await newCli('rollback', 'guestbook')
    await serves('1.0.0')
    await oldCli(...guestbookDeploy(cwd, '3.0.0'))
    await serves('3.0.0')
    await inspect('3.0.0')
  })

  await t.test('the upgraded coordinator works with a worker and gateway of the previous release', async () => {
    await upgrade(newCli, 'c1', [current, current, previous])
    await serves('3.0.0')
    await oldCli(...guestbookDeploy(cwd, '4.0.0'))
    await serves('4.0.0')
    // The target is a deployment that the previous release has stored.
    await oldCli('rollback', 'guestbook')
    await serves('3.0.0')
    await newCli('move', 'db', 'w2')
    await serves('3.0.0')
    await inspect('4.0.0')
    await newCli('move', 'db', 'w1', '--yes')
    await serves('3.0.0')
  })

  await t.test('the upgraded cluster keeps its data, secrets, sessions and passwords', async () => {
    await upgrade(newCli, 'w2', [current, current, current])
    await serves('3.0.0')
    await newCli(...guestbookDeploy(cwd, '5.0.0'))
    await serves('5.0.0')
    const ada = p2pRunner(asAda)
    assert.match(await ada('services'), /guestbook/)
    await assert.rejects(ada('stop', 'guestbook'), /P2P_RPC_ACCESS_DENIED/)
    await ada(...adaLogin)
  })
})

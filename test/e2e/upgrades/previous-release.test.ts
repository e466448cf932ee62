/* Upgrades a cluster of the previous release, built from its own commit, one node at a time, and uses the mixed cluster at each step. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { installedProgram, packProgram } from '../../../scripts/install-program.ts'
import {
  PREVIOUS_RELEASE,
  previousRelease,
  RELEASE_3_8,
  RELEASE_WITHOUT_SHIM,
} from '../../../scripts/previous-release.ts'
import about from '../../../package.json' with { type: 'json' }
import { startCluster } from '../support/cluster.ts'
import { seenAlive, send } from '../support/deployments.ts'
import { databaseDeploy, guestbookDeploy, visit } from '../support/guestbook.ts'
import { isLeftOut } from '../support/left-out.ts'
import { callMethod, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

const NODES = ['c1', 'w1', 'w2']
const PASSWORD = 'correct horse battery staple'
/** Notes its start and a graceful stop. */
const WRITER = `trap 'echo stop >> "$JOURNAL"; exit' TERM; echo start >> "$JOURNAL"; sleep 86400 & wait`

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

for (const { release, outcome, restart } of [
  { release: PREVIOUS_RELEASE, outcome: 'keeps its services running through an upgrade and a downgrade', restart: [] },
  {
    release: RELEASE_WITHOUT_SHIM,
    outcome: 'gains a shim in an upgrade, and stops its services before it goes back',
    restart: ['stop', 'start'],
  },
]) {
  test(`a node of release ${release.version} ${outcome}`, {
    skip: process.platform !== 'linux' && 'only Linux has a shim',
  }, async (t) => {
    const command = previousRelease(release)
    const home = makeHome(t)
    const cwd = home.directory
    const config = home.config('c1', { port: await freePort(), bind_address: '127.0.0.1', coordinator_mode: true })
    const node = startNode(t, config, { cwd, command, isAlone: true })
    const cli = p2pRunner({ cwd, includesStderr: true })
    await new Promise<void>((resolve) => node.whenWritten(/Ready: /, resolve))
    await cli('login', '--credential-file', join(cwd, 'data/c1/operator.json'))
    mkdirSync(join(cwd, 'writer'))
    const exec = { command: 'sh', args: ['-c', WRITER], env: { JOURNAL: '{data}/journal' } }
    writeFileSync(join(cwd, 'writer/manifest.json'), JSON.stringify({ version: '1.0.0', exec }))
    await cli('deploy', 'writer', '--healthy-for', '1s')
    const journalIs = async (...expected: string[]): Promise<void> => {
      const read = async (): Promise<string> => {
        const { stdout } = await p2p(['exec', 'writer', '--', 'sh', '-c', 'xargs < "$JOURNAL"'], { cwd })
        return stdout.trim()
      }
      await eventually(read, (journal) => journal === expected.join(' '))
    }

    await cli('upgrade', packProgram(installedProgram(), cwd))
    await journalIs('start', ...restart)
    await cli('service', 'reload', '--config', config)
    await journalIs('start', ...restart)
    await cli('upgrade', packProgram(dirname(dirname(command)), cwd), '--force')
    await journalIs('start', ...restart, ...restart)
    assert.match(await cli('nodes'), new RegExp(`c1 .*${release.version}`))
    assert.equal(await node.stop(), 0)
  })
}

test(`the databases of release ${RELEASE_3_8.version} keep running through an upgrade and the next deploy`, {
  skip: ['redis-server', 'nginx, mosquitto, gunicorn, postgres'].some(isLeftOut) && 'needs Redis and PostgreSQL',
}, async (t) => {
  const command = previousRelease(RELEASE_3_8)
  const home = makeHome(t)
  const cwd = home.directory
  const config = home.config('c1', { port: await freePort(), bind_address: '127.0.0.1', coordinator_mode: true })
  const node = startNode(t, config, { cwd, command, isAlone: true })
  const cli = p2pRunner({ cwd, includesStderr: true })
  await new Promise<void>((resolve) => node.whenWritten(/Ready: /, resolve))
  await cli('login', '--credential-file', join(cwd, 'data/c1/operator.json'))
  const services = {
    db: { database: 'postgres:15', container: false, memory: 128, settings: { max_connections: 50 } },
    cache: { database: 'redis:7', container: false },
  }
  writeFileSync(join(cwd, 'p2p.yaml'), JSON.stringify({ name: 'shop', services }))
  const deploy = ['deploy', '--healthy-for', '1s']
  await p2pRunner({ cwd, command })(...deploy)
  const starts = async () => [
    await cli('db', 'shell', 'shop-db', '--', '-Atc', 'SELECT pg_postmaster_start_time()'),
    /run_id:\w+/.exec(await cli('db', 'shell', 'shop-cache', '--', 'info', 'server'))?.[0] ?? assert.fail(),
  ]
  const before = await starts()
  assert.match((await p2p(['plan'], { cwd })).stderr, /the coordinator runs an earlier release/)
  await cli('upgrade', packProgram(installedProgram(), cwd))
  await eventually(
    () => p2p(['status'], { cwd }),
    ({ code }) => code === 0,
  )
  await cli(...deploy)
  await cli('db', 'rotate', 'shop-cache')
  await p2pRunner({ cwd, command, input: 'CREATE TABLE orders ();' })('db', 'import', 'shop-db')
  assert.deepEqual(await starts(), before)
  await cli('restart', 'shop')
  assert.match(await cli('db', 'export', 'shop-db'), /CREATE TABLE public\.orders/)
})

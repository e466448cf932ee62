/* Upgrades single nodes of earlier releases, each built from its own commit, and checks which of their services keep running. */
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
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

/** Notes its start and a graceful stop. */
const WRITER = `trap 'echo stop >> "$JOURNAL"; exit' TERM; echo start >> "$JOURNAL"; sleep 86400 & wait`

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

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { commandOutput } from '../../../src/deploy/agent/command-output.ts'
import { DataTransfers, transferCommand } from '../../../src/deploy/agent/data-transfers.ts'
import { DataUsers } from '../../../src/deploy/agent/data-users.ts'
import { RunningCommands } from '../../../src/deploy/agent/running-command.ts'
import type { CommandInput, DataDirection } from '../../../src/deploy/contract/service-command.ts'
import { createServiceData } from '../../../src/data/index.ts'
import { systemFiles, systemRandom } from '../../../src/platform/index.ts'
import { dataDirectoryOf, type HostCommand } from '../../../src/runtime/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { until } from '../../support/until.ts'
import { StubAudit } from '../../unit/api/support/stub-audit.ts'
import { StubDeployments } from '../../unit/api/support/stub-deployments.ts'
import { startStubNode } from '../../unit/api/support/stub-node.ts'
import { fakeUser } from '../../unit/cli/fake-context.ts'
import { testAuthority } from '../../unit/cli/stub-node.ts'
import { startServices } from '../support/service-node.ts'

/** Listens only if its data is readable. */
const PROGRAM = `
import { existsSync } from 'node:fs'
import { createServer } from 'node:net'
if (existsSync(process.argv[3] + '/corrupt')) { console.error('bad page'); process.exit(1) }
createServer((socket) => socket.destroy()).listen(Number(process.argv[2]), '127.0.0.1')`

/** The CLI, the HTTP API, the transfers and a real program. Only the calls between nodes are replaced. */
async function world(t: TestContext) {
  const exec = { command: 'node', args: ['main.mjs', '{port}', '{data}'] }
  const manifest = JSON.stringify({ name: 'shop', exec, ports: { sql: 0 }, permissions: { net: true } })
  const node = await startServices(t, { 'later/db/manifest.json': manifest, 'later/db/main.mjs': PROGRAM })
  const { host } = node.manager
  await host.deploy(node.spec('later/db'))
  const directory = dataDirectoryOf(node.state, 'shop')
  fs.writeFileSync(join(directory, 'rows'), 'first')
  fs.writeFileSync(join(directory, 'large'), Buffer.alloc(12_000_000, 'page'))

  const clock = new ManualClock()
  const data = createServiceData({ files: systemFiles }, { directoryOf: () => directory })
  const transfers = new DataTransfers({
    databases: { import: () => assert.fail(), export: () => assert.fail() },
    requireSettled: () => {},
    clock,
    log: silentLogger,
    data,
    users: new DataUsers({ data, host, assignments: () => [] }),
    requireIdle: () => {},
  })
  const running = new RunningCommands(clock)
  const begin = (direction: DataDirection, signal = new AbortController().signal) => {
    const runCommand = (service: string, command: HostCommand) => transfers.run(service, direction, command)
    const needs = { clock, random: systemRandom, running, host: { runCommand } }
    return commandOutput(needs, 'shop', transferCommand(direction), signal)
  }
  const link = { cutsAfter: Number.POSITIVE_INFINITY }
  async function* carried(direction: DataDirection) {
    let count = 0
    for await (const event of begin(direction)) {
      if (count++ >= link.cutsAfter) throw new Error('The channel closed')
      yield event
    }
  }
  const call = async (method: string, params: unknown): Promise<unknown> =>
    method.endsWith('_data')
      ? carried(method.includes('export') ? 'export' : 'import')
      : running.give(params as CommandInput)
  const audit = new StubAudit()
  const deployments = new StubDeployments()
  const api = await startStubNode({ services: { call }, audit, deployments })
  t.after(() => api[Symbol.asyncDispose]())
  const authority = await testAuthority()
  const server = createServer(authority, (request, response) => api.transport.handle(request, response))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => server.close())
  const user = fakeUser(t)
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  fs.mkdirSync(join(user.folder, 'data/coordinator'), { recursive: true })
  const operator = { cluster: 'blue', credential: api.credential, url, ca_certificate: authority.ca }
  fs.writeFileSync(join(user.folder, 'data/coordinator/operator.json'), JSON.stringify(operator))
  const reaches = (state: string): Promise<void> => node.until(() => node.instances('shop')[0]?.state === state)
  const rows = (): string => fs.readFileSync(join(directory, 'rows'), 'utf8')
  return { node, user, directory, clock, audit, deployments, link, begin, reaches, rows }
}

test('exports and imports the data of a running service, and refuses bad archives', async (t) => {
  const { node, user, directory, audit, rows } = await world(t)
  const instance = () => node.instances('shop')[0]
  assert.match((await user.run('data', 'export', 'shop', 'a.tgz')).stderr, /will be stopped.*--yes/)
  assert.match((await user.run('data', 'export', 'shop', 'missing/a.tar', '-y')).stderr, /Cannot write missing\/a.tar/)
  const exported = await user.run('data', 'export', 'shop', 'a.tgz', '--yes')
  assert.equal(exported.code, 0, exported.stderr)
  assert.equal(instance()?.state, 'running')
  assert.equal(execFileSync('tar', ['-xzOf', join(user.folder, 'a.tgz'), 'rows']).toString(), 'first')
  assert.match(JSON.stringify(audit.written), /data\/export/)

  fs.writeFileSync(join(directory, 'rows'), 'second')
  const pid = instance()?.pid
  const whole = execFileSync('gzip', ['-dc', join(user.folder, 'a.tgz')], { maxBuffer: 1 << 25 })
  fs.writeFileSync(join(user.folder, 'cut.tar'), whole.subarray(0, 3_000_000))
  fs.writeFileSync(join(user.folder, 'dump.sql'), Buffer.alloc(3_000_000, 'SELECT 1;'))
  assert.match((await user.run('data', 'import', 'shop', 'cut.tar', '-y')).stderr, /it is truncated/)
  assert.match((await user.run('data', 'import', 'shop', 'dump.sql', '-y')).stderr, /not a tar file/)
  assert.deepEqual([rows(), instance()?.pid], ['second', pid])

  fs.writeFileSync(join(user.folder, 'corrupt'), '')
  execFileSync('tar', ['-cf', 'corrupt.tar', 'corrupt'], { cwd: user.folder })
  const reverted = await user.run('data', 'import', 'shop', 'corrupt.tar', '-y')
  assert.match(reverted.stderr, /bad page.*previous data was restored/)
  assert.deepEqual([reverted.code, rows(), instance()?.state], [1, 'second', 'running'])

  const imported = await user.run('data', 'import', 'shop', 'a.tgz', '-y')
  assert.deepEqual([imported.code, rows(), instance()?.state], [0, 'first', 'running'], imported.stderr)
})

test('an import whose operation is cancelled changes nothing, and says so', async (t) => {
  const { user, directory, deployments, rows } = await world(t)
  await user.run('data', 'export', 'shop', 'a.tar', '--yes')
  fs.writeFileSync(join(directory, 'rows'), 'second')
  deployments.prepareImport = async () => ({ ...(await deployments.prepareCommand()), signal: AbortSignal.abort() })
  const { code, stderr } = await user.run('data', 'import', 'shop', 'a.tar', '--yes')
  assert.match(stderr, /The import was cancelled/)
  assert.deepEqual([code, rows()], [1, 'second'])
})

test('starts the service again and leaves no file if an export is cut off or its client stalls', async (t) => {
  const { node, user, clock, link, begin, reaches } = await world(t)
  link.cutsAfter = 3
  const cut = await user.run('data', 'export', 'shop', 'a.tar', '--yes')
  assert.match(cut.stderr, /The export is incomplete/)
  assert.notEqual(cut.code, 0)
  assert.deepEqual(fs.readdirSync(user.folder), ['data'])
  await reaches('running')

  const stalled = begin('export')
  await stalled.next()
  assert.equal(node.instances('shop')[0]?.state, 'stopped')
  await until(() => {
    clock.advance(60_000)
    return node.instances('shop')[0]?.state !== 'stopped'
  })
  await reaches('running')
  await stalled.return(undefined)
})

test('lists unused data directories, and restores or deletes one only after confirmation', async (t) => {
  const { user, audit, deployments } = await world(t)
  const id = 'worker-1-3fa9c2d1'
  const all = await user.run('volumes')
  assert.match(all.output, /shop .*shop +worker-2 +in-use +unknown +none/)
  assert.match(all.stderr, /worker-2 may have more data/)
  const listed = await user.run('data')
  assert.match(listed.output, /shop +worker-1-3fa9c2d1 +worker-1 +2\.0 KiB +.* ago +replaced/)
  assert.match(listed.stderr, /unused data on worker-2 is unknown/)
  assert.equal(JSON.parse((await user.run('data', 'shop', '-o', 'json')).output).copies[0].size_bytes, 2_048)
  assert.match((await user.run('data', 'delete', 'shop', 'worker-1-00000000')).stderr, /has no unused data/)
  assert.match(
    (await user.run('data', '--profile', 'x', 'delete', 'shop', id, '-y')).stderr,
    /--profile cannot come before/,
  )
  for (const action of ['restore', 'delete']) {
    assert.match((await user.run('data', action, 'shop', id)).stderr, /data-replaced on worker-1 .*--yes/)
    assert.equal(deployments.done.length, 0)
    assert.equal((await user.run('data', action, 'shop', id, '--yes')).code, 0)
    assert.deepEqual((deployments.done.pop() as unknown[]).slice(0, 3), [`${action}Unused`, 'shop', id])
  }
  // The outcome is recorded after the response has been sent.
  await until(() => audit.written.some((line) => line.startsWith('succeeded DELETE /api/data/')))
})

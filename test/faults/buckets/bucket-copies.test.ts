/*
 * Buckets with three copies. Clients on every machine upload, and no confirmed object may be lost. The seed chooses the faults, and
 * P2P_TEST_ROUNDS their number.
 */
import { type Machines, NODES, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { OLD_GARAGE } from '../../../scripts/parts.ts'
import { PINS } from '../../../src/base/pins.ts'
import { STORE_FILES } from '../../../src/buckets/contract/garage.ts'
import { dataDirectoryOf } from '../../../src/runtime/index.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { type Cleanup, eventually } from '../../e2e/support/node-process.ts'
import { pick } from '../../support/generated-projects.ts'
import { SEED } from '../../support/seed.ts'
import { garageImage, INSTALLED_GARAGE, Uploads } from '../support/copies/uploads.ts'
import { write } from '../support/round-trip/deployment.ts'
import { scenario } from '../support/define-scenario.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 1)
const FAULTS = ['power cut', 'partition', 'clean shutdown', 'frozen machine', 'crashed server', 'emptied disk'] as const
/** Passes its requests on to `files.local`. */
const FORWARDING_APP = `const net = require('net'), { hostname, port } = new URL(process.env.AWS_ENDPOINT)
net.createServer((client) => require('stream').pipeline(client, net.connect(port, hostname), client, () => {})).listen(process.env.PORT)`

scenario('bucket-faults', 'one lost machine needs nobody, and two need --accept-loss', (cleanup) =>
  withUploads(cleanup, false, async (machines, uploads) => {
    assert.match(await uploads.deploy({ copies: undefined }), /shop-files tolerates the loss of a machine/)
    await uploads.untilWritable()
    assert.doesNotMatch((await machines.attempt('nodes', 'check')).stdout, /shop-files/)

    const random = new SimulatedRandom(SEED)
    const generated = Array.from({ length: ROUNDS }, () => pick(random, FAULTS))
    for (const fault of ['full disk', ...generated] as const)
      await survive(machines, uploads, fault, pick(random, NODES))

    // In the end, only the copy that was filled again from nothing is left.
    await survive(machines, uploads, 'emptied disk', 'c')
    const repairs = ['a', 'b'].map(machines.faults['emptied disk'])
    await Promise.all(repairs.map((repair) => repair()))
    await eventually(
      () => uploads.status(),
      (status) => status?.copies.filter(({ state }) => state === 'lost').length === 2,
    )
    await assert.rejects(machines.run('bucket', 'recover', 'shop'), /use --accept-loss/)

    const { stdout } = await eventually(
      () => machines.attempt('why', uploads.service),
      (why) => why.stdout.includes('--accept-loss'),
    )
    const [, advice = ''] = /p2p\s+(bucket\s.*?--accept-loss)/s.exec(stdout) ?? []
    await machines.run(...advice.split(/\s+/))
    await uploads.whole()
  }),
)

scenario('bucket-returns', 'a removed bucket returns, and restarts, without the machine on which it began', (cleanup) =>
  withUploads(cleanup, false, async (machines, uploads) => {
    const [, first = ''] = /Its copies are on (\w+)/.exec(await uploads.deploy({ copies: undefined })) ?? []
    const others = NODES.filter((nodeId) => nodeId !== first)
    await uploads.untilWritable()
    await machines.run('remove', 'shop', '--yes')

    const repair = await machines.faults['clean shutdown'](first)
    await eventually(
      () => machines.attempt('operations'),
      ({ code }) => code === 0,
    )
    assert.match(await uploads.deploy({}), /It continues with its copies/)
    await uploads.untilWritable(others)
    await uploads.check(others)
    assert.match(await uploads.deploy({ quota: '1GB' }), /can fail for a few seconds while it restarts/)

    await repair()
    await uploads.whole()
  }),
)

scenario(
  'bucket-changes',
  'a bucket in containers grows, gets a newer Garage, restarts, changes its key and shrinks',
  (cleanup) =>
    withUploads(cleanup, true, async ({ run, get, engine }, uploads) => {
      // Its tag says that it has a known flaw.
      await engine.load(await garageImage(OLD_GARAGE), 'garage:v2.4.1')
      await engine.load(await garageImage(), 'garage:2')
      const untilNoOperationRuns = () =>
        eventually(
          () => get<{ operations: { state: string }[] }>('/api/operations'),
          (found) => found?.operations.every(({ state }) => state !== 'running') === true,
        )

      await uploads.deploy({ image: 'garage:v2.4.1', copies: 1 })
      await uploads.untilWritable()

      assert.deepEqual(await uploads.during(() => uploads.deploy({ copies: 3 }), 60_000), [])
      await uploads.whole()

      assert.match(await run('status'), /shop-files may run a vulnerable release of Garage/)
      assert.deepEqual(await uploads.during(() => uploads.deploy({ image: 'garage:2' }), 60_000), [])
      await uploads.whole()
      const versions = (await uploads.status())?.copies.map(({ version }) => version)
      assert.deepEqual(
        versions,
        NODES.map(() => PINS.garage.version),
      )
      assert.doesNotMatch(await run('status'), /release of Garage/)

      assert.deepEqual(await uploads.during(() => run('restart', uploads.service), 60_000), [])
      await untilNoOperationRuns()
      await assert.rejects(run('move', uploads.service, 'b', '--from', 'a'), /it has copies/)
      await assert.rejects(run('scale', uploads.service, '2'), /copies/)

      assert.match(await run('drain', 'b'), /keeps a copy on b, because no other node can take it/)
      await run('undrain', 'b')

      const { secret } = uploads
      await uploads.setSecret('b2'.repeat(32))
      await untilNoOperationRuns()
      await uploads.untilWritable()
      assert.equal((await uploads.send('a', 'GET', '/', { secret })).status, 403)

      await run('stop', uploads.service)
      await run('start', uploads.service)
      await untilNoOperationRuns()
      await uploads.whole()
      await uploads.during(() => uploads.deploy({ copies: 1 }))
      assert.equal((await uploads.status())?.copies.length, 1)
    }),
)

scenario('bucket-power', 'no power cut undoes a confirmed upload or deletion, with one copy or three', (cleanup) =>
  survivePowerCuts(cleanup, false),
)

scenario('bucket-power-containers', 'no power cut undoes a confirmed write to a bucket in containers', (cleanup) =>
  survivePowerCuts(cleanup, true),
)

/** Each cut follows a confirmation at once, and discards what has not been synced. */
async function survivePowerCuts(cleanup: Cleanup, hasEngines: boolean): Promise<string> {
  const machines = await startMachines(cleanup, hasEngines ? [] : [INSTALLED_GARAGE], {
    hasEngines,
    losesUnsynced: true,
  })
  write(join(machines.cli.cwd, 'shop/app'), { 'app.cjs': FORWARDING_APP })
  const label = { node: 'b' }
  const app = { path: 'app', command: 'node app.cjs', s3: 'files.local', hosts: ['app.example'], label }
  const uploads = new Uploads(machines, { app })
  const deleted: string[] = []

  const cutAfter = async (kind: 'upload' | 'deletion', gateway: string, victims: string[]): Promise<void> => {
    console.log(`${new Date().toISOString()} cut of ${victims.join()} after a ${kind} at ${uploads.host} on ${gateway}`)
    await uploads.untilWritable([gateway])
    if (kind === 'deletion') {
      const key = uploads.confirmed.pop() ?? ''
      assert.equal((await uploads.send(gateway, 'DELETE', `/${key}`)).status, 204)
      deleted.push(key)
    }
    await machines.cutAll(victims)()

    await uploads.untilWritable()
    await uploads.check()
    for (const key of deleted) assert.equal((await uploads.send(gateway, 'GET', `/${key}`)).status, 404)
  }

  try {
    if (hasEngines) await machines.engine.load(await garageImage(), 'garage:2')
    await uploads.deploy({ copies: 1, label, ...(hasEngines && { image: 'garage:2' }) })
    // A gateway connects directly to a bucket on its own machine, and through a tunnel to any other.
    await cutAfter('upload', 'b', ['b'])
    await cutAfter('deletion', 'a', ['b'])
    // A cut in the server's first second would leave these files empty.
    const data = dataDirectoryOf(machines.diskOf['b'] ?? '', uploads.service)
    for (const path of [STORE_FILES.key, STORE_FILES.marker]) writeFileSync(join(data, path), '', { flush: true })
    uploads.host = 'app.example'
    await cutAfter('upload', 'a', ['b'])

    uploads.host = 'files.example'
    await machines.leader()
    await uploads.deploy({ copies: 3, label: undefined })
    for (const kind of ['upload', 'deletion'] as const) {
      await uploads.whole()
      await cutAfter(kind, 'a', NODES)
    }
    await uploads.whole()
  } catch (error) {
    console.log(machines.logs(), JSON.stringify(await uploads.status()), uploads.failures.slice(-5))
    throw error
  }
  return `${uploads.confirmed.length} objects`
}

async function withUploads(
  cleanup: Cleanup,
  hasEngines: boolean,
  trial: (machines: Machines, uploads: Uploads) => Promise<void>,
): Promise<string> {
  const machines = await startMachines(cleanup, hasEngines ? [] : [INSTALLED_GARAGE], { hasEngines })
  const uploads = new Uploads(machines)
  try {
    await trial(machines, uploads)
    await uploads.untilWritable()
    await uploads.check()
  } catch (error) {
    console.log(machines.logs(), JSON.stringify(await uploads.status()), uploads.failures.slice(-5))
    throw error
  }
  return `seed ${SEED}: ${uploads.confirmed.length} objects`
}

async function survive(
  machines: Machines,
  uploads: Uploads,
  fault: keyof Machines['faults'],
  nodeId: string,
): Promise<void> {
  console.log(`${new Date().toISOString()} ${fault} on ${nodeId}`)
  const others = NODES.filter((each) => each !== nodeId)
  await uploads.during(async () => {
    const repair = await machines.faults[fault](nodeId)
    await uploads.untilWritable(others)
    await uploads.check(others)

    await repair()
    if (fault === 'emptied disk')
      await eventually(
        () => uploads.status(),
        (status) => status?.copies.some((copy) => !copy.is_complete) === true,
      )
    await uploads.whole()
  })
}

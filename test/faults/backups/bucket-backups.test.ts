/* A bucket with three copies in containers. The seed chooses the step at which a restore loses its machine, and P2P_TEST_ROUNDS how many. */
import { type Machines, NODES, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { z } from 'zod'
import type { UnusedDirectory } from '../../../src/data/contract/unused-data.ts'
import type { OPERATION } from '../../../src/deploy/contract/operation-schemas.ts'
import { eventually } from '../../e2e/support/node-process.ts'
import { SEED } from '../../support/seed.ts'
import { garageImage, Uploads } from '../support/copies/uploads.ts'
import { scenario } from '../support/define-scenario.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 1)
const FILL = 'mkdir -p /uploads/old; seq 400000 >/uploads/old/list.csv; ln -sf /etc /uploads/old/link'
const WEB = { image: 'garage:2', command: 'sleep 86400', volumes: ['uploads:/uploads'], label: { node: 'b' } }

type Operation = z.infer<typeof OPERATION>

scenario('bucket-backups', 'a bucket is filled from a volume, and restored while machines fail', async (cleanup) => {
  const machines = await startMachines(cleanup, [])
  const uploads = new Uploads(machines, { web: WEB })
  const destination = join(machines.cli.cwd, 'nas')
  mkdirSync(destination)
  try {
    await machines.engine.load(await garageImage(), 'garage:2')
    await machines.run('backups', 'default', '--to', destination)
    const single = { image: 'garage:2', copies: 1, label: { node: 'c' }, backup: undefined }
    assert.match(await uploads.deploy(single), /shop-files will be backed up/)
    await uploads.untilWritable()

    await importVolume(machines, uploads)
    await uploads.deploy({ copies: 3, label: undefined })
    await restoreAndReturn(machines, uploads)
    for (let round = 1; round <= ROUNDS; round++) await loseRestoringMachine(machines, uploads, SEED + round)
    await loseEveryCopy(machines, uploads)
  } catch (error) {
    console.log(machines.logs(), JSON.stringify([await uploads.status(), await lastRestore(machines)]))
    throw error
  }
  return `seed ${SEED}: ${uploads.confirmed.length} objects`
})

async function importVolume({ run }: Machines, uploads: Uploads): Promise<void> {
  await run('exec', 'shop-web', '--', 'sh', '-c', FILL)
  const output = await run('bucket', 'import', 'shop', 'uploads/old', '--prefix', 'new')
  assert.match(output, /Imported 1 file/)
  assert.match(output, /Skipped "link"/)
  assert.equal((await uploads.send('a', 'GET', '/new/list.csv')).body.toString().split('\n').length, 400_001)

  await assert.rejects(run('bucket', 'import', 'shop', 'other'), /Choose from: uploads/)
  await assert.rejects(run('bucket', 'import', 'shop', 'uploads/..'), /must be a relative path/)
  await assert.rejects(run('data', 'export', uploads.service, 'files.tar', '--yes'), /is a bucket/)
}

/** Restores the whole project, and then goes back to what that has replaced. */
async function restoreAndReturn({ run, get }: Machines, uploads: Uploads): Promise<void> {
  await run('backups', 'run', 'shop')
  assert.match(await run('backups', 'verify', uploads.service), /temporary server, which has \d+ objects/)
  await assert.rejects(run('backups', 'restore', uploads.service, '--into', 'shop-web', '--yes'), /is not a bucket/)
  await addLater(uploads)

  assert.match(await run('backups', 'restore', 'shop', '--yes'), /shop-files tolerates the loss of a machine/)
  await expectObjects(uploads, 'restored')

  const { copies = [] } = (await get<{ copies: UnusedDirectory[] }>(`/api/data?service=${uploads.service}`)) ?? {}
  await run('data', 'restore', uploads.service, copies[0]?.id ?? '', '--yes')
  await expectObjects(uploads, 'previous')
}

/** Runs only what the operation advises. The machine that returns must not change the outcome. */
async function loseRestoringMachine(machines: Machines, uploads: Uploads, step: number): Promise<void> {
  await backUpWithoutLater(machines, uploads)
  await addLater(uploads)
  const nodeId = await machines.leader()
  const earlier = await lastRestore(machines)
  const command = machines.attempt('backups', 'restore', uploads.service, '--node', nodeId, '--yes')
  await eventually(
    () => lastRestore(machines),
    (operation) =>
      operation !== undefined &&
      operation.id !== earlier?.id &&
      operation.steps[step % operation.steps.length]?.state !== 'waiting',
  )
  const repair = machines.faults['power cut'](nodeId)

  const ended = await eventually(
    () => lastRestore(machines),
    (operation) => operation !== undefined && (operation.state !== 'running' || adviceIn(operation) !== undefined),
  )
  console.log(`${new Date().toISOString()} power cut on ${nodeId}: ${JSON.stringify(ended)}`)
  const advice = adviceIn(ended)
  if (advice) await machines.run(...advice)

  const outcome = advice || ended?.state === 'succeeded' ? 'restored' : 'previous'
  const others = NODES.filter((each) => each !== nodeId)
  await expectObjects(uploads, outcome, others)
  await repair()
  await command
  await uploads.whole()
  await expectObjects(uploads, outcome)
}

async function loseEveryCopy(machines: Machines, uploads: Uploads): Promise<void> {
  const startEmpty = () => machines.run('move', uploads.service, 'a', '--without-data', '--yes')
  await assert.rejects(startEmpty(), /it has copies/)

  await backUpWithoutLater(machines, uploads)
  await addLater(uploads)
  const status = await emptyAllDisks(machines, uploads)
  await machines.run(...(adviceIn(status) ?? assert.fail('the status advises no restore')))
  await uploads.whole()
  await expectObjects(uploads, 'restored')

  await emptyAllDisks(machines, uploads)
  await startEmpty()
  await uploads.untilWritable()
}

async function emptyAllDisks({ faults }: Machines, uploads: Uploads): ReturnType<Uploads['status']> {
  const repairs = NODES.map(faults['emptied disk'])
  await Promise.all(repairs.map((repair) => repair()))
  return eventually(
    () => uploads.status(),
    (status) => status?.copies.every(({ state }) => state === 'lost') === true,
  )
}

/** The next interim backup is then five minutes away, so this one stays the newest. */
async function backUpWithoutLater({ run }: Machines, uploads: Uploads): Promise<void> {
  await eventually(
    () => uploads.send('a', 'DELETE', '/later'),
    ({ status }) => status === 204,
  )
  await run('backups', 'run', uploads.service)
}

async function addLater(uploads: Uploads): Promise<void> {
  await eventually(
    () => uploads.send('a', 'PUT', '/later', { body: Buffer.alloc(20_000) }),
    ({ status }) => status === 200,
  )
}

async function expectObjects(uploads: Uploads, outcome: 'restored' | 'previous', nodeIds = NODES): Promise<void> {
  await uploads.check(nodeIds)
  for (const nodeId of nodeIds) {
    const { status } = await eventually(
      () => uploads.send(nodeId, 'GET', '/later'),
      (response) => response.status > 0 && response.status < 500,
    )
    assert.equal(status, outcome === 'restored' ? 404 : 200, `${nodeId} should have the ${outcome} objects`)
  }
}

async function lastRestore({ get }: Machines): Promise<Operation | undefined> {
  return (await get<{ operations: Operation[] }>('/api/operations'))?.operations.find(({ kind }) => kind === 'restore')
}

function adviceIn(shown: object | undefined): string[] | undefined {
  const [, command] = /p2p (backups restore \S+ --node \w+)/.exec(JSON.stringify(shown)) ?? []
  return command?.split(' ').concat('--yes')
}

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { RpcError } from '../../../../src/base/errors.ts'
import type { DeploymentStatus } from '../../../../src/deploy/contract/deployment.ts'
import { callMethod, PERSON } from '../agent/node.ts'
import { buildTree, snapshot, type TreeSteps, treeSteps } from '../../data/directories/trees.ts'
import { Cluster } from './cluster.ts'
import { fc } from '../../../support/fast-check.ts'

const ADA = 'person:ada'

/** A cluster in which service `db` runs on `from` with data. */
async function start(steps: TreeSteps = []) {
  const cluster = new Cluster()
  cluster.onHost = (_nodeId, host) => host.data.add('db')
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
  const placement = { labels: { role: 'worker' } }
  await cluster.orchestrator.deploy(
    { service: 'db', artifact: cluster.upload('db', '1.0.0'), count: 1, placement },
    ADA,
  )
  await cluster.ended('db')
  const [from] = Object.keys(cluster.running('db')) as [string]
  const to = from === 'w1' ? 'w2' : 'w1'
  buildTree(cluster.dataOf(from, 'db'), steps)
  const before = snapshot(cluster.dataOf(from, 'db'))
  const status = (): DeploymentStatus => cluster.orchestrator.get('db')
  const until = async (holds: () => boolean): Promise<void> => {
    for (let seconds = 0; !holds(); seconds += 2) {
      assert.ok(seconds < 900, JSON.stringify(cluster.coordinator && status()))
      await cluster.pass(2_000)
    }
  }
  return {
    cluster,
    from,
    to,
    status,
    until,
    move: () => cluster.orchestrator.move('db', { to }, ADA),
    /** Waits for the move to finish and checks that exactly one instance runs, on identical data. @returns the rollback reason, if any */
    async outcome(): Promise<string | undefined> {
      await until(() => status().move === undefined && status().healthy === 1)
      const { failure } = status().lastMove ?? assert.fail('the move has no result')
      const home = failure === undefined ? to : from
      assert.deepEqual(Object.keys(cluster.running('db')), [home])
      assert.deepEqual(snapshot(cluster.dataOf(home, 'db')), before)
      assert.deepEqual(status().data?.nodeIds, [home])
      return failure
    },
    async [Symbol.asyncDispose]() {
      execFileSync('chmod', ['-R', 'u+rwX', join(cluster.dataOf(from, 'db'), '../../..')])
      await cluster.stop()
    },
  }
}

type World = Awaited<ReturnType<typeof start>>

const broken = (): RpcError => new RpcError('P2P_RPC_NO_INSTANCE', 'the connection broke')

async function restart({ cluster }: World, nodeId: string, awayMs: number): Promise<void> {
  await cluster.killWorker(nodeId)
  await cluster.pass(awayMs)
  await cluster.startWorker(nodeId)
}

async function runCommand({ cluster, from }: World): Promise<void> {
  const params = { service_name: 'db', command: ['pg_dump'], timeout_seconds: 86_400 }
  const output = await callMethod(cluster.agent(from).service, 'run_command', params, PERSON)
  await Readable.from(output as AsyncIterable<unknown>).toArray()
}

/** Faults by name, and whether a move must survive them. */
const FAULTS: Record<string, { isSurvived: boolean; inject(world: World): Promise<unknown> }> = {
  'connection breaks': { isSurvived: true, inject: async () => {} },
  'target restarts': { isSurvived: true, inject: (world) => restart(world, world.to, 3_000) },
  'source restarts': { isSurvived: true, inject: (world) => restart(world, world.from, 3_000) },
  'coordinator loses power': { isSurvived: true, inject: ({ cluster }) => cluster.loseCoordinatorsPower() },
  'target stays offline': { isSurvived: false, inject: (world) => restart(world, world.to, 120_000) },
  'source stays offline': { isSurvived: false, inject: (world) => restart(world, world.from, 120_000) },
  'user cancels': {
    isSurvived: false,
    inject: async ({ cluster, from, status }) =>
      status().move?.state === 'copying' && cluster.orchestrator.move('db', { to: from }, ADA),
  },
  'target cannot write': {
    isSurvived: false,
    async inject({ cluster, to, status }) {
      const arriving = `${cluster.dataOf(to, 'db')}-arriving-${status().move?.id}`
      if (!existsSync(arriving)) return
      renameSync(arriving, `${arriving}-lost`)
      writeFileSync(arriving, '')
    },
  },
  'service does not start on the target': {
    isSurvived: false,
    inject: async ({ cluster, to }) => cluster.host(to).failures.set('db', new Error('there is no user postgres')),
  },
}

test('leaves the service running on identical data for any tree and any fault at any step', async () => {
  const fault = fc.record({ name: fc.constantFrom(...Object.keys(FAULTS)), step: fc.nat(30) })
  const property = fc.asyncProperty(
    treeSteps,
    fc.array(fault, { minLength: 1, maxLength: 3 }),
    async (steps, faults) => {
      await using world = await start(steps)
      const { cluster, status } = world
      // A step is one transfer item, or half a second before or after the transfer.
      let left = faults[0]?.step ?? 0
      cluster.onStream = async function* (items) {
        for await (const item of items) {
          if (left-- <= 0) throw broken()
          yield item instanceof Uint8Array ? item : JSON.parse(JSON.stringify(item))
        }
      }
      await world.move()
      for (const [i, { name }] of faults.entries()) {
        while (left-- > 0 && status().move) await cluster.pass(500)
        left = faults[i + 1]?.step ?? Number.POSITIVE_INFINITY
        if (status().move) await FAULTS[name]?.inject(world)
      }
      const failure = await world.outcome()
      if (faults.every(({ name }) => FAULTS[name]?.isSurvived)) assert.equal(failure, undefined)
      if (failure === undefined) assert.deepEqual(readdirSync(dirname(cluster.dataOf(world.from, 'db'))), [])
    },
  )
  await fc.assert(property, {
    numRuns: Number(process.env['P2P_TEST_RUNS'] ?? 25),
    endOnFailure: true,
  })
})

test('copies large data while the service runs, and in one pass if the connection keeps breaking', async () => {
  for (const breaks of [1, 2]) {
    const file = { kind: 'file', parent: 0, file: 0, target: '', mode: 0o600, isShared: false, seconds: 1 }
    await using world = await start([{ ...file, name: 'large', sizeBytes: 5_000_000 }] as unknown as TreeSteps)
    const { cluster, from } = world
    const wasRunning: boolean[] = []
    cluster.onStream = async function* (items) {
      for await (const item of items) {
        if (wasRunning.length < breaks || (!(item instanceof Uint8Array) && 'entries' in (item as object)))
          if (wasRunning.push(from in cluster.running('db')) <= breaks) throw broken()
        yield item
      }
    }
    await world.move()
    assert.equal(await world.outcome(), undefined)
    assert.deepEqual(wasRunning, [true, true, false])
  }
})

test('makes calls wait on the target, also when it asks for the data again', async () => {
  await using world = await start()
  const { cluster, to } = world
  const wasExpected: boolean[] = []
  cluster.onCall = async (method) => {
    if (method.endsWith('read_files') && wasExpected.push(cluster.host(to).expected.has('db')) === 1) throw broken()
  }
  await world.move()
  assert.equal(await world.outcome(), undefined)
  assert.deepEqual(wasExpected, [true, true])
  assert.equal(cluster.host(to).expected.size, 0)
})

test('rolls back and names a target that cannot write, and allows the next move', async () => {
  await using world = await start()
  const { cluster, to } = world
  cluster.onStream = async function* (items) {
    writeFileSync(join(cluster.dataOf(to, 'db'), `../data-arriving-${world.status().move?.id}/ledger`), '')
    yield* items
  }
  await world.move()
  assert.match((await world.outcome()) ?? '', new RegExp(`^${to}: Cannot write "ledger" .*EEXIST`))
  cluster.onStream = (items) => items
  await world.move()
  assert.equal(await world.outcome(), undefined)
})

test('rolls back a transfer that keeps failing or hangs', async () => {
  await using world = await start()
  world.cluster.onStream = () => {
    throw broken()
  }
  await world.move()
  assert.match((await world.outcome()) ?? '', /the connection broke/)

  const hang = Promise.withResolvers<void>()
  world.cluster.onStream = async function* (items) {
    for await (const item of items) yield await hang.promise.then(() => item)
  }
  await world.move()
  await world.until(() => world.status().lastMove !== undefined)
  hang.resolve()
  assert.equal(await world.outcome(), 'No progress for 5 minutes')
})

test('gives up on a dead target unless the service has already run there', async () => {
  await using world = await start()
  const { cluster, to, status } = world
  await world.move()
  await cluster.killWorker(to)
  assert.equal(await world.outcome(), `${to} stopped responding`)

  await cluster.startWorker(to)
  await world.move()
  await world.until(() => status().move?.phase === 'starting' && status().healthy === 1)
  await cluster.killWorker(to)
  await cluster.pass(600_000)
  assert.deepEqual([cluster.running('db'), status().move?.reason], [{}, `${to} is not responding`])
  await cluster.startWorker(to)
  assert.equal(await world.outcome(), undefined)
})

test('waits indefinitely for a running command and blocks new commands meanwhile', async () => {
  await using world = await start()
  const { cluster, from, status } = world
  const exit = Promise.withResolvers<{ code: number; signal: null }>()
  cluster.host(from).runCommand = () => exit.promise
  const running = runCommand(world)
  await cluster.settled()
  await world.move()
  await cluster.pass(4_000_000)
  assert.deepEqual(Object.keys(cluster.running('db')), [from])
  assert.deepEqual(
    [status().move?.reason, status().commandsOn],
    [`a p2p exec command is still running on ${from}`, [from]],
  )
  await assert.rejects(runCommand(world), { code: 'P2P_DEPLOY_BUSY' })
  exit.resolve({ code: 0, signal: null })
  await running
  assert.equal(await world.outcome(), undefined)
})

test('does not report a node as drained while a command runs, even for a stopped service', async () => {
  await using world = await start()
  const { cluster, from } = world
  const exit = Promise.withResolvers<{ code: number; signal: null }>()
  cluster.host(from).runCommand = () => exit.promise
  const running = runCommand(world)
  await cluster.orchestrator.stop('db', ADA)
  await cluster.orchestrator.drain(from, ADA)
  await cluster.pass(10_000)
  assert.equal(cluster.orchestrator.drains().get(from), 'draining')
  exit.resolve({ code: 0, signal: null })
  await running
  await world.until(() => cluster.orchestrator.drains().get(from) === 'drained')
  assert.deepEqual(cluster.agent(from).report().assignments, [])
})

test('moves a stopped service and lists the skipped entries', async () => {
  await using world = await start()
  const { cluster, from, to, status } = world
  execFileSync('mkfifo', [join(cluster.dataOf(from, 'db'), 'queue')])
  await cluster.orchestrator.stop('db', ADA)
  await world.move()
  await world.until(() => status().move === undefined)
  assert.deepEqual([status().data?.nodeIds, status().lastMove?.notes], [[to], ['Not copied: FIFO "queue"']])
})

test('preserves a data directory that is a symlink to another disk, on both nodes', async () => {
  await using world = await start()
  const { cluster, from, to, status } = world
  const disk = join(cluster.dataOf(to, 'db'), '../disk')
  mkdirSync(join(disk, 'lost+found'), { recursive: true })
  symlinkSync(disk, cluster.dataOf(to, 'db'))
  await world.move()
  await world.until(() => status().move === undefined)
  assert.deepEqual(readdirSync(disk), ['ledger', 'lost+found'])
  await cluster.orchestrator.move('db', { to: from }, ADA)
  await world.until(() => status().move === undefined)
  assert.deepEqual(
    [readdirSync(`${cluster.dataOf(to, 'db')}/`), readdirSync(cluster.dataOf(from, 'db'))],
    [['lost+found'], ['ledger']],
  )
})

test('refuses to move a shared directory onto itself', async () => {
  await using world = await start()
  const { cluster, from, to, status } = world
  const share = join(cluster.dataOf(from, 'db'), '../share')
  execFileSync('mv', [cluster.dataOf(from, 'db'), share])
  for (const nodeId of [from, to]) {
    mkdirSync(dirname(cluster.dataOf(nodeId, 'db')), { recursive: true })
    symlinkSync(share, cluster.dataOf(nodeId, 'db'))
  }
  await world.move()
  await world.until(() => status().move === undefined)
  assert.match(status().lastMove?.failure ?? '', /Both nodes use the same data directory/)
  assert.deepEqual(readdirSync(share), ['ledger'])
})

test('temporarily assigns a stopped service to the node with its data to run a command', async () => {
  await using world = await start()
  const { cluster, from, to } = world
  const assigned = (): number[] | undefined =>
    cluster
      .agent(from)
      .plan()
      ?.assignments.map(({ instances }) => instances)
  await cluster.orchestrator.stop('db', ADA)
  await world.until(() => assigned()?.length === 0)
  await assert.rejects(
    cluster.orchestrator.prepareCommand('db', to),
    new RegExp(`its data is on ${from}, not on ${to}`),
  )
  const [{ nodeId, release }] = await Promise.all([cluster.orchestrator.prepareCommand('db'), cluster.pass(1_000)])
  assert.deepEqual([nodeId, assigned(), cluster.running('db')], [from, [0], {}])
  await release()
  await world.until(() => assigned()?.length === 0)
  await cluster.killWorker(from)
  await assert.rejects(cluster.orchestrator.prepareCommand('db'), /has its data, is not responding/)
})

for (const [label, isCancelled, expected] of [
  ['from', false, 'to'],
  ['from', true, 'from'],
  ['to', true, 'to'],
] as const) {
  test(`a ${isCancelled ? 'cancelled' : 'completed'} move leaves the label node=${label} as node=${expected}`, async () => {
    await using db = await start()
    const { orchestrator } = db.cluster
    await orchestrator.deploy({ service: 'db', placement: { labels: { node: db[label] } }, force: true }, ADA)
    await db.cluster.ended('db')
    await db.move()
    if (isCancelled) await orchestrator.move('db', { to: db.from }, ADA)
    assert.equal((await db.outcome()) !== undefined, isCancelled)
    assert.deepEqual(db.status().deployment.placement.labels, { node: db[expected] })
  })
}

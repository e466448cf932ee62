import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test, type TestContext } from 'node:test'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { Cluster } from './cluster.ts'

const service = 'shop'
const OLD = { w1: '1 × 1.0.0', w2: '1 × 1.0.0' }
const NEW = { w1: '1 × 2.0.0', w2: '1 × 2.0.0' }

interface Run {
  nodeId: string
  spec: ServiceSpec | undefined
  script: string | undefined
  signal: AbortSignal
  print(text: string): void
  exit(code: number): void
}

/** Starts two workers whose release commands run until the test ends them. */
async function started(t: TestContext) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  const runs: Run[] = []
  cluster.onHost = (nodeId, host) => {
    host.runCommand = (_name, { args, signal, takeOutput }, spec?: ServiceSpec) =>
      new Promise((resolve, reject) => {
        const stdout = new PassThrough()
        takeOutput(stdout, new PassThrough())
        signal.addEventListener('abort', () => reject(new Error('killed')))
        const exit = (code: number): void => resolve({ code, signal: null })
        runs.push({ nodeId, spec, script: args.at(-1), signal, print: (text) => void stdout.write(text), exit })
      })
  }
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
  await cluster.startWorker('w2')
  const deploy = async (version: string, request: Partial<DeployRequest> = {}, release?: string): Promise<void> => {
    const artifact = cluster.upload(service, version, { manifest: release === undefined ? {} : { release } })
    const placement = { labels: { role: 'worker' } }
    await cluster.orchestrator.deploy({ service, artifact, count: 2, placement, ...request }, 'ada')
    await cluster.pass(1_000)
  }
  const finish = (code: number): Promise<string> => {
    runs.at(-1)?.exit(code)
    return cluster.ended(service)
  }
  return { cluster, runs, deploy, finish, rollout: () => cluster.orchestrator.get(service).rollout }
}

/** Like `started`, with version 1.0.0 running and the release command of version 2.0.0 in progress. */
async function releasing(t: TestContext, request: Partial<DeployRequest> = {}) {
  const world = await started(t)
  await world.deploy('1.0.0')
  await world.cluster.ended(service)
  await world.deploy('2.0.0', { release: 'node migrate.js', ...request })
  assert.equal(world.runs.length, 1)
  return world
}

test('runs once with the new version and its variables, before any new instance starts', async (t) => {
  const { cluster, runs, finish, rollout } = await releasing(t, { env: { A: '1' } })
  const [run] = runs
  assert.deepEqual([run?.spec?.version, run?.spec?.env], ['2.0.0', { A: '1' }])
  assert.match(run?.script ?? '', /node migrate\.js$/)
  run?.print('one\r\ntwo\n')
  await cluster.pass(60_000)
  assert.deepEqual(rollout()?.release, { state: 'running', nodeId: 'w1', output: { lines: ['one', 'two'], total: 2 } })
  assert.deepEqual(cluster.running(service), OLD)
  assert.equal(await finish(0), 'succeeded')
  assert.deepEqual([cluster.running(service), runs.length], [NEW, 1])
})

test('fetches a secret that only the new version uses', async (t) => {
  const { cluster, runs, deploy } = await started(t)
  await deploy('1.0.0')
  await cluster.ended(service)
  await cluster.coordinator?.secrets.set('shop/db', 'hunter2', 'ada')
  await deploy('2.0.0', { release: 'migrate', secrets: { DB: 'shop/db' } })
  assert.deepEqual(runs[0]?.spec?.secrets, { DB: 'hunter2' })
})

test('does not run on restart, scale or rollback, and runs again on the next deploy', async (t) => {
  const { cluster, runs, deploy, finish } = await releasing(t)
  await finish(0)
  await deploy('3.0.0')
  await finish(0)
  const { orchestrator } = cluster
  for (const change of [
    () => orchestrator.restart(service, 'ada'),
    () => orchestrator.scale(service, 3, 'ada'),
    () => orchestrator.deploy({ service, count: 2 }, 'ada'),
    () => orchestrator.rollback(service, 'ada'),
  ]) {
    await change()
    assert.equal(await cluster.ended(service), 'succeeded')
  }
  await deploy('4.0.0', { release: null })
  assert.equal(await cluster.ended(service), 'succeeded')
  assert.equal(runs.length, 2)
})

test('follows the manifest unless a command was set explicitly', async (t) => {
  const { runs, deploy, finish } = await started(t)
  await deploy('1.0.0', {}, 'first')
  await finish(0)
  await deploy('2.0.0')
  await finish(0)
  await deploy('3.0.0', { release: 'flag' }, 'third')
  await finish(0)
  await deploy('4.0.0', {}, 'fourth')
  assert.deepEqual(
    runs.map(({ script }) => script?.split(' ').at(-1)),
    ['first', 'flag', 'flag'],
  )
})

test('leaves the old instances untouched if the command fails', async (t) => {
  const { cluster, finish, rollout } = await releasing(t)
  assert.equal(await finish(3), 'rolled-back')
  assert.equal(rollout()?.reason, 'the release command on w1 exited with code 3')
  assert.deepEqual(cluster.running(service), OLD)
  assert.deepEqual(cluster.host('w1').calls, ['deploy shop 1.0.0'])
})

test('kills a command that hangs', async (t) => {
  const { cluster, runs, rollout } = await releasing(t, { releaseTimeoutMs: 20_000 })
  assert.equal(await cluster.ended(service), 'rolled-back')
  assert.match(rollout()?.reason ?? '', /timed out after 20 s/)
  assert.deepEqual([runs[0]?.signal.aborted, cluster.running(service)], [true, OLD])
})

test('kills the command when the rollout is cancelled', async (t) => {
  const { cluster, runs } = await releasing(t)
  await cluster.orchestrator.rollback(service, 'ada')
  assert.equal(await cluster.ended(service), 'rolled-back')
  await cluster.settled()
  assert.deepEqual([runs[0]?.signal.aborted, cluster.running(service)], [true, OLD])
})

test('continues the same run across a coordinator restart, and refuses a scale meanwhile', async (t) => {
  const { cluster, runs, finish } = await releasing(t)
  await cluster.loseCoordinatorsPower()
  await assert.rejects(cluster.awaited(cluster.orchestrator.scale(service, 2, 'ada')), /p2p operations cancel/)
  await cluster.pass(60_000)
  assert.deepEqual(cluster.running(service), OLD)
  assert.equal(await finish(0), 'succeeded')
  assert.deepEqual([cluster.running(service), runs.length], [NEW, 1])
})

for (const isBack of [true, false]) {
  test(`fails without a second run if the node ${isBack ? 'restarts' : 'is lost'}`, async (t) => {
    const { cluster, runs, rollout } = await releasing(t)
    await cluster.killWorker('w1')
    if (isBack) await cluster.startWorker('w1')
    assert.equal(await cluster.ended(service), 'rolled-back')
    assert.match(rollout()?.reason ?? '', isBack ? /may have run in part/ : /unknown result/)
    assert.equal(runs.length, 1)
  })
}

test('keeps a first version stopped until its command has succeeded', async (t) => {
  const { cluster, runs, deploy, finish } = await started(t)
  await deploy('2.0.0', { release: 'migrate' })
  assert.equal(await finish(1), 'failed')
  await cluster.orchestrator.start(service, 'ada')
  await cluster.pass(10_000)
  await cluster.orchestrator.stop(service, 'ada')
  await cluster.orchestrator.start(service, 'ada')
  await cluster.pass(10_000)
  assert.deepEqual([cluster.running(service), runs.length], [{}, 3])
  assert.equal(await finish(0), 'succeeded')
  assert.deepEqual(cluster.running(service), NEW)
})

test('runs on the node that has the data', async (t) => {
  const { cluster, runs, deploy } = await started(t)
  cluster.host('w2').data.add(service)
  await deploy('1.0.0')
  await cluster.ended(service)
  await deploy('2.0.0', { release: 'migrate' })
  assert.equal(runs[0]?.nodeId, 'w2')
})

test('starts a first version where its command ran, even if another node has become a better choice', async (t) => {
  const { cluster, runs, deploy, finish } = await started(t)
  await deploy('1.0.0', { release: 'migrate', count: 1 })
  const node = runs[0]?.nodeId ?? ''
  const artifact = cluster.upload('big', '1.0.0')
  const reserve = { memoryMb: 4_096, cpus: 2 }
  await cluster.orchestrator.deploy({ service: 'big', artifact, reserve, placement: { labels: { node } } }, 'ada')
  await cluster.ended('big')
  await finish(0)
  assert.deepEqual(cluster.running(service), { [node]: '1 × 1.0.0' })
})

test('refuses a release command for a job', async (t) => {
  const { deploy } = await started(t)
  await assert.rejects(deploy('1.0.0', { job: { kind: 'once', retries: 0 } }, 'migrate'), /a job cannot have a release/)
})

test('a service with files stays stopped from its release command until the new version starts, or until that command fails', async (t) => {
  const { cluster, runs, finish } = await started(t)
  const deploy = async (version: string, more: object = {}): Promise<void> => {
    const manifest = parseManifest({ exec: { command: 'shop' }, env: { FILES: '{data}' }, ...more })
    const artifact = cluster.upload(service, version, { manifest })
    await cluster.orchestrator.deploy({ service, artifact, placement: { labels: { node: 'w1' } } }, 'ada')
    await cluster.pass(60_000)
  }
  const running = (): string[] => Object.values(cluster.running(service))
  await deploy('1.0.0')

  await deploy('2.0.0', { release: 'migrate' })
  assert.deepEqual([runs.length, running()], [1, []])
  assert.equal(await finish(1), 'rolled-back')
  assert.deepEqual(running(), ['1 × 1.0.0'])

  await deploy('3.0.0', { release: 'migrate' })
  assert.deepEqual([runs.length, running()], [2, []])
  assert.equal(await finish(0), 'succeeded')
  assert.deepEqual(running(), ['1 × 3.0.0'])

  await deploy('4.0.0', { release: 'migrate', update: { order: 'start-first' } })
  assert.deepEqual([runs.length, running()], [3, ['1 × 3.0.0']])
})

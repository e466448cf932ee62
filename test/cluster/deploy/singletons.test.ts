import assert from 'node:assert/strict'
import { env } from 'node:process'
import { test } from 'node:test'
import { P2PError } from '../../../src/base/errors.ts'
import { randomInt, shuffle } from '../../../src/base/random.ts'
import { callMethod, PERSON } from '../../unit/deploy/agent/node.ts'
import { SERVICE, SingletonCluster } from '../support/singletons.ts'
import { SEED, seeds } from '../../support/seed.ts'

const BY = 'person:ada'
const ONCE = { job: { kind: 'once', retries: 20 } } as const
/** Run more seeds with P2P_SIMULATION_SEEDS=1000. */
const SEEDS = seeds(Number(env.P2P_SIMULATION_SEEDS ?? 10))

function isolate({ sim }: SingletonCluster, ...nodeIds: string[]): void {
  sim.partition([nodeIds, sim.nodeIds.filter((nodeId) => !nodeIds.includes(nodeId))])
}

function status(cluster: SingletonCluster) {
  assert.ok(cluster.coordinator)
  return cluster.coordinator.orchestrator.get(SERVICE)
}

async function started(options: ConstructorParameters<typeof SingletonCluster>[0], request = {}) {
  const cluster = await new SingletonCluster(options).start(request)
  const [holder] = cluster.copies()
  assert.ok(holder)
  const other = cluster.sim.nodeIds.find((nodeId) => nodeId !== 'n0' && nodeId !== holder) as string
  return { cluster, sim: cluster.sim, holder, other }
}

/** Applies random faults and commands, aimed mostly at the node that runs the service, then clears all faults. */
async function torment(cluster: SingletonCluster): Promise<void> {
  const { sim } = cluster
  const anyNode = (): string => sim.nodeIds[randomInt(sim.random, sim.nodeIds.length)] as string
  const victim = (): string => (sim.random.float() < 0.6 && cluster.copies()[0]) || anyNode()
  const isDown = (nodeId: string): boolean => sim.network.nodeOf(nodeId).host.state === 'silent'
  const commands = () => (sim.running.includes('n0') ? cluster.coordinator : undefined)
  const repair = async (): Promise<void> => {
    sim.heal()
    for (const nodeId of sim.nodeIds) await (isDown(nodeId) ? cluster.boot(nodeId) : sim.resume(nodeId))
  }
  const confirm = () => commands()?.recovery.confirm(sim.random.float() < 0.5 ? 'nodes' : 'backup', BY)
  let restore = cluster.backUp()
  const steps: (() => unknown)[] = [
    () => isolate(cluster, victim()),
    () => isolate(cluster, victim(), anyNode()),
    () => {
      const nodeId = victim()
      const isInbound = sim.random.float() < 0.5
      for (const peer of shuffle(sim.random, [...sim.nodeIds]).slice(randomInt(sim.random, 2))) {
        if (peer !== nodeId) sim.block(isInbound ? peer : nodeId, isInbound ? nodeId : peer)
      }
    },
    () => sim.stop(victim()),
    () => cluster.crash(victim()),
    ...[victim, () => 'n0'].map((pick) => () => {
      const nodeId = pick()
      cluster.crash(nodeId)
      return cluster.boot(nodeId)
    }),
    () => sim.network.nodeOf(victim()).host.jumpWall((sim.random.float() - 0.5) * 7_200_000),
    () => sim.heal(),
    repair,
    repair,
    repair,
    () =>
      commands() &&
      cluster.deploy(randomInt(sim.random, 2), {
        placement: { labels: sim.random.float() < 0.3 ? { node: anyNode() } : {} },
      }),
    () => commands()?.orchestrator.rollback(SERVICE, BY),
    () => commands()?.orchestrator.drain(victim(), BY),
    () => commands()?.orchestrator.undrain(anyNode(), BY),
    () => commands()?.orchestrator.restart(SERVICE, BY),
    () => (restore = cluster.backUp()),
    () => restore(),
    confirm,
    confirm,
  ]
  for (let i = 0; i < 40; i++) {
    const step = Promise.try(steps[randomInt(sim.random, steps.length)] as () => unknown).catch((error: unknown) => {
      // A command may be refused, for example while a restore is unconfirmed.
      if (!(error instanceof P2PError)) throw error
    })
    await sim.settled(step)
    await sim.run(sim.random.float() ** 2 * 80_000)
  }
  await repair()
  await sim.run(60_000)
  await sim.settled(Promise.resolve(confirm()))
  for (const nodeId of sim.nodeIds) await cluster.coordinator?.orchestrator.undrain(nodeId, BY)
  await cluster.deploy(1, { placement: { labels: {} } })
  await sim.run(90_000)
}

for (const seed of SEEDS) {
  test(`never runs a singleton twice under random faults, and runs it afterwards, seed ${seed}`, async () => {
    const cluster = await new SingletonCluster({ seed, nodes: 2 + (seed % 5) }).start(seed % 3 === 0 ? ONCE : {})
    await torment(cluster)
    assert.equal(cluster.overlap, undefined)
    assert.equal(cluster.copies().length, 1, JSON.stringify(status(cluster)))
  })
}

// This shows that the tests above can fail. About one seed in eight causes no overlap, such as 752193082, so each gets up to ten attempts.
for (const first of new Set([SEED, 752_193_082])) {
  test(`the same faults do run an ordinary service twice, from seed ${first}`, async () => {
    for (let seed = first; seed < first + 10; seed++) {
      const cluster = await new SingletonCluster({ seed, nodes: 3, manifest: {} }).start()
      await torment(cluster)
      if (cluster.overlap) return
    }
    assert.fail('no seed caused an overlap')
  })
}

test('a frozen node relies on the watchdog', async () => {
  for (const hasWatchdog of [true, false]) {
    const { cluster, sim, holder, other } = await started({ seed: SEED, nodes: 3 })
    cluster.hasWatchdog = hasWatchdog
    sim.stop(holder)
    await sim.runUntil('the service has moved', () => cluster.copies().includes(other), 60_000)
    await sim.run(1_000)
    assert.equal(cluster.overlap === undefined, hasWatchdog)
  }
})

test('keeps running while the coordinator is down, even across a reboot', async () => {
  const { cluster, sim, holder } = await started({ seed: SEED, nodes: 3 })
  cluster.crash('n0')
  await sim.run(600_000)
  assert.deepEqual(cluster.runner(holder).calls, [`deploy ${SERVICE} 1.0.0`])
  cluster.crash(holder)
  await cluster.boot(holder)
  await sim.runUntil('the service is back', () => cluster.copies().length === 1, 10_000)
})

test('is not interrupted by a coordinator restart or a confirmed restore', async () => {
  const { cluster, sim, holder } = await started({ seed: SEED, nodes: 3 })
  await cluster.backUp()()
  await sim.run(60_000)
  await sim.settled(Promise.resolve(cluster.coordinator?.recovery.confirm('nodes', BY)))
  await sim.run(60_000)
  cluster.crash('n0')
  await cluster.boot('n0')
  await sim.run(60_000)
  assert.deepEqual(cluster.runner(holder).calls, [`deploy ${SERVICE} 1.0.0`])
  assert.deepEqual(cluster.copies(), [holder])
})

test('stops when cut off, stays stopped after a reboot, and starts elsewhere', async () => {
  const { cluster, sim, holder, other } = await started({ seed: SEED, nodes: 3 })
  isolate(cluster, holder)
  assert.ok((await sim.runUntil('it has stopped', () => cluster.copies().length === 0, 25_000)) > 15_000)
  cluster.crash(holder)
  await cluster.boot(holder)
  await sim.runUntil('it has moved', () => cluster.copies().includes(other), 30_000)
  await sim.run(60_000)
  assert.deepEqual([cluster.copies(), cluster.overlap, status(cluster).strays], [[other], undefined, undefined])
})

test('hands over within seconds on a drain', async () => {
  const { cluster, sim, holder, other } = await started({ seed: SEED, nodes: 3 })
  await cluster.coordinator?.orchestrator.drain(holder, BY)
  await sim.runUntil('it has moved', () => cluster.copies().includes(other), 12_000)
  assert.equal(cluster.overlap, undefined)
})

test('keeps running alone if its data pins it to its node', async () => {
  const { cluster, sim, holder } = await started({ seed: SEED, nodes: 3 })
  cluster.runner(holder).data.add(SERVICE)
  cluster.runner(holder).happens(SERVICE, 'running')
  await sim.run(20_000)
  isolate(cluster, holder)
  await sim.run(300_000)
  assert.deepEqual([cluster.copies(), cluster.overlap], [[holder], undefined])
})

test('waits for a user if a majority is lost, even if the service is removed and deployed again', async () => {
  const { cluster, sim, holder, other } = await started(
    { seed: SEED, nodes: 3 },
    { placement: { labels: { role: 'worker' } } },
  )
  const confirmLost = (nodeId: string) =>
    callMethod(cluster.coordinator?.services[0] as never, 'confirm_node_lost', { node_id: nodeId }, PERSON)
  await assert.rejects(confirmLost(holder), /it is online/)
  isolate(cluster, holder, other)
  await sim.run(60_000)
  await sim.settled(Promise.resolve(cluster.coordinator?.orchestrator.remove(SERVICE, BY)))
  await cluster.deploy(0)
  await sim.run(120_000)
  assert.deepEqual(cluster.copies(), [holder])
  assert.match(
    status(cluster).problems.join(),
    new RegExp(`may still be running .*confirm_node_lost node_id=${holder}`),
  )
  cluster.crash(holder)
  await confirmLost(holder)
  await sim.runUntil('it has moved', () => cluster.copies().includes('n0'), 15_000)
})

test('after a restore, waits for a holder that the backup does not know', async () => {
  const { cluster, sim, holder } = await started({ seed: SEED + 1, nodes: 5 })
  const restore = cluster.backUp()
  await cluster.coordinator?.orchestrator.drain(holder, BY)
  await sim.run(60_000)
  const [next] = cluster.copies()
  isolate(cluster, 'n0', holder)
  await restore()
  await sim.run(60_000)
  await sim.settled(Promise.resolve(cluster.coordinator?.recovery.confirm('backup', BY)))
  await sim.run(120_000)
  assert.deepEqual([cluster.copies(), cluster.overlap], [[next], undefined])
  assert.match(status(cluster).problems.join(), /has not reported since the restore/)
})

test('refuses a count above 1 and every node', async () => {
  const { cluster } = await started({ seed: SEED, nodes: 3 })
  await assert.rejects(cluster.deploy(1, { count: 2 }), /"singleton": true .* a count of 2/)
  await assert.rejects(async () => cluster.coordinator?.orchestrator.scale(SERVICE, 'every', BY), /on every node/)
})

for (const [kind, request] of [
  ['service', {}],
  ['job', ONCE],
] as const) {
  test(`reports that a second instance of an ordinary ${kind} may be running, and later that it was`, async () => {
    const { cluster, sim, holder } = await started({ seed: SEED, nodes: 3, manifest: {} }, request)
    isolate(cluster, holder)
    await sim.run(90_000)
    cluster.runner(holder).data.add(SERVICE)
    cluster.runner(holder).happens(SERVICE, 'running')
    const strays = () => status(cluster).strays?.map((stray) => [stray.nodeId, 'untilMs' in stray, 'hasData' in stray])
    assert.deepEqual(strays(), [[holder, false, false]])
    sim.heal()
    await sim.run(90_000)
    assert.deepEqual(strays(), [[holder, true, kind === 'service']])
    await cluster.coordinator?.orchestrator.restart(SERVICE, BY)
    assert.equal(strays(), undefined)
  })
}

test('adds a witness at once after a coordinator has taken over, so that the singleton can fail over', async () => {
  const cluster = new SingletonCluster({ seed: SEED, nodes: 3 })
  const { sim } = cluster
  for (const nodeId of ['n0', 'n1']) await cluster.boot(nodeId)
  await sim.run(5_000)
  await cluster.deploy(0, { placement: { labels: { role: 'worker' } } })
  await sim.run(5_000)
  assert.deepEqual(cluster.copies(), ['n1'])
  await cluster.boot('n2')
  await sim.run(10_000)
  cluster.crash('n1')
  await sim.runUntil('it has moved', () => cluster.copies().includes('n2'), 90_000)
})

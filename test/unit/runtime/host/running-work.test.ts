import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { CallCounter } from '../../../../src/runtime/drivers/call-counter.ts'
import type { InstanceRun, RunEvents, RunSpec } from '../../../../src/runtime/drivers/instance-run.ts'
import { InstancePool, type PoolNeeds } from '../../../../src/runtime/host/instance-pool.ts'
import { InstanceSupervisor } from '../../../../src/runtime/host/instance-supervisor.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import type { MethodDescriptor } from '../../../../src/service/definition/descriptor.ts'
import type { Attempt, AttemptEnd } from '../../../../src/service/tasks/attempt.ts'
import { InstanceTasks } from '../../../../src/service/tasks/instance-tasks.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const MINUTE_MS = 60_000
const METHOD = { name: 'write', timeoutMs: 20 * MINUTE_MS } as MethodDescriptor
const STOP_FIRST = { update: { order: 'stop-first' } } as const
const INTERRUPTED = { type: 'interrupted', reason: 'Its instance was stopped' }

const ignore = (): void => {}

/** A process whose tasks and calls end when the test says so. */
class SimulatedRun {
  readonly ports = {}
  readonly calls = new CallCounter()
  readonly tasks: InstanceTasks
  readonly notes: string[] = []
  readonly log = { note: (text: string) => void this.notes.push(text) }
  readonly handedOver: string[] = []
  hasExited = false
  hasClients = true
  readonly #events: RunEvents
  readonly #attempts = new Map<string, { attempt: Attempt; end(end: AttemptEnd): void }>()

  constructor(clock: ManualClock, events: RunEvents) {
    this.#events = events
    this.tasks = new InstanceTasks({
      clock,
      host: {
        run: (attempt) => new Promise((end) => this.#attempts.set(attempt.start.task, { attempt, end })),
        interrupt: (task) => void this.handedOver.push(task),
      },
      onStuck: (reason) => events.stuck?.(reason),
    })
    queueMicrotask(() => events.ready({ version: '', description: '', methods: [METHOD] }))
  }

  beginTask(task: string) {
    const ended = this.tasks.run({ method: 'shop/write', start: { task }, link: { timedOut: ignore } } as Attempt)
    const running = this.#attempts.get(task)
    return {
      ended,
      succeed: () => running?.end({ type: 'succeeded' }),
      timeOut: () => running?.attempt.link.timedOut(),
    }
  }

  beginCall() {
    return this.calls.begin({ resolve: ignore, reject: ignore })
  }

  async idle(): Promise<void> {
    await Promise.all([this.tasks.finish(), this.calls.idle()])
  }

  dropClients(): void {
    this.hasClients = false
  }

  async usage(): Promise<undefined> {}

  end(): void {
    queueMicrotask(() => {
      this.hasExited = true
      this.tasks.exited('stopped', !this.#events.isStoppingForGood?.())
      this.#events.ended({ cause: 'done', reason: 'stopped' })
    })
  }
}

async function start(manifest: ServiceSpec['manifest'] = {}) {
  const clock = new ManualClock()
  const runs: SimulatedRun[] = []
  const driver = {
    start: (_spec: RunSpec, events: RunEvents) =>
      runs[runs.push(new SimulatedRun(clock, events)) - 1] as unknown as InstanceRun,
  }
  const supervised = { clock, random: systemRandom, log: silentLogger, driver, probe: () => async () => {} }
  let count = 0
  const createInstance: PoolNeeds['createInstance'] = (spec, owner, slot) => {
    const times = { processStartMs: 1_000, startTimeoutMs: 1_000, stopTimeoutMs: manifest.stopTimeoutMs ?? 5_000 }
    const runSpec = { id: `shop#${++count}`, spec, slot, ...times }
    return new InstanceSupervisor({ ...supervised, openFiles: () => assert.fail() }, runSpec, owner)
  }
  const needs = {
    clock,
    createInstance,
    dispatch: { add: ignore, remove: ignore },
    stops: { begin: () => ignore, drained: () => undefined },
    siteOf: () => undefined,
    serving: () => undefined,
    dataFolder: () => undefined,
    onChange: ignore,
  } as unknown as PoolNeeds

  const specOf = (generation: number, instances = 1): ServiceSpec => ({
    name: 'shop',
    version: `${generation}.0.0`,
    folder: `/bundles/${generation}`,
    kind: 'process',
    instances,
    generation,
    manifest,
    permissions: { net: false, childProcess: false, read: [], write: [] },
    config: {},
    secrets: {},
  })
  const pool = new InstancePool(needs, specOf(1), { name: 'shop', origin: 'deployed' })
  await pool.deploy(specOf(1))

  return {
    pool,
    specOf,
    run: (number: number) => runs[number - 1] as SimulatedRun,
    current: () => pool.state().instances.map(({ id, state }) => `${id} ${state}`),
    finishing: () => (pool.state().finishing ?? []).map(({ id, tasks, calls }) => [id, tasks, calls]),
    pass: async (ms = 0): Promise<void> => {
      await turn()
      for (let leftMs = ms; leftMs > 0; leftMs -= 1_000) {
        clock.advance(Math.min(leftMs, 1_000))
        await turn()
      }
    },
  }
}

for (const manifest of [{}, { stopTimeoutMs: 15 * MINUTE_MS }]) {
  test(`a replaced instance finishes its task, and holds up no later change (${JSON.stringify(manifest)})`, async () => {
    const { pool, specOf, run, current, finishing, pass } = await start(manifest)
    const task = run(1).beginTask('report')

    await pool.deploy(specOf(2))
    await pool.deploy(specOf(3))
    await pool.restart(specOf(3))
    await pass(19 * MINUTE_MS)
    assert.deepEqual(current(), ['shop#4 running'])
    assert.deepEqual(finishing(), [['shop#1', 1, 0]])
    assert.deepEqual(pool.taskInstances, [run(4).tasks])
    assert.deepEqual(run(1).handedOver, ['report'])
    assert.equal(run(1).hasClients, false)

    task.succeed()
    await pass()
    assert.deepEqual(await task.ended, { type: 'succeeded' })
    assert.deepEqual([finishing(), run(1).hasExited], [[], true])
  })
}

test('a call outlasts the drain timeout, but a stream does not', async () => {
  const { pool, specOf, run, finishing, pass } = await start()
  const call = run(1).beginCall()
  const deployed = pool.deploy(specOf(2))
  await pass(MINUTE_MS)
  await deployed
  assert.deepEqual(finishing(), [['shop#1', 0, 1]])

  call.resolve(null)
  await pass()
  assert.ok(run(1).hasExited)

  run(2)
    .beginCall()
    .resolve((async function* () {})())
  void pool.deploy(specOf(3))
  await pass(5_000)
  assert.ok(run(2).hasExited)
})

test('an instance that never reports the end of its task is stopped in the end', async () => {
  const { pool, specOf, run, pass } = await start()
  const task = run(1).beginTask('report')
  await pool.deploy(specOf(2))
  await pass(46 * MINUTE_MS)
  assert.deepEqual(await task.ended, INTERRUPTED)
})

test('only four old instances live on, and the oldest says why it was stopped', async () => {
  const { pool, specOf, run, finishing, pass } = await start()
  const first = run(1).beginTask('first')
  for (let generation = 2; generation <= 6; generation++) {
    await pool.deploy(specOf(generation))
    run(generation).beginTask(`task ${generation}`)
  }

  await pass()
  assert.deepEqual(await first.ended, INTERRUPTED)
  assert.deepEqual(
    finishing().map(([id]) => id),
    ['shop#2', 'shop#3', 'shop#4', 'shop#5'],
  )
  assert.match(run(1).notes.join('\n'), /more than 4 old instances[^]*Interrupting 1 task/)
})

const STOPS: Record<string, (pool: InstancePool) => Promise<unknown>> = {
  stop: (pool) => pool.stop(),
  removal: (pool) => pool.end(),
  restore: (pool) => pool.whileStopped(async () => assert.equal(pool.state().finishing, undefined)),
}
for (const [name, stop] of Object.entries(STOPS)) {
  test(`a ${name} ends an old instance within seconds`, async () => {
    const { pool, specOf, run, pass } = await start({ stopTimeoutMs: 15 * MINUTE_MS })
    const task = run(1).beginTask('report')
    await pool.deploy(specOf(2))

    const stopped = stop(pool)
    await pass(5_000)
    await stopped
    assert.deepEqual(await task.ended, INTERRUPTED)
  })
}

test('a scale-down and a move to another node let tasks finish', async () => {
  const { pool, specOf, run, finishing, pass } = await start()
  await pool.deploy(specOf(1, 2))
  const tasks = [run(1).beginTask('one'), run(2).beginTask('two')]

  await pool.deploy(specOf(1, 1))
  assert.equal(await pool.retire(), true)
  await pass(MINUTE_MS)
  assert.equal(finishing().length, 2)
  assert.deepEqual([pool.record().health, pool.record().methods, pool.state().wanted], ['stopping', [], 0])

  for (const task of tasks) task.succeed()
  await pass()
  assert.equal(await pool.retire(), false)
})

test('an instance that has to stop first serves calls while its task finishes', async () => {
  const { pool, specOf, run, current, pass } = await start(STOP_FIRST)
  const task = run(1).beginTask('report')
  const deployed = pool.deploy(specOf(2))

  await pass(50_000)
  assert.deepEqual(current(), ['shop#1 running'])
  assert.deepEqual(pool.taskInstances, [])
  assert.deepEqual(pool.state().awaitedWork, { tasks: 1, calls: 0, limitMs: MINUTE_MS })

  task.succeed()
  await deployed
  assert.deepEqual(await task.ended, { type: 'succeeded' })
  assert.deepEqual(current(), ['shop#2 running'])
})

test('that wait is limited, and is short for a rollback', async () => {
  const { pool, specOf, run, current, pass } = await start({ ...STOP_FIRST, stopTimeoutMs: 2 * MINUTE_MS })
  const first = run(1).beginTask('first')
  void pool.deploy(specOf(2))
  await pass(2 * MINUTE_MS - 1_000)
  assert.deepEqual(current(), ['shop#1 running'])
  await pass(1_000)
  assert.deepEqual([current(), await first.ended], [['shop#2 running'], INTERRUPTED])

  const second = run(2).beginTask('second')
  void pool.deploy(specOf(3), { isRollback: true })
  await pass(5_000)
  assert.deepEqual([current(), await second.ended], [['shop#3 running'], INTERRUPTED])
})

test('if the update is cancelled during that wait, the instance takes tasks again', async () => {
  const { pool, specOf, run, pass } = await start(STOP_FIRST)
  run(1).beginTask('report')
  const cancel = new AbortController()
  const deployed = pool.deploy(specOf(2), { signal: cancel.signal })

  await pass(1_000)
  cancel.abort(new Error('superseded'))
  await assert.rejects(deployed, /superseded/)
  assert.deepEqual(pool.taskInstances, [run(1).tasks])
  assert.deepEqual([run(1).tasks.count, pool.state().awaitedWork], [1, undefined])
})

test('an instance with a stuck task is replaced, and its other task finishes first', async () => {
  const { run, current, finishing, pass } = await start()
  const stuck = run(1).beginTask('stuck')
  const healthy = run(1).beginTask('healthy')

  stuck.timeOut()
  await pass(6 * MINUTE_MS)
  assert.deepEqual([current(), finishing()], [['shop#2 running'], [['shop#1', 1, 0]]])
  assert.match(run(1).notes.join(), /being replaced, because task stuck of shop\/write is still running/)

  healthy.succeed()
  assert.deepEqual([(await healthy.ended).type, (await stuck.ended).type], ['succeeded', 'failed'])
})

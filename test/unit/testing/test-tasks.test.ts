/* How a test waits for tasks, and what it sees of them. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { DAY_MS, delay, HOUR_MS } from '../../../src/base/time.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { defineService, method } from '../../../src/service/sdk/index.ts'
import { SimulatedClock, startTestProject, startTestService } from '../../../src/testing/index.ts'
import { type Handler, startWork } from '../service/tasks/support.ts'

const realWork = async (): Promise<void> => void (await Promise.all([readFile(import.meta.filename), setTimeout(5)]))

for (const [name, options] of Object.entries({ simulated: {}, real: { clock: systemClock } })) {
  test(`with a ${name} clock, a chain of tasks with one key has run when later resolves`, async (t) => {
    const seen: number[] = []
    const handler: Handler = async ({ n }, { service }) => {
      if (n < 40) await service.proxy.jobs.later.work({ n: n + 1 }, { key: 'one' })
      await realWork()
      seen.push(n)
    }
    const { client } = await startWork(t, handler, options)

    await client['work']({ n: 0 })

    assert.deepEqual(seen, [...Array.from({ length: 40 }, (_, i) => i + 1), 0])
  })

  test(`with a ${name} clock, a task that waits for a sleeping task does not hold up the test`, async (t) => {
    const handler: Handler = async ({ isChild }, { task, service }) => {
      if (isChild) return task.waitFor('go')

      const child = await task.step('queue', () => service.proxy.jobs.later.work({ isChild: true }))
      return service.tasks.result(child.task)
    }
    const { queue, tasks } = await startWork(t, handler, { ...options, ioWaitMs: HOUR_MS })

    const parent = await queue()
    const [child] = await tasks.list({ state: 'sleeping' })
    await tasks.signal(child?.task ?? '', 'go', 7)

    assert.equal(await tasks.result(parent), 7)
  })
}

test('the clock stands still while a step does real I/O', async (t) => {
  const days: number[] = []
  const { queue, clock } = await startWork(t, async (_, { task }) => {
    for (const pause of [1, 3, 7]) {
      await task.sleep(`pause ${pause}`, pause * DAY_MS)
      await task.step(`charge ${pause}`, () => realWork().then(() => days.push(clock.nowMs() / DAY_MS)))
    }
  })

  await queue()
  await clock.run(11 * DAY_MS)

  assert.deepEqual(days, [1, 4, 11])
})

test('the clock goes on for a task whose stub is waiting for it', async (t) => {
  const services = { bank: { pay: (): Promise<void> => delay(clock, 5_000).then(realWork) } }
  const handler: Handler = (_, { service }) => service.proxy.bank.pay()
  const { queue, clock, tasks } = await startWork(t, handler, { services, ioWaitMs: HOUR_MS })

  const task = await queue()
  await assert.rejects(tasks.result(task), /has no result yet: it is running/)
  await clock.run(5_000)

  assert.equal((await tasks.get(task)).state, 'succeeded')
})

test('a task for a stub is in calls at once, and reaches the stub when it is due', async (t) => {
  const sent: unknown[] = []
  const send: Handler = (_, { service }) => service.proxy.mail.later.send({ to: 'ada' }, { delayMs: DAY_MS, id: 'm1' })
  const { client, calls, clock, tasks } = await startWork(t, send, {
    services: { mail: { send: (params, { request }) => sent.push([params, request.subject]) } },
  })

  const { task } = await client['work']({}, { subject: { user: 'bo' } })
  assert.partialDeepStrictEqual(calls, [
    { service: 'mail', method: 'send', later: { task, delayMs: DAY_MS, id: 'm1' } },
  ])
  assert.deepEqual(sent, [])
  await clock.run(DAY_MS)

  assert.deepEqual(sent, [[{ to: 'ada' }, { user: 'bo' }]])
  assert.deepEqual(await tasks.list(), [
    {
      task,
      method: 'mail/send',
      params: { to: 'ada' },
      id: 'm1',
      state: 'succeeded',
      attempts: 0,
      reason: '',
      result: 1,
    },
  ])
})

test('a task that initialize queues for a sibling, and a method with on, have run when the test goes on', async (t) => {
  const seen: unknown[] = []
  const note = method({ description: '', on: 'noted', handler: (params) => realWork().then(() => seen.push(params)) })
  const early = defineService({
    name: 'early',
    description: '',
    methods: {},
    initialize: (service) => service.proxy.late.later.note({ n: 1 }),
  })
  const late = defineService({ name: 'late', description: '', methods: { note }, initialize: realWork })

  const project = await startTestProject(t, { early, late })
  assert.deepEqual(seen, [{ n: 1 }])
  await project.late.publish('noted', { n: 2 })

  assert.deepEqual(seen, [{ n: 1 }, { n: 2 }])
})

test('a failure that the test has not looked at becomes a warning', async (t) => {
  const work = method({ description: '', handler: ({ text }: { text?: string }) => Promise.reject(new Error(text)) })
  const initialize: Parameters<typeof defineService>[0]['initialize'] = async ({ proxy }) => {
    await proxy.mail.later.send()
    await proxy.jobs.later.typo()
  }
  const source = defineService({ name: 'jobs', description: '', methods: { work }, initialize })
  const { client, tasks, lines, stop } = await startTestService(t, source, { clock: new SimulatedClock() })
  await tasks.get((await client.later.work({ text: 'expected' })).task)
  await client.later.work({ text: 'overlooked' })

  const warn = t.mock.method(process, 'emitWarning', () => {})
  await stop()

  const warnings = warn.mock.calls.map(({ arguments: [message] }) => String(message)).sort()
  assert.equal(warnings.length, 3)
  assert.match(warnings.join('\n'), /jobs has no method typo.*\n.*has failed: overlooked\n.*has no stub for it/)
  assert.match(JSON.stringify(lines), /overlooked/)
  await assert.rejects(tasks.list(), /have stopped/)
})

test('a process waits for a result, and then exits quietly although a task is sleeping', async () => {
  const script = `
    import { defineService } from 'p2p-core/service'
    import { startTestService } from 'p2p-core/testing'
    const nap = { description: '', handler: ({ ms }, { task }) => task.sleep('nap', ms).then(() => ms) }
    const { client, tasks } = await startTestService(undefined, defineService({ name: 'jobs', description: '', methods: { nap } }))
    await client.later.nap({ ms: 86_400_000 })
    process.stdout.write(String(await tasks.result((await client.later.nap({ ms: 200 })).task)))`
  const flags = ['--conditions=source', '--input-type=module', '--eval', script]

  const output = await promisify(execFile)(process.execPath, flags, { cwd: import.meta.dirname })

  assert.deepEqual({ ...output }, { stdout: '200', stderr: '' })
})

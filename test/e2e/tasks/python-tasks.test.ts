/* Tasks of a Python service, on a real node. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import type { TaskInfo } from '../../../src/service/index.ts'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { isLeftOut } from '../support/left-out.ts'
import { signIn } from '../support/node-api.ts'
import { type Cleanup, eventually, makeHome, p2pRunner } from '../support/node-process.ts'
import { pythonService } from '../support/python-service.ts'
import { leavesOf, PYTHON_WORKFLOWS, resultOf, TYPESCRIPT_WORKFLOWS, WORKFLOW } from '../support/task-workflows.ts'

const skip = isLeftOut('python tools')

const METHODS = `@service_method(public=True)
def queue(self, service, method, params, options):
  try: return asyncio.run(self.proxy(**options)[service].later[method](**params))["task"]
  except (CallError, TypeError) as error: return str(error)
@service_method(public=True, timeout=120)
async def result(self, task):
  try: return await self.tasks.result(task, timeout=120)
  except CallError as error: return error.code
@service_method(public=True)
def use(self, action, arguments): return asyncio.run(getattr(self.tasks, action)(*arguments))
@service_method(public=True)
async def direct(self):
  current_task().progress(1)
  calls = [current_task().step("a", print), self.proxy(key="a").py.ping()]
  return [current_call().task.attempt, *map(str, await asyncio.gather(*calls, return_exceptions=True))]
@service_method(public=True)
def announce(self): asyncio.run(self.events.publish("announced", {}))
@service_method(on="announced")
def hear(self): self.counts["all"]["heard"] += 1

@service_method
async def careless(self):
  task = current_task()
  try: await asyncio.gather(task.wait_for("go"), return_exceptions=True)
  except Exception: self.count("caught")
  finally:
    await asyncio.sleep(0.05)
    self.count("unwound")
  return self.count("went on")
@service_method
def careless_plain(self): return run_async(self.careless())
@service_method
def careless_own_loop(self): return asyncio.run(self.careless())
@service_method
async def race(self):
  task = current_task()
  decided = asyncio.Event()
  slow = asyncio.ensure_future(task.step("slow", decided.wait))
  quick = asyncio.ensure_future(task.step("quick", lambda: None))
  done, _ = await asyncio.wait([slow, quick], return_when=asyncio.FIRST_COMPLETED)
  decided.set()
  await slow
  await task.sleep("replay", 0.01)
  return [quick in done, slow in done]
@service_method(retry={"attempts": 2, "delays": [0]})
def slow_to_unwind(self):
  task = current_task()
  async def beside():
    await task.step("first", lambda: time.sleep(0.1))
    return await task.step("second", lambda: 2)
  async def both(): return await asyncio.gather(task.step("flaky", lambda: 1 / (task.attempt - 1)), beside())
  try: return run_async(both())
  finally: time.sleep(0.5)
@service_method
async def again(self):
  task, ids = current_task(), []
  def flaky(step):
    ids.append(step.id)
    return 1 / (len(ids) // 3)
  while True:
    with contextlib.suppress(StepError):
      return [await task.step("flaky", flaky), len(set(ids)), await task.step("bound", lambda x=7: x), task.attempt]
@service_method
async def mistake(self, kind):
  task = current_task()
  self.count("run")
  with contextlib.suppress(Exception):
    if kind == "nested": await task.step("outer", lambda: asyncio.run(task.step("inner", print)))
    if kind == "twice": await asyncio.gather(task.sleep("a", 0), task.sleep("a", 0))
    if kind == "value": await task.step("a", lambda: {"b": {1}})
    if kind == "huge": await task.step("a", lambda: "x" * 9_000_000)
    if kind == "called": await task.step("a", asyncio.sleep(0))
    if kind == "duration": await task.sleep("a", "1h")
@service_method(retry={"attempts": 2, "delays": [0], "except": ["FINAL"]})
async def failing(self, is_final):
  def charge():
    self.count("run")
    raise ServiceError("FINAL", "No") if is_final else KeyError("card")
  await current_task().step("charge", charge)
@service_method
def unusual(self, is_huge) -> str:
  self.count("run")
  return "x" * 9_000_000 if is_huge else {1}

@service_method(timeout=0.2, retry={"attempts": 1})
def late(self):
  while not current_call().is_cancelled: time.sleep(0.01)
  return "done"
@service_method(timeout=0.2, retry={"attempts": 1})
async def overdue(self): await asyncio.sleep(3600)
@service_method
async def deadline(self):
  before = current_call().deadline
  await current_task().step("a", lambda: time.sleep(0.5))
  return current_call().deadline > before
@service_method
async def streaming(self):
  yield await current_task().step("a", lambda: self.count("run"))
@service_method
def streaming_plain(self):
  yield run_async(current_task().step("a", lambda: self.count("run")))
@service_method(public=True)
def forget(self): self.proxy.py.later.remember(); self.proxy(key=" " * 9999).py.later.remember()
@service_method(public=True)
async def forget_async(self): self.proxy.py.later.remember()
@service_method
def remember(self): self.counts["forgotten"]["run"] += 1
everyone = threading.Event()
@service_method
def crowd(self):
  current_task().progress({"is": "here"})
  self.everyone.wait()
@service_method(public=True)
def release(self): self.everyone.set()
@service_method(retry={"attempts": 1})
def crash(self): asyncio.run(current_task().step("exit", lambda: os._exit(1)))`

test('Python services run tasks', { skip }, async (t) => {
  const { call, queue, use, result, stateIs, runs, run } = await startShop(t)

  await t.test('generated workflows have the same effects and results as in TypeScript', async () => {
    const runners = [
      ['ts', 'flow'],
      ['py', 'flow_async'],
      ['py', 'flow_plain'],
      ['py', 'flow_own_loops'],
    ] as const

    const checks = fc.sample(WORKFLOW, 25).flatMap((actions) =>
      runners.map(async ([service, method]) => {
        const leaves = leavesOf(actions)
        const task = await queue(method, { actions }, {}, service)
        for (const leaf of leaves)
          if (leaf.kind === 'wait' && leaf.isSignalled) await use('signal', task, leaf.name, leaf.name)

        const actual = await result(task)
        const what = JSON.stringify([method, await use('get', task), actions])
        assert.deepEqual(actual, resultOf(actions), what)

        const counts = await runs(task, service)
        for (const leaf of leaves) {
          if (leaf.kind === 'step') assert.equal(counts[leaf.name], leaf.failures + 1, `${leaf.name} of ${what}`)
          // A caught failure is saved only with the next step, and a failure in another branch may come first.
          if (leaf.kind === 'caught' && actions.includes(leaf)) assert.equal(counts[leaf.name], 1, what)
        }
      }),
    )
    await Promise.all(checks)
  })

  await t.test('a task that waits has unwound, whatever it catches', async () => {
    for (const method of ['careless', 'careless_plain', 'careless_own_loop']) {
      const task = await queue(method)
      assert.deepEqual((await stateIs(task, 'sleeping')).waitsFor, ['go'])
      assert.deepEqual(await runs(task), { unwound: 1 })

      await use('signal', task, 'go')
      assert.equal(await result(task), 1)
    }
  })

  await t.test('a race keeps its winner, and a failed step can be repeated', async () => {
    assert.deepEqual(await result(await queue('race')), [true, false])
    assert.deepEqual(await result(await queue('again')), [1, 1, 7, 1])
  })

  await t.test('a failure that a thread does not catch is retried, although another branch could go on', async () => {
    assert.deepEqual(await result(await queue('slow_to_unwind')), [1, 2])
  })

  await t.test('a mistake ends the task at once, even if it is caught', async () => {
    const mistakes = {
      nested: /"inner" is inside step "outer"/,
      twice: /Two steps are named "a"/,
      value: /step "a" cannot be stored as JSON: value\.b has the type set/,
      huge: /step "a" cannot be stored as JSON: .*too large/,
      called: /needs a function to run/,
      duration: /must be a number of seconds/,
    }
    for (const [kind, reason] of Object.entries(mistakes)) {
      const task = await queue('mistake', { kind })
      assert.match((await stateIs(task, 'dead')).reason, reason)
      assert.deepEqual(await runs(task), { run: 1 })
    }
  })

  await t.test('retry decides how often a task fails, and the task keeps the real exception', async () => {
    const final = await queue('failing', { is_final: true })
    const retried = await queue('failing', { is_final: false })
    assert.deepEqual([await result(final), await result(retried)], ['P2P_TASK_FAILED', 'P2P_TASK_FAILED'])
    assert.deepEqual([await runs(final), await runs(retried)], [{ run: 1 }, { run: 2 }])
    assert.match((await stateIs(retried, 'dead')).reason, /KeyError: 'card'/)
  })

  await t.test('a result that JSON cannot hold does not repeat the task', async () => {
    for (const isHuge of [false, true]) {
      const task = await queue('unusual', { is_huge: isHuge })
      await stateIs(task, 'succeeded')
      assert.deepEqual([await result(task), await runs(task)], ['P2P_TASK_FAILED', { run: 1 }])
    }
  })

  await t.test('a timeout cancels the method, and a thread may still succeed', async () => {
    assert.equal(await result(await queue('late')), 'done')
    assert.match((await stateIs(await queue('overdue'), 'dead')).reason, /did not finish or save a step/)
    assert.equal(await result(await queue('deadline')), true)
  })

  await t.test('tasks wait for no thread, and leave those of calls free', async () => {
    const tasks = await Promise.all(Array.from({ length: 50 }, () => queue('crowd')))
    for (const task of tasks)
      await eventually(
        () => use<TaskInfo>('get', task),
        ({ progress }) => progress !== undefined,
      )

    await call('py/release')
    for (const task of tasks) assert.equal(await result(task), null)
  })

  await t.test('id, key and delay apply only to tasks, and the options of calls do not', async () => {
    const options = { id: 'once', key: 'a', delay: 3_600 }
    const task = await queue('deadline', {}, options)
    assert.equal(await queue('deadline', {}, options), task)

    const next = await queue('deadline', {}, { key: 'a' })
    assert.equal((await use<TaskInfo>('get', next)).state, 'waiting')
    assert.deepEqual([await use('cancel', task), await result(next), await use('cancel', next)], [true, true, false])

    assert.match(await queue('deadline', {}, { timeout: 1 }), /timeout does not apply to tasks/)
    assert.match(await queue('deadline', {}, { id: 7 }), /id must be a string/)
    assert.match(String(await call('py/direct')), /^0,task\.step works only in a task.*,key applies only to tasks/)
  })

  await t.test('a thread publishes an event, and a stream runs as a task', async () => {
    await call('py/announce')
    await eventually(
      () => runs('all'),
      ({ heard }) => heard === 1,
    )

    for (const method of ['streaming', 'streaming_plain']) {
      const task = await queue(method)
      assert.deepEqual([await result(task), await runs(task)], [null, { run: 1 }])
    }
  })

  await t.test('a task is queued even without await, or its refusal is logged', async () => {
    await call('py/forget')
    await call('py/forget_async')
    await eventually(
      () => runs('forgotten'),
      (counts) => counts['run'] === 2,
    )
    await eventually(
      () => run('logs', 'shop-py'),
      (text) => /ERROR.*Cannot call proxy\.py\.later\.remember: .*key/.test(text),
    )
  })

  await t.test('a task whose process dies is reported as crashed', async () => {
    const task = await queue('crash', {}, { delay: 1 })
    // A read fails while the service is restarting.
    const { attempts, reason } = await eventually(
      () => use<TaskInfo>('get', task).catch(() => ({ attempts: 0, reason: '' })),
      (info) => info.attempts > 0,
    )
    assert.equal(attempts, 1)
    assert.match(reason, /Its process crashed.*code 1/)
  })

  assert.doesNotMatch(
    await run('logs', 'shop-py'),
    /never retrieved|never awaited|was destroyed|Exception in callback|during asyncio/,
  )
})

async function startShop(cleanup: Cleanup) {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const cluster = await startCluster(cleanup, home, { workers: {}, config: { rate_limit_enabled: false } })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd })
  const services = { ts: { path: 'ts', 'healthy-for': '0s' }, py: { path: 'py', 'healthy-for': '0s' } }
  const imports = 'import asyncio, collections, contextlib, os, threading, time'

  await writeFolder(join(cwd, 'shop'), {
    'p2p.yaml': stringify({ name: 'shop', services }),
    'ts/main.ts': TYPESCRIPT_WORKFLOWS,
    'py/main.py': pythonService(`${PYTHON_WORKFLOWS}\n${METHODS}`, imports),
  })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('deploy', 'shop')

  async function call<Result>(method: string, params: object = {}): Promise<Result> {
    const request = { jsonrpc: '2.0', id: 1, method: `shop-${method}`, params }
    const { result, error } = await send<{ result: Result; error?: unknown }>(admin, 'POST', '/rpc', request)
    assert.equal(error, undefined)
    return result
  }
  const use = <Result>(action: string, ...args: unknown[]): Promise<Result> =>
    call('py/use', { action, arguments: args })

  return {
    run,
    call,
    use,
    queue: (method: string, params = {}, options = {}, service = 'py') =>
      call<string>('py/queue', { service, method, params, options }),
    result: (task: string) => call('py/result', { task }),
    runs: (task: string, service = 'py') => call<Record<string, number>>(`${service}/runs`, { task }),
    stateIs: (task: string, expected: string) =>
      eventually(
        () => use<TaskInfo>('get', task),
        ({ state }) => state === expected,
      ),
  }
}

import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { toCamelCase } from '../../../../src/base/json/field-names.ts'
import { DeployError } from '../../../../src/base/errors.ts'
import { type BuildNeeds, runBuild } from '../../../../src/builds/agent/run-build.ts'
import { OutputTail } from '../../../../src/deploy/output-tail.ts'
import { BUILD_OUTPUT, type BuildJob } from '../../../../src/builds/contract/build.ts'
import { buildStep, type BuildStepNeeds } from '../../../../src/builds/coordinator/build-step.ts'
import { chooseBuilder, noBuilderText, unmetPinProblem } from '../../../../src/builds/coordinator/choose-builder.ts'
import type { PlanNode, ServicePlan } from '../../../../src/deploy/plan/index.ts'
import { systemClock as clock } from '../../../../src/platform/index.ts'
import { buildVariables } from '../../../../src/builds/coordinator/build-variables.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

function node(nodeId: string, more: Partial<PlanNode> = {}): PlanNode {
  const role = nodeId === 'leader' ? 'coordinator' : 'worker'
  const capacity = { cpus: 1, memoryBytes: 1 }
  return {
    nodeId,
    role,
    labels: {},
    capacity,
    status: 'alive',
    awayForMs: 0,
    isDraining: false,
    ...more,
  }
}

test('a build goes to a worker without data, unless its labels say otherwise', () => {
  const nodes = [node('leader'), node('database'), node('away', { status: 'dead' }), node('free')]
  const plans = [{ data: [{ nodeId: 'database' }] }] as unknown as ServicePlan[]
  const choose = (labels: Record<string, string>) => chooseBuilder(nodes, plans, { labels, cache: '' })
  assert.deepEqual(
    [choose({}), choose({ node: 'database' }), choose({ node: 'away' })],
    ['free', 'database', undefined],
  )
  assert.equal(chooseBuilder(nodes, plans, { labels: {}, cache: '', cachedOn: 'database' }), 'database')
  assert.match(noBuilderText({ size: 'large' }, {}), /labels size=large: correct "build\.label"/)
})

test('a pinned version is refused only if every builder is known to have another', () => {
  const pins = [{ runtime: 'python', range: '3.10', file: 'runtime.txt', title: 'Python 3.10' }]
  const problemWith = (runtimes?: Record<string, string>): string | undefined =>
    unmetPinProblem([{ runtimes: { python: '3.11' } }, { runtimes }], { pins })

  assert.match(problemWith({ python: '3.12' }) ?? '', /^runtime\.txt asks for Python 3\.10, .* have 3\.11 and 3\.12\./)
  for (const runtimes of [{ python: '3.10' }, { python: 'unknown' }, undefined])
    assert.equal(problemWith(runtimes), undefined)
})

test('a build of Python goes to a node without pip only if all lack it', () => {
  const bare = node('bare', { lacksPip: true })
  const choose = (nodes: PlanNode[], line: string) =>
    chooseBuilder(nodes, [], { labels: {}, cache: '', cachedOn: 'bare', build: { commands: [{ line, folder: '' }] } })
  assert.equal(choose([bare, node('full')], 'python3 .p2p/setup/environment.py create'), 'full')
  assert.equal(choose([bare, node('full')], 'npm ci'), 'bare')
  assert.equal(choose([bare], 'pip install .'), 'bare')
})

test('a build goes to a suspected node only if no other can build it', () => {
  const nodes = [node('slow', { status: 'suspect' }), node('free'), node('away', { status: 'dead' })]
  const choose = (labels: Record<string, string>) => chooseBuilder(nodes, [], { labels, cache: '', cachedOn: 'slow' })
  assert.deepEqual([choose({}), choose({ node: 'slow' }), choose({ node: 'away' })], ['free', 'slow', undefined])
})

test('a build goes to the node that will run it, if that has memory to spare', () => {
  const data = [{ nodeId: 'runner', instances: 1 }]
  const plans = [
    { data, nodes: [], deployments: [{ generation: 1, reserve: { memoryMb: 512 } }], generation: 1, rollout: {} },
  ] as unknown as ServicePlan[]
  const choose = (gigabytes: number, withData: boolean, build = {}) => {
    const runner = node('runner', { role: 'coordinator', capacity: { cpus: 1, memoryBytes: gigabytes * 2 ** 30 } })
    return chooseBuilder([node('free'), runner], withData ? plans : [], {
      labels: {},
      cache: '',
      runsOn: ['runner'],
      build,
    })
  }
  assert.deepEqual([choose(2, false), choose(4, true)], ['runner', 'runner'])
  assert.deepEqual([choose(1, false), choose(2, true), choose(2, false, { memoryMb: 3_000 })], ['free', 'free', 'free'])
})

test('a build goes to an idle node before it queues, and then to the shortest queue', () => {
  const nodes = [node('leader'), node('database'), node('free')]
  const plans = [{ data: [{ nodeId: 'database' }] }] as unknown as ServicePlan[]
  const busy: (string | undefined)[] = []
  while (busy.length < 5) busy.push(chooseBuilder(nodes, plans, { labels: {}, cache: '' }, busy))
  assert.deepEqual(busy, ['free', 'leader', 'database', 'free', 'leader'])
})

/** Starts these builds, numbered from 1, on the stubs of two nodes. Each runs until it is ended. */
function startBuilds(t: TestContext, steps: readonly object[]) {
  const time = new ManualClock()
  const nodes = [node('a'), node('b')]
  const queues: Record<string, Set<string>> = { a: new Set(), b: new Set() }
  const ending = new Set<string>()
  const call = async (
    method: string,
    { id, job }: { id: string; job: BuildJob },
    _context: unknown,
    nodeId: string,
  ) => {
    const queue = queues[nodeId] as Set<string>
    if (method.endsWith('end_build')) return queue.delete(id)
    const [first] = queue.add(job.id)
    await setImmediate()
    return {
      state: ending.has(job.id) ? 'failed' : first === job.id ? 'running' : 'waiting',
      log: { lines: [], total: 0 },
    }
  }
  const runner = buildStep({
    clock: time,
    random: { bytes: (count: number) => new Uint8Array(count) },
    identity: { nodeId: 'leader' },
    calls: { call },
    state: { plans: () => [] },
    reconciler: { planNodes: () => nodes },
    isPreview: () => false,
  } as unknown as BuildStepNeeds)
  const step = { built: 'web', cache: '', labels: {}, secrets: [], build: { commands: [] } }
  const context = { signal: new AbortController().signal, save() {}, report() {}, waitFor: (work: unknown) => work }
  const builds = steps.map((own, index) =>
    runner.run(
      { ...step, ...own } as never,
      { ...context, operation: () => ({ id: index + 1, atMs: 0, steps: [] }) } as never,
    ),
  )
  const placed = async (): Promise<string[]> => {
    for (let turn = 0; turn < 10; turn++) await setImmediate()
    return Object.values(queues)
      .map((queue) => [...queue].map((id) => id[0]).join())
      .sort()
  }
  const end = (id: number): void => void ending.add(`${id}.0.web`)

  t.after(() => {
    for (const index of steps.keys()) end(index + 1)
    return Promise.all(builds)
  })
  return { time, nodes, queues, placed, end }
}

test('builds that start together take different nodes, and one that waits moves to the first that is free', async (t) => {
  const { placed, end } = startBuilds(t, [{}, {}, {}])
  assert.deepEqual(await placed(), ['1,3', '2'])

  end(2)
  assert.deepEqual(await placed(), ['1', '3'])
})

test('a build waits a minute for the node with its cache, and then moves to an idle one', async (t) => {
  const { time, placed } = startBuilds(t, [{ cachedOn: 'a' }, { cachedOn: 'a' }])
  await placed()

  time.advance(59_000)
  assert.deepEqual(await placed(), ['', '1,2'])

  time.advance(1_000)
  assert.deepEqual(await placed(), ['1', '2'])
})

for (const [status, builder] of [
  ['alive', 'a'],
  ['dead', 'b'],
] as const) {
  test(`a build whose cache is on a suspected node starts once that is known to be ${status}`, async (t) => {
    const { time, nodes, queues, placed } = startBuilds(t, [{ cachedOn: 'a' }])
    nodes[0] = node('a', { status: 'suspect' })
    assert.deepEqual(await placed(), ['', ''])

    nodes[0] = node('a', { status })
    time.advance(1_000)
    await placed()
    assert.equal(queues[builder]?.size, 1)
  })
}

test('layers are copied together and before the bundle, and a failure waits for those in flight', async () => {
  const layers = ['a', 'b'].map((name) => ({ digest: name.repeat(64), diffId: name.repeat(64), sizeBytes: 1 }))
  const files = [...layers, { digest: 'c'.repeat(64), sizeBytes: 1 }]
  const collect = async (corrupted?: string): Promise<string> => {
    const events: string[] = []
    const uploads = {
      findLayers: () => [],
      async begin({ digest }: { digest: string }) {
        events.push(`begin ${digest[0]}`)
        return { offset: 1 }
      },
      async commit(digest: string) {
        if (digest[0] === corrupted) throw new DeployError('P2P_BUNDLE_INVALID', 'it is corrupted')
        await setImmediate()
        events.push(`commit ${digest[0]}`)
      },
    }
    const runner = buildStep({
      clock,
      random: { bytes: (count: number) => new Uint8Array(count) },
      identity: { nodeId: 'leader' },
      calls: { call: async () => ({ state: 'succeeded', log: { lines: [], total: 0 }, files }) },
      state: { plans: () => [] },
      reconciler: { planNodes: () => [node('a')] },
      artifacts: { uploads, get() {} },
      isPreview: () => false,
    } as unknown as BuildStepNeeds)
    const step = { built: 'web', cache: '', labels: {}, secrets: [], build: { commands: [] } }
    const context = { signal: new AbortController().signal, save() {}, report() {}, waitFor: (work: unknown) => work }
    const { state } = await runner.run(
      step as never,
      { ...context, operation: () => ({ id: 1, atMs: 0, steps: [] }) } as never,
    )
    return [...events, state].join(', ')
  }
  assert.equal(await collect(), 'begin a, begin b, commit a, commit b, begin c, commit c, succeeded')
  assert.equal(await collect('a'), 'begin a, begin b, commit b, failed')
})

test('the copy of a finished build continues after closed connections, until it makes no more progress', async () => {
  const collect = async (bytesPerAttempt: number): Promise<string> => {
    const time = new ManualClock()
    const files = [{ digest: 'c'.repeat(64), sizeBytes: 4 }]
    let offset = 0
    let attempts = 0
    const uploads = {
      findLayers: () => [],
      begin: async () => ({ offset }),
      async append() {
        attempts++
        offset += bytesPerAttempt
        time.advance(100_000)
        throw new Error('The connection was closed')
      },
      async commit() {},
    }
    const runner = buildStep({
      clock: time,
      random: { bytes: (count: number) => new Uint8Array(count) },
      identity: { nodeId: 'leader' },
      calls: { call: async () => ({ state: 'succeeded', log: { lines: [], total: 0 }, files }) },
      state: { plans: () => [] },
      reconciler: { planNodes: () => [node('a')] },
      artifacts: { uploads, get() {} },
      isPreview: () => false,
    } as unknown as BuildStepNeeds)
    const step = { built: 'web', cache: '', labels: {}, secrets: [], build: { commands: [] } }
    const context = { signal: new AbortController().signal, save() {}, report() {}, waitFor: (work: unknown) => work }
    const result = runner.run(step as never, { ...context, operation: () => ({ id: 1, atMs: 0, steps: [] }) } as never)

    for (;;) {
      const ended = await Promise.race([result, setImmediate()])
      if (ended) return `${ended.state} after ${attempts}`
      time.advance(1_000)
    }
  }
  assert.equal(await collect(1), 'succeeded after 4')
  assert.equal(await collect(0), 'failed after 2')
})

test("a build's arguments keep their names on the way through the API", () => {
  const image = { args: { http_proxy: 'a', NODE_ENV: 'b' }, labels: {} }
  assert.deepEqual(toCamelCase({ image }), { image })
})

test('a build is stopped before the disk is full, and its files are removed', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'p2p-builds-'))
  t.after(() => rmSync(root, { recursive: true, force: true }))
  const directory = join(root, 'builds/shop')
  const needs = {
    clock,
    disk: async () => ({ totalBytes: 1e12, freeBytes: existsSync(directory) ? 1e8 : 1e11 }),
    fetchBundle: (_digest: string, signal: AbortSignal) =>
      new Promise<void>((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
  } as unknown as BuildNeeds
  const job = { folder: '', secrets: {}, timeoutMs: 60_000 } as BuildJob
  const place = { directory, log: new OutputTail(clock, BUILD_OUTPUT, () => {}), cancelled: t.signal }
  await assert.rejects(runBuild(needs, job, place), /the disk is almost full .*Free up space/)
  assert.ok(!existsSync(directory))
})

test('a build gets stand-ins for databases, and no other placeholder or secret', () => {
  const own = {
    env: { TITLE: 'a', MODE: 'run', DB_PORT: '{uses:db.port}', API: 'http://{uses:api}', FILES: '{volume:files}' },
    uses: { db: 'shop-db:sql', api: 'shop-api:http' },
    secrets: { KEY: 'shop/key', TOKEN: 'shop/token', 'db.password': 'shop/db.password' },
  }
  const manifest = {
    env: { URL: 'mysql://{secret:db.user}:{secret:db.password|url}@{uses:db}/app', MIXED: '{secret:KEY}@{uses:db}' },
  }
  const build = { env: { MODE: 'build' }, secrets: { TOKEN: 'shop/token' } }
  const { env, withheld } = buildVariables(own, manifest, build, (service) => service === 'shop-db')
  assert.deepEqual(env, {
    DB_PORT: '1',
    MODE: 'build',
    TITLE: 'a',
    URL: 'mysql://none:none@no-database-during-build.invalid:1/app',
  })
  assert.deepEqual(withheld.sort(), ['API', 'FILES', 'KEY', 'MIXED'])
  assert.deepEqual(buildVariables(own, manifest, { image: { args: {}, labels: {} } }, () => true).env, {})
})

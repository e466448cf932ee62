import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test, type TestContext } from 'node:test'
import { Semaphore } from '../../../src/base/async/semaphore.ts'
import { codeOf } from '../../../src/base/errors.ts'
import { type Logger, silentLogger } from '../../../src/base/logging/log.ts'
import { ProjectIndex, withoutPreview } from '../../../src/base/services/project-index.ts'
import { DAY_MS, HOUR_MS } from '../../../src/base/time.ts'
import { pruneCaches } from '../../../src/builds/build-caches.ts'
import { ArtifactRepository } from '../../../src/bundles/store/artifact-repository.ts'
import { ArtifactStore } from '../../../src/bundles/store/artifact-store.ts'
import { RouteCounter } from '../../../src/gateway/process/route-counter.ts'
import { RouteHistory } from '../../../src/gateway/route-history.ts'
import { systemClock, systemFiles } from '../../../src/platform/index.ts'
import { previewProjectOf } from '../../../src/pushes/contract/previews.ts'
import { LogBudget } from '../../../src/runtime/processes/output/log-budget.ts'
import { LogStore, storeThreads } from '../../../src/telemetry/coordinator/index.ts'
import { LogSpool, LogMemory } from '../../../src/telemetry/index.ts'
import { LineWriter } from '../../../src/telemetry/logs/thread/writer.ts'
import type { LineRow } from '../../../src/telemetry/logs/thread/messages.ts'
import { CALLS } from '../../../src/telemetry/metrics/call-values.ts'
import { HistoryTable } from '../../../src/telemetry/metrics/history-table.ts'
import { EventTable } from '../../../src/telemetry/timeline/thread/event-table.ts'
import { simulatedSigner } from '../../../src/testing/index.ts'
import { fc } from '../../support/fast-check.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { bundleOf, chunksOf, CLUSTER, COORDINATOR, honest, sha256 } from '../bundles/archive/support.ts'
import { world } from '../bundles/store/support.ts'
import { ALL, entry } from '../telemetry/logs/support.ts'

/*
 * The project "my-bakery" exhausts each shared store and queue in turn. It spreads its load over so many services, previews and nodes that each
 * holds less than the one service of "my-shop", whose name starts with the same word.
 */

const QUIET = 'my-shop-web'
const THREADS = storeThreads(new URL('../../../src/telemetry/logs/thread/main.ts', import.meta.url))
const NOW_MS = 1_770_000_000_000

const FLOODS = fc
  .sample(
    fc.record({
      services: fc.integer({ min: 5, max: 12 }),
      previews: fc.integer({ min: 4, max: 10 }),
      nodes: fc.integer({ min: 1, max: 3 }),
      characters: fc.integer({ min: 300, max: 2_000 }),
      seed: fc.nat(),
    }),
    2,
  )
  .map(({ services, previews, ...rest }) => {
    const names = Array.from({ length: previews }, (_, at) => previewProjectOf('my-bakery', `b${at}`))
    const owners = ['my-bakery', ...names].flatMap((project) =>
      Array.from({ length: services }, (_, at) => [`${project}-s${at}`, project] as const),
    )
    const index = new ProjectIndex([[QUIET, 'my-shop'], ...owners])
    const ownerAt = (at: number) => owners[at % owners.length] ?? assert.fail()
    return { ...rest, owners, index, projects: () => index, ownerAt, noisy: (at: number) => ownerAt(at)[0] }
  })

function eachFlood(title: string, check: (flood: (typeof FLOODS)[number], t: TestContext) => unknown): void {
  test(title, async (t) => {
    for (const flood of FLOODS) await check(flood, t)
  })
}

const times = <Item>(count: number, item: (at: number) => Item): Item[] =>
  Array.from({ length: count }, (_, at) => item(at))

eachFlood('the log store deletes only the noisy project’s lines, and says so in its log', async (flood, t) => {
  const warned = new Set<string>()
  const log: Logger = { ...silentLogger, child: (name) => ({ ...silentLogger, warning: () => void warned.add(name) }) }
  const bytesMax = 2 ** 21
  const store = new LogStore(
    { clock: systemClock, files: systemFiles, log, openThread: THREADS, projects: flood.projects },
    { directory: temporaryDirectory(t, 'p2p-noisy-'), retentionMs: DAY_MS, bytesMax },
  )
  await store.start(new AbortController().signal)
  t.after(() => store.stop())
  const message = 'x'.repeat(flood.characters)
  let first = 1
  const send = (node: number, services: string[]) => {
    // Every other line is a gateway's, about a request.
    const lines = services.map((service, at) =>
      at % 2 === 0
        ? { level: 'INFO', logger_name: `Service.${service}.db`, message }
        : { level: 'INFO', logger_name: 'Requests', message, fields: JSON.stringify({ service }) },
    )
    const batch = { epoch: '00000000000000aa', first, lost: 0, sentAtMs: Date.now(), lines }
    first += lines.length
    return store.add(`n${node}`, batch)
  }
  const quietLines = Math.floor(bytesMax / 8 / flood.characters)
  await send(
    0,
    times(quietLines, () => QUIET),
  )
  for (let sent = 0; sent * flood.characters < 2 * bytesMax; sent += 400)
    await send(
      sent % flood.nodes,
      times(400, (at) => flood.noisy(sent + at)),
    )
  assert.ok(store.stats().removed > quietLines)
  assert.equal(store.stats().total, store.stats().added - store.stats().removed)
  assert.ok(store.stats().total * flood.characters < bytesMax)
  assert.equal((await store.query({ within: [QUIET] }, { limit: 1 })).total, quietLines)
  assert.ok(warned.has(`Service.${flood.noisy(0)}`) && !warned.has(`Service.${QUIET}`))
})

test('a log that an older release has written and pruned is counted before anything is deleted', (t) => {
  const path = join(temporaryDirectory(t, 'p2p-noisy-'), 'lines.db')
  const projects = new ProjectIndex([
    [QUIET, 'my-shop'],
    ['bakery', undefined],
  ])
  let cursor = 0
  const commit = (writer: LineWriter, service: string, count: number) => {
    const rows = times(count, (): LineRow => [++cursor, 'n', cursor, 1, 1, 0, 1, `Service.${service}`, 'x', '{}', ''])
    return writer
      .commit({ jobs: [{ nodeId: 'n', epoch: 'a', last: cursor, rows }], projects: projects.projects })
      .evictions.map((each) => each.service)
  }
  const inFile = (sql: string) => {
    using db = new DatabaseSync(path)
    return db.prepare(sql).all()
  }
  const quietLines = () => inFile(`SELECT count(*) AS n FROM lines WHERE logger = 'Service.${QUIET}'`)[0]?.['n']
  const reopened = (bytesMax: number, use: (writer: LineWriter) => void): void => {
    const writer = new LineWriter({ path, bytesMax })
    use(writer)
    writer.close()
  }
  reopened(2 ** 30, (writer) => [commit(writer, QUIET, 11_000), commit(writer, 'bakery', 24_000)])
  for (const table of ['shares', 'shares_progress']) inFile(`DROP TABLE ${table}`)
  reopened(2 ** 20, (writer) => {
    const evicted = times(6, () => commit(writer, 'bakery', 1))
    assert.deepEqual([evicted[0], evicted[5]], [[], ['bakery']])
  })
  assert.equal(quietLines(), 11_000)
  // After a downgrade, the older release inserts and deletes without updating the counts.
  inFile(`INSERT INTO lines VALUES (${++cursor}, 1, 0, 1, 1, 0, 1, 'Requests', 'x', 'not JSON', '')`)
  inFile("DELETE FROM lines WHERE logger = 'Service.bakery' AND id < 25000")
  reopened(2 ** 19, (writer) => {
    const evicted = times(30, () => commit(writer, 'bakery', 1)).flat()
    assert.ok(evicted.includes('bakery') && evicted.includes(QUIET), 'eviction continues past the stale counts')
  })
})

eachFlood('during an outage the spool drops only the noisy project’s lines, and reports how many', async (flood) => {
  const { clock, disk, random } = world(flood.seed)
  const needs = { clock, random, files: disk, log: () => silentLogger, projects: flood.projects }
  const spool = new LogSpool(needs, { directory: '/spool', bytesMax: 2 ** 20 })
  await spool.start()
  const count = Math.ceil((3 * 2 ** 20) / flood.characters / 100) * 100
  for (let at = 0; at < count; at++) {
    if (at % 100 === 0) {
      spool.sink(entry('paid', { logger: `Service.${QUIET}` }))
      await clock.run(1)
    }
    spool.sink(entry('x'.repeat(flood.characters), { logger: `Service.${flood.noisy(at)}` }))
  }
  const lines: { logger_name: string; fields?: string }[] = []
  for (let round = 0; round < 2; round++) {
    for (let batch = await spool.read(ALL); batch; batch = await spool.read(ALL)) {
      assert.equal(batch.lost, 0)
      lines.push(...batch.lines.map((line) => JSON.parse(line) as (typeof lines)[number]))
      spool.acknowledge(batch.first + batch.lines.length - 1)
    }
    await clock.run(10_000)
  }
  const noisy = lines.filter((line) => line.logger_name !== `Service.${QUIET}`)
  assert.equal(lines.length - noisy.length, count / 100)
  const accounted = noisy.map(({ fields = '{"lines":1}' }) => (JSON.parse(fields) as { lines: number }).lines)
  assert.ok(noisy.length < count / 2)
  assert.equal(
    accounted.reduce((sum, each) => sum + each),
    count,
  )
  await spool.stop()
})

test('a coordinator that is down makes the others lose no lines from the spool', async () => {
  const { clock, disk, random } = world(1)
  const spool = new LogSpool(
    { clock, random, files: disk, log: () => silentLogger },
    { directory: '/spool', bytesMax: 2 ** 18 },
  )
  await spool.start()
  spool.keepCursors(['up', 'down'])
  for (let round = 0; round < 40; round++) {
    times(20, () => spool.sink(entry('x'.repeat(1_000), { logger: `Service.${QUIET}` })))
    assert.equal((await spool.read(ALL, 'up'))?.lines.length, 20)
    spool.acknowledge((round + 1) * 20, 'up')
    await clock.run(1)
  }
  await spool.stop()
})

eachFlood('a node keeps the quiet project’s lines in memory', (flood) => {
  const memory = new LogMemory({ max: 500, projects: flood.projects })
  times(150, (at) => memory.sink(entry(`paid ${at}`, { logger: `Service.${QUIET}` })))
  times(2_000, (at) => memory.sink(entry('x'.repeat(flood.characters), { logger: `Service.${flood.noisy(at)}` })))
  assert.equal(memory.find({ service: QUIET }, { offset: 0, limit: 1 }).total, 150)
  assert.equal(memory.find({}, { offset: 0, limit: 1 }).total, memory.count)
  assert.ok(memory.count <= 500)
})

eachFlood('the quiet project keeps its half of a node’s log rate', (flood) => {
  const clock = new ManualClock()
  const budget = new LogBudget(clock, flood.projects)
  const passed = (service: string, lines: number) =>
    times(lines, () => budget.of(service).take(10)).filter(Boolean).length
  for (let second = 0; second < 5; second++, clock.advance(1_000)) {
    const noisy = flood.owners.reduce(
      (sum, [service]) => sum + passed(service, Math.ceil(30_000 / flood.owners.length)),
      0,
    )
    assert.equal(passed(QUIET, 4_000), 4_000)
    if (second === 4) assert.ok(noisy <= 16_000)
  }
})

eachFlood('the timeline deletes only the noisy project’s events', (flood, t) => {
  const table = new EventTable({ path: join(temporaryDirectory(t, 'p2p-noisy-'), 'events.db') })
  t.after(() => table.close())
  const event = (service?: string) =>
    ({
      timeMs: 1,
      type: 'service-crashed',
      kind: 'health',
      severity: 'warning',
      title: 'crashed',
      ...(service !== undefined && { service }),
    }) as never
  const events = [event(), ...times(2_000, () => event(QUIET)), ...times(21_000, (at) => event(flood.noisy(at)))]
  table.commit({ events, states: [], projects: flood.index.projects })
  const left = table.query({ filter: {}, limit: 30_000, before: undefined }).events
  assert.equal(left.length, 20_000)
  assert.equal(left.filter(({ service = QUIET }) => service === QUIET).length, 2_001)
})

eachFlood('a full table of metrics keeps the quiet project’s idle history, and takes its new one', (flood) => {
  const table = new HistoryTable(CALLS, 20, () => (name) => flood.index.of(name))
  table.add(QUIET, NOW_MS, [])
  for (const atMs of [NOW_MS, NOW_MS + 2 * HOUR_MS]) for (const [service] of flood.owners) table.add(service, atMs, [])
  table.add('my-shop-worker', NOW_MS + 2 * HOUR_MS, [])
  const names = [...table.all()].map(([name]) => name)
  assert.deepEqual([names.length, names.filter((name) => name.startsWith('my-shop'))], [20, [QUIET, 'my-shop-worker']])
})

eachFlood('a gateway lists the quiet project’s routes', ({ owners }) => {
  const counter = new RouteCounter()
  const history = new RouteHistory({ nowMs: () => 0 })
  // A gateway knows no projects, and goes by the first word of a service's name.
  const services = new Map([
    ...owners.map(([service]) => [`${service}.example`, service] as const),
    ['shop.example', 'shop-web'],
  ])
  history.setHosts(new Set(services.keys()), services)
  const word = (at: number): string => String.fromCharCode(97 + (at % 26), 97 + Math.floor(at / 26))
  for (let report = 0; report < 6; report++) {
    for (const [host, service] of [...services].slice(report * 4))
      times(
        service === 'shop-web' ? 80 : 100,
        (at) => counter.of(host, `GET /${word(at)}/${word(at)}`, 200, service).requests++,
      )
    history.add(counter.take())
  }
  assert.equal(history.of('shop.example', 60_000).routes.filter(([route]) => route.startsWith('GET')).length, 80)
})

eachFlood('a queue serves the quiet project after at most one waiting task of the noisy one', async (flood) => {
  const queue = new Semaphore(1)
  const served: string[] = []
  const run = (project: string): Promise<unknown> =>
    queue.run(async () => served.push(withoutPreview(project)), undefined, withoutPreview(project))
  await Promise.all([...flood.owners.map(([, project]) => run(project)), run('my-shop'), run('my-shop')])
  assert.deepEqual([served.indexOf('my-shop'), served.lastIndexOf('my-shop')], [2, 4])
})

eachFlood('the quiet project keeps its older and larger build cache', async (flood, t) => {
  const root = temporaryDirectory(t, 'p2p-noisy-')
  for (const [name, project] of [[QUIET, 'my-shop'] as const, ...flood.owners]) {
    mkdirSync(join(root, name))
    writeFileSync(join(root, name, 'project'), project)
    writeFileSync(join(root, name, 'size'), name === QUIET ? '40' : '10')
  }
  utimesSync(join(root, QUIET, 'size'), new Date(), new Date(Date.now() - DAY_MS))
  await pruneCaches(root, Date.now(), 100)
  assert.deepEqual([readdirSync(root).length, readdirSync(root).includes(QUIET)], [7, true])
})

eachFlood('the quiet project can still upload, and keeps its old bundles', async (flood) => {
  const { clock, disk, random } = world(flood.seed)
  const store = new ArtifactStore(
    { files: disk, clock, log: silentLogger, projects: flood.projects },
    { directory: '/artifacts', bytesMax: 200_000 },
  )
  await store.start()
  const repository = new ArtifactRepository(
    { store, signer: simulatedSigner(COORDINATOR), clock, log: silentLogger },
    { cluster: CLUSTER },
  )
  const upload = async (service: string, project?: string): Promise<string> => {
    const { manifest, entries } = honest([{ path: 'data.bin', content: random.bytes(8_000) }])
    const bytes = bundleOf({
      entries,
      manifest: { ...manifest, service, manifest: { name: service, version: '1.2.3', kind: 'process' } },
    })
    const digest = sha256(bytes)
    await repository.begin({ digest, sizeBytes: bytes.length, project })
    await repository.append(digest, 0, chunksOf(bytes))
    await repository.commit(digest)
    return digest
  }
  const old = [await upload(QUIET), await upload(QUIET)]
  for (const isLimited of [true, false])
    await assert.rejects(async () => {
      for (let at = 0; ; at++) await upload(flood.noisy(at), isLimited ? flood.ownerAt(at)[1] : undefined)
    }, /project my-bakery has used its share/)
  await upload(QUIET, 'my-shop')
  await clock.run(10 * 60_000)
  assert.ok((await store.makeRoom(new Set())).length > 5)
  assert.ok(old.every((digest) => store.has(digest)))
  const begin = (at: number, project: string) =>
    repository.begin({ digest: sha256(Buffer.from(`${at}${project}`)), sizeBytes: 1, project })
  const begun = await Promise.allSettled(times(20, (at) => begin(at, flood.ownerAt(at * 7)[1])))
  assert.ok(begun.some((each) => each.status === 'rejected' && codeOf(each.reason) === 'P2P_ARTIFACT_BUSY'))
  await begin(0, 'my-shop')
  await repository.stop()
})

import assert from 'node:assert/strict'
import { readdirSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { describe, test, type TestContext } from 'node:test'
import { codeOf, StorageError } from '../../../../src/base/errors.ts'
import type { Clock } from '../../../../src/base/time.ts'
import type { LogFilter, LogLine, LogReader } from '../../../../src/telemetry/contract/log-line.ts'
import { systemClock, systemFiles } from '../../../../src/platform/index.ts'
import {
  LogStore,
  type LogStoreOptions,
  type OpenThread,
  storeThreads,
} from '../../../../src/telemetry/coordinator/index.ts'
import { lineMatcher, type ReceivedBatch } from '../../../../src/telemetry/index.ts'
import type { LineRow } from '../../../../src/telemetry/logs/thread/messages.ts'
import { LineWriter } from '../../../../src/telemetry/logs/thread/writer.ts'
import { withBadPart } from '../../../support/bad-parts.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'
import { fc } from '../../../support/fast-check.ts'

const EPOCH = '00000000000000aa'
const DAY_MS = 86_400_000
const THREADS = storeThreads(new URL('../../../../src/telemetry/logs/thread/main.ts', import.meta.url))

/** Wraps the real threads and calls `before` ahead of each request. If `before` throws, the request fails with that error. */
function threadsAskedAfter(before: (type: string) => Promise<void>): OpenThread {
  return (kind, directory) => {
    const thread = THREADS(kind, directory)
    const ask = thread.ask.bind(thread) as (type: string, request: unknown) => Promise<never>
    return {
      get pending() {
        return thread.pending
      },
      end: () => thread.end(),
      ask: (type: string, request: unknown) => before(type).then(() => ask(type, request)),
    }
  }
}

function folder(t: TestContext): string {
  const directory = temporaryDirectory(t, 'p2p-log-store-')
  return join(directory, 'logs')
}

async function openStore(
  t: TestContext,
  options: Partial<LogStoreOptions> & {
    openThread?: OpenThread
    log?: RecordingLogger
    nowMs?: () => number
    timers?: Partial<Clock>
  } = {},
): Promise<LogStore> {
  const {
    openThread = THREADS,
    log = new RecordingLogger(),
    nowMs = () => 1_770_000_000_000,
    timers,
    ...rest
  } = options
  const clock = { ...systemClock, wallMs: nowMs, ...timers }
  const store = new LogStore(
    { clock, files: systemFiles, log, openThread },
    { directory: folder(t), retentionMs: 30 * DAY_MS, bytesMax: 2 ** 30, ...rest },
  )
  await store.start(new AbortController().signal)
  t.after(() => store.stop())
  return store
}

function batch(
  first: number,
  messages: readonly (string | object)[],
  more: Partial<ReceivedBatch> = {},
): ReceivedBatch {
  const lines = messages.map((message) => {
    const line = typeof message === 'string' ? { message } : message
    return { timestamp: 1_770_000_000_000, level: 'INFO', logger_name: 'Test', ...line }
  })
  return { epoch: EPOCH, first, lost: 0, sentAtMs: 1_770_000_000_000, lines, ...more }
}

const range = (from: number, to: number): string[] =>
  Array.from({ length: to - from + 1 }, (_, i) => `line ${from + i}`)

/** All lines that match, oldest first. */
async function all(store: LogReader, filter: LogFilter = {}): Promise<LogLine[]> {
  const lines: LogLine[] = []
  let before: number | undefined
  for (;;) {
    const page = await store.query(filter, { limit: 500, before })
    if (page.lines.length === 0) return lines.toReversed()
    lines.push(...page.lines)
    before = page.lines.at(-1)?.cursor
  }
}

const messagesOf = (lines: readonly LogLine[]): string[] => lines.map(({ message }) => message)

async function take(groups: AsyncIterable<readonly LogLine[]>, count: number): Promise<LogLine[]> {
  const lines: LogLine[] = []
  for await (const group of groups) {
    lines.push(...group)
    if (lines.length >= count) break
  }
  return lines
}

describe('the log store', () => {
  test("stores each line once and in its node's order, even when resent", async (t) => {
    const store = await openStore(t)
    assert.deepEqual(await store.add('w1', batch(1, range(1, 5))), { added: 5, total: 5 })
    assert.deepEqual(await store.add('w1', batch(1, range(1, 5))), { added: 0, total: 5 })
    assert.deepEqual(await store.add('w1', batch(4, range(4, 8))), { added: 3, total: 8 })
    assert.deepEqual(await store.add('w2', batch(1, ['other'])), { added: 1, total: 1 })
    const lines = await all(store, { nodeId: 'w1' })
    assert.deepEqual(messagesOf(lines), range(1, 8))
    assert.deepEqual(
      lines.map(({ seq }) => seq),
      [1, 2, 3, 4, 5, 6, 7, 8],
    )
    assert.equal(store.stats().duplicates, 7)
  })

  test('deduplicates concurrent batches from many nodes', async (t) => {
    const store = await openStore(t)
    const nodes = Array.from({ length: 20 }, (_, i) => `w${i}`)
    await Promise.all(
      nodes.flatMap((node) => [1, 51, 51, 101].map((first) => store.add(node, batch(first, range(first, first + 49))))),
    )
    for (const node of nodes) assert.deepEqual(messagesOf(await all(store, { nodeId: node })), range(1, 150))
    assert.equal((await all(store)).length, 3_000)
  })

  test('deduplicates after a restart, and never reuses a cursor', async (t) => {
    const directory = folder(t)
    const first = await openStore(t, { directory })
    await first.add('w1', batch(1, range(1, 3)))
    const cursors = (await all(first)).map(({ cursor }) => cursor)
    assert.equal(await first.clear(), 3)
    await first.stop()
    const second = await openStore(t, { directory })
    await second.add('w1', batch(2, range(2, 4)))
    const lines = await all(second)
    assert.deepEqual(messagesOf(lines), ['line 4'], 'cleared lines do not reappear')
    assert.ok((lines[0]?.cursor ?? 0) > Math.max(...cursors))
  })

  test('shows a gap for lost lines, but not for lines that were in fact stored', async (t) => {
    const store = await openStore(t)
    await store.add('w1', batch(1, range(1, 2)))
    await store.add('w1', batch(103, ['after'], { lost: 100 }))
    await store.add('w1', batch(103, ['after'], { lost: 100 }))
    await store.add('w1', batch(104, ['new run'], { lost: 50, epoch: '00000000000000bb' }))
    assert.deepEqual(messagesOf(await all(store)), [
      'line 1',
      'line 2',
      '100 log lines are missing here: the node lost them',
      'after',
      'new run',
    ])
    assert.equal(store.stats().lost, 100)
  })

  test("accepts a node's new run from its first line, and evicts runs only after many newer ones", async (t) => {
    const store = await openStore(t)
    for (let run = 0; run < 30; run++) {
      const epoch = run.toString(16).padStart(16, '0')
      await store.add('w1', batch(1, [`run ${run}`], { epoch }))
      await store.add('w1', batch(1, [`run ${run}`], { epoch }))
    }
    assert.deepEqual(
      messagesOf(await all(store)),
      Array.from({ length: 30 }, (_, run) => `run ${run}`),
    )
  })

  test('filters by node, minimum level, logger substring, words and time', async (t) => {
    const store = await openStore(t)
    const at = (ms: number): number => 1_770_000_000_000 - 3_600_000 + ms
    await store.add(
      'w1',
      batch(1, [
        { message: 'Connection refused by edge-17', level: 'ERROR', logger_name: 'Service.Net', timestamp: at(0) },
        {
          message: 'Member joined',
          level: 'INFO',
          logger_name: 'Gossip',
          timestamp: at(60_000),
          fields: '{"nodeId":"edge-17"}',
        },
        { message: 'Tick', level: 'DEBUG', logger_name: 'gossip.clock', timestamp: at(120_000) },
      ]),
    )
    await store.add('w2', batch(1, [{ message: 'Disk full', level: 'CRITICAL', timestamp: at(180_000) }]))
    const found = async (filter: LogFilter): Promise<string[]> => messagesOf(await all(store, filter))
    assert.deepEqual(await found({ level: 'WARNING' }), ['Connection refused by edge-17', 'Disk full'])
    assert.deepEqual(await found({ level: 'ERROR', nodeId: 'w1' }), ['Connection refused by edge-17'])
    assert.deepEqual(await found({ logger: 'GOSSIP' }), ['Member joined', 'Tick'])
    assert.deepEqual(await found({ service: 'Net' }), ['Connection refused by edge-17'])
    assert.deepEqual(await found({ service: 'Ne' }), [])
    assert.deepEqual(await found({ search: 'edge-17' }), ['Connection refused by edge-17', 'Member joined'])
    assert.deepEqual(await found({ search: 'refus EDGE-1' }), ['Connection refused by edge-17'])
    assert.deepEqual(await found({ search: 'efused' }), ['Connection refused by edge-17'])
    assert.deepEqual(await found({ search: 'NOT ( " * full' }), [], 'input is never treated as an operator')
    assert.deepEqual(await found({ search: '"(*' }), [
      'Connection refused by edge-17',
      'Member joined',
      'Tick',
      'Disk full',
    ])
    assert.deepEqual(await found({ sinceMs: at(60_000), untilMs: at(120_000) }), ['Member joined', 'Tick'])
    assert.deepEqual(await found({ sinceMs: at(500_000) }), [])
    assert.deepEqual(await found({ nodeId: 'nobody' }), [])
    assert.deepEqual(await store.sources(), {
      nodes: ['w1', 'w2'],
      loggers: ['Gossip', 'Service.Net', 'Test', 'gossip.clock'],
    })
    assert.deepEqual((await store.sources('w2')).loggers, ['Test'])
  })

  test('filters by exact host, not by prefix', async (t) => {
    const store = await openStore(t)
    const hosts = ['shop.example', 'shop.example/docs', 'shop.example.org', 'a.shop.example']
    const lineOf = (host: string) => ({ message: `GET ${host}`, fields: JSON.stringify({ status: 200, host }) })
    await store.add('w1', batch(1, [...hosts.map(lineOf), { message: 'of shop.example' }]))
    const [stored] = await all(store, { host: 'shop.example' })
    assert.equal(stored?.message, 'GET shop.example')
    for (const host of hosts) {
      assert.deepEqual(messagesOf(await all(store, { host })), [`GET ${host}`])
      assert.equal((await all(store)).filter(lineMatcher({ host })).length, 1)
    }
  })

  test('returns the same results from the index as from a full scan', async (t) => {
    const store = await openStore(t)
    const word = fc.constantFrom(
      'refused',
      'Refuse',
      'edge-17',
      'edge_17',
      'ÄRGER',
      'ärger',
      'b2',
      'x',
      '日本',
      '支払いが失敗しました',
      'ZeroDivisionError',
      'भुगतान',
      '…',
      'a.b',
      '17',
    )
    const text = fc.array(word, { minLength: 1, maxLength: 5 }).map((words) => words.join(' '))
    const texts = fc.sample(text, 6_000)
    for (let first = 0; first < texts.length; first += 1_500) {
      await store.add('w1', batch(first + 1, texts.slice(first, first + 1_500)))
    }
    const lines = await all(store)
    // The index updates automatically once there are enough new lines, so this exercises both paths.
    const searches = ['refuse', 'edge', 'edge-17', 'Ärger', 'b2 x', '日本', '…', 'a', '17 refused', 'edge 17', 'x x']
    const parts = fc.sample(fc.tuple(text, fc.nat(8), fc.nat(12)), 20).map(([all, at, count]) => all.substr(at, count))
    for (const search of [...searches, ...parts, '失敗', 'が失敗し', 'divisionerror', 'गता']) {
      const expected = lines.filter(lineMatcher({ search })).length
      for (let round = 0; round < 2; round++) assert.equal((await all(store, { search })).length, expected, search)
    }
  })

  test("finds a trace's lines from all nodes, whether or not they are indexed", async (t) => {
    const store = await openStore(t)
    const trace = (n: number): string => n.toString(16).padStart(32, '0')
    const lines = Array.from({ length: 1_500 }, (_, i) => ({ message: `line ${i}`, trace_id: trace(i) }))
    for (let first = 1; first <= 6_000; first += 1_500) await store.add('w1', batch(first, lines))
    await store.add('w2', batch(1, [{ message: 'there', trace_id: trace(7) }, { message: trace(7) }, 'elsewhere']))
    const followed = take(store.subscribe({ traceId: trace(7) }, { after: 0, signal: AbortSignal.timeout(60_000) }), 5)
    for (let round = 0; round < 2; round++) {
      const found = await all(store, { traceId: trace(7) })
      assert.deepEqual(messagesOf(found), ['line 7', 'line 7', 'line 7', 'line 7', 'there'])
      assert.deepEqual(messagesOf(await all(store, { traceId: trace(7), nodeId: 'w2' })), ['there'])
      assert.deepEqual(messagesOf(await all(store, { traceId: trace(7), search: 'the' })), ['there'])
      assert.equal((await store.query({ traceId: trace(9_999) }, { limit: 1 })).total, 0)
    }
    assert.deepEqual(messagesOf(await followed), ['line 7', 'line 7', 'line 7', 'line 7', 'there'])
  })

  test('keeps cursor-based pages stable while lines arrive', async (t) => {
    const store = await openStore(t)
    await store.add('w1', batch(1, range(1, 10)))
    const first = await store.query({}, { limit: 4 })
    assert.deepEqual([first.total, first.latest], [10, 10])
    await store.add('w1', batch(11, range(11, 20)))
    const second = await store.query({}, { limit: 4, before: first.lines.at(-1)?.cursor })
    assert.deepEqual(messagesOf(second.lines), ['line 6', 'line 5', 'line 4', 'line 3'])
    assert.deepEqual(messagesOf((await store.query({}, { limit: 2, offset: 3 })).lines), ['line 17', 'line 16'])
  })

  test('sanitises hostile lines and preserves their position', async (t) => {
    const store = await openStore(t)
    await store.add(
      'w1',
      batch(1, [
        {
          message: 'a\u001b[2J\nb\u202e\ud800',
          level: 'LOUD',
          logger_name: 'x\ny',
          timestamp: 'soon',
          fields: '{"__proto__":{"a":1}}',
        },
        { message: 7, logger_name: null, fields: '{"a":' },
        { message: 'z'.repeat(2 ** 20), fields: `{"a":"${'y'.repeat(2 ** 20)}"}` },
        { message: 'ok', node_id: 'somebody-else', fields: '[1]', trace_id: 'x' },
      ]),
    )
    await store.add('w1', { ...batch(5, []), lines: [null, 'text', 3, []] })
    const lines = await all(store)
    assert.equal(lines.length, 8)
    assert.ok(lines.every(({ nodeId }) => nodeId === 'w1'))
    const [first, second, third, fourth] = lines as [LogLine, LogLine, LogLine, LogLine]
    assert.equal(first.message, 'a\\u001b[2J\\u000ab\\u202e\\ud800')
    assert.deepEqual([first.level, first.logger, first.timeMs], ['WARNING', 'x\\u000ay', 1_770_000_000_000])
    assert.equal(second.message, '[not a string]')
    assert.ok(third.message.length < 20_000)
    assert.match(third.message, /… \[\d+ more characters\]$/)
    assert.match(third.fieldsJson, /omitted/)
    assert.deepEqual([fourth.fieldsJson, fourth.traceId], ['{"…":"[fields are not a JSON object]"}', ''])
    for (const line of lines) JSON.parse(line.fieldsJson)
  })

  test('corrects clocks that are years off, and replaces impossible times', async (t) => {
    const now = 1_770_000_000_000
    const store = await openStore(t, { nowMs: () => now })
    const year = 365 * DAY_MS
    const lines = [{ message: 'a', timestamp: now - 10 * year - 5_000 }]
    await store.add('slow', batch(1, lines, { sentAtMs: now - 10 * year }))
    await store.add('right', batch(1, [{ message: 'b', timestamp: now - 60_000 }], { sentAtMs: now - 900 }))
    await store.add(
      'mended',
      batch(1, [
        { message: 'c', timestamp: 0 },
        { message: 'd', timestamp: now + year },
      ]),
    )
    const found = await all(store)
    assert.deepEqual(
      found.map(({ message, timeMs, clockOffsetMs }) => [message, now - timeMs, clockOffsetMs]),
      [
        ['a', 5_000, 10 * year],
        ['b', 60_000, 0],
        ['c', 0, now],
        ['d', 0, -year],
      ],
    )
  })

  test('deletes old lines once the clock has been steady for an hour', async (t) => {
    const directory = folder(t)
    let upMs = 0
    let look = (): void => {}
    const timers: Partial<Clock> = {
      nowMs: () => upMs,
      every: (_periodMs, task) => {
        look = task
        return { cancel: () => {} }
      },
    }
    const pass = (ms: number): void => {
      upMs += ms
      now += ms
      look()
    }
    let now = 1_770_000_000_000
    const first = await openStore(t, { directory, nowMs: () => now })
    await first.add('w1', batch(1, range(1, 5_000).slice(0, 2_000)))
    now += 20 * DAY_MS
    await first.add('w1', batch(2_001, ['young'], { sentAtMs: now }))
    await first.stop()
    now += 11 * DAY_MS
    const log = new RecordingLogger()
    const second = await openStore(t, { directory, nowMs: () => now, timers, log })
    pass(1_800_000)
    now += 40 * DAY_MS
    look()
    assert.match(log.messages.join(), /WARNING System clock jumped/)
    pass(1_800_000)
    now -= 40 * DAY_MS
    look()
    pass(3_500_000)
    await second.query({}, { limit: 1 })
    assert.equal(second.stats().total, 2_001)
    pass(100_000)
    // The thread handles requests in order, so this query completes after any deletion that has started.
    while (second.stats().total > 1) await second.query({}, { limit: 1 })
    assert.deepEqual(messagesOf(await all(second)), ['young'])
  })

  test('deletes the oldest lines of the noisiest node when full, and spares a quiet node', async (t) => {
    const store = await openStore(t, { bytesMax: 3 * 2 ** 20 })
    await store.add('quiet', batch(1, range(1, 20)))
    const text = 'x'.repeat(900)
    for (let first = 1; first <= 12_000; first += 500) {
      await store.add(
        'loud',
        batch(
          first,
          range(first, first + 499).map((line) => `${line} ${text}`),
        ),
      )
    }
    assert.deepEqual(messagesOf(await all(store, { nodeId: 'quiet' })), range(1, 20))
    const loud = await all(store, { nodeId: 'loud' })
    assert.ok(loud.length < 4_000, String(loud.length))
    assert.ok(loud.at(-1)?.message.startsWith('line 12000 '))
    assert.equal(store.stats().nodes['loud'], loud.length)
    await store.stop()
  })

  test('delivers every line to a subscriber once and in order, even when it starts in the past', async (t) => {
    const store = await openStore(t)
    await store.add('w1', batch(1, range(1, 5)))
    const { signal } = new AbortController()
    const live = take(store.subscribe({}, { signal }), 10)
    const past = take(store.subscribe({}, { signal, after: 2 }), 13)
    const some = take(store.subscribe({ search: 'line 1', nodeId: 'w1' }, { signal, after: 0 }), 7)
    await store.add('w1', batch(6, range(6, 10)))
    await store.add('w2', batch(1, ['other']))
    await store.add('w1', batch(11, range(11, 15)))
    assert.deepEqual(
      messagesOf(await live),
      [...range(6, 10), 'other', ...range(11, 14)].slice(0, 10).concat(['line 15']),
    )
    assert.deepEqual(messagesOf(await past), [...range(3, 10), 'other', ...range(11, 15)])
    assert.deepEqual(messagesOf(await some), [
      'line 1',
      'line 10',
      'line 11',
      'line 12',
      'line 13',
      'line 14',
      'line 15',
    ])
  })

  test('serves a slow subscriber from disk without missing lines', async (t) => {
    const store = await openStore(t)
    const { signal } = new AbortController()
    const groups = store.subscribe({}, { signal })[Symbol.asyncIterator]()
    await store.add('w1', batch(1, range(1, 2_000)))
    const seen = messagesOf((await groups.next()).value ?? [])
    // Far more lines than the in-memory window holds.
    for (let first = 2_001; first <= 16_000; first += 2_000)
      await store.add('w1', batch(first, range(first, first + 1_999)))
    while (seen.length < 16_000) seen.push(...messagesOf((await groups.next()).value ?? []))
    assert.deepEqual(seen, range(1, 16_000))
    await groups.return?.()
    assert.equal(store.stats().subscribers, 0)
  })

  test('serves a subscriber a few thousand lines behind from memory, regardless of other subscribers', async (t) => {
    const asked: string[] = []
    const openThread = threadsAskedAfter(async (type) => void asked.push(type))
    const store = await openStore(t, { openThread })
    const { signal } = new AbortController()
    const quick = take(store.subscribe({}, { signal }), 6_100)
    const slow = store.subscribe({}, { signal })[Symbol.asyncIterator]()
    const begun = slow.next()
    await store.add('w1', batch(1, range(1, 100)))
    const seen = messagesOf((await begun).value ?? [])
    for (let first = 101; first <= 6_100; first += 1_000) {
      await store.add('w1', batch(first, range(first, first + 999)))
    }
    assert.deepEqual(messagesOf(await quick), range(1, 6_100))
    while (seen.length < 6_100) seen.push(...messagesOf((await slow.next()).value ?? []))
    assert.deepEqual(seen, range(1, 6_100))
    assert.ok(!asked.includes('after'), 'lines were read back')
    await slow.return?.()
    // Lines evicted from memory are still available from disk.
    await store.add('w1', batch(6_101, ['last']))
    const past = take(store.subscribe({}, { signal, after: 5 }), 6_096)
    assert.deepEqual(messagesOf(await past), [...range(6, 6_100), 'last'])
    assert.ok(asked.includes('after'))
  })

  test('ends a subscription when its signal aborts or the store stops', async (t) => {
    const store = await openStore(t)
    const ending = new AbortController()
    const first = take(store.subscribe({}, { signal: ending.signal }), 1)
    const second = take(store.subscribe({}, { signal: new AbortController().signal }), 1)
    ending.abort()
    assert.deepEqual(await first, [])
    await store.stop()
    assert.deepEqual(await second, [])
    await assert.rejects(store.add('w1', batch(1, ['late'])), (error) => codeOf(error) === 'P2P_STORAGE_CLOSED')
  })

  test('stores nothing on a full disk, logs it once, and resumes when there is space', async (t) => {
    let isFull = false
    const openThread = threadsAskedAfter(async (type) => {
      if (isFull && type === 'commit') throw new StorageError('P2P_STORAGE_FULL', 'database or disk is full')
    })
    const log = new RecordingLogger()
    const store = await openStore(t, { openThread, log })
    await store.add('w1', batch(1, ['before']))
    isFull = true
    for (let i = 0; i < 3; i++) {
      await assert.rejects(store.add('w1', batch(2, ['kept'])), (error) => codeOf(error) === 'P2P_STORAGE_FULL')
    }
    assert.equal(store.stats().isFailing, true)
    isFull = false
    assert.deepEqual(await store.add('w1', batch(2, ['kept'])), { added: 1, total: 2 })
    assert.deepEqual(messagesOf(await all(store)), ['before', 'kept'])
    assert.deepEqual(log.messages, [
      'ERROR Log store is unavailable; nodes retain their lines until it recovers',
      'INFO Log store recovered',
    ])
  })

  test('moves a damaged file aside and starts a new one', async (t) => {
    const directory = folder(t)
    const first = await openStore(t, { directory })
    await first.add('w1', batch(1, ['old']))
    await first.stop()
    const path = join(directory, 'lines.db')
    writeFileSync(path, Buffer.alloc(statSync(path).size, 7))
    const log = new RecordingLogger()
    const second = await openStore(t, { directory, log })
    await second.add('w1', batch(2, ['new']))
    assert.deepEqual(messagesOf(await all(second)), ['new'])
    assert.match(log.messages.join(), /CRITICAL Log store is damaged; moved it aside/)
    assert.ok(readdirSync(directory).some((name) => name.startsWith('lines.db.damaged-')))
  })

  test('delivers the first line of a replacement file to existing subscribers', async (t) => {
    let isDamaged = false
    const openThread = threadsAskedAfter(async (type) => {
      if (isDamaged && type === 'commit')
        throw new StorageError('P2P_STORAGE_DAMAGED', 'database disk image is malformed')
    })
    const store = await openStore(t, { openThread })
    await store.add('w1', batch(1, ['a', 'b', 'c']))
    const followed = take(store.subscribe({}, { signal: AbortSignal.timeout(60_000) }), 1)
    isDamaged = true
    await assert.rejects(store.add('w1', batch(4, ['lost'])))
    isDamaged = false
    await store.add('w1', batch(4, ['new']))
    assert.deepEqual(messagesOf(await followed), ['new'])
  })

  test('rebuilds a damaged index', async (t) => {
    const directory = folder(t)
    const first = await openStore(t, { directory })
    await first.add('w1', batch(1, range(1, 6_000).slice(0, 2_000)))
    await first.query({ search: 'line' }, { limit: 1 })
    await first.stop()
    truncateSync(join(directory, 'words.db'), 5_000)
    const second = await openStore(t, { directory })
    assert.equal((await second.query({ search: '1999' }, { limit: 10 })).lines.length, 1)
  })

  test('makes its files accessible only to their owner', { skip: process.platform === 'win32' }, async (t) => {
    const directory = folder(t)
    const store = await openStore(t, { directory })
    await store.add('w1', batch(1, ['secret']))
    await store.query({ search: 'secret' }, { limit: 1 })
    for (const name of readdirSync(directory)) assert.equal(statSync(join(directory, name)).mode & 0o077, 0, name)
    assert.equal(statSync(directory).mode & 0o077, 0)
  })

  test('starts even if its files cannot be opened', async (t) => {
    const directory = folder(t)
    writeFileSync(directory, 'a file where the folder should be')
    const log = new RecordingLogger()
    const store = await openStore(t, { directory, log })
    await assert.rejects(store.add('w1', batch(1, ['a'])))
    await assert.rejects(store.query({}, { limit: 1 }))
    assert.deepEqual(log.messages, ['ERROR Log store is unavailable; nodes retain their lines until it recovers'])
  })
})

test('stores and returns all lines of a batch, whatever one of them contains', async (t) => {
  const store = await openStore(t)
  const line = { timestamp: 1_770_000_000_000, level: 'ERROR', logger_name: 'Test', message: 'odd' }
  let first = 1
  await fc.assert(
    fc.asyncProperty(withBadPart(line), async ({ message }) => {
      await store.add('w1', batch(first, ['before', JSON.parse(JSON.stringify(message)) as object, 'after']))
      first += 3
      const { lines } = await store.query({}, { limit: 3 })
      assert.deepEqual([lines[0]?.message, lines[2]?.message], ['after', 'before'])
    }),
    { numRuns: 40 },
  )
  for (const timestamp of [-Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER, -1]) {
    await store.add('w2', batch(first++, [{ timestamp, message: 'far away' }], { sentAtMs: 1e300 }))
    assert.equal((await store.query({}, { limit: 1 })).lines[0]?.message, 'far away')
  }
})

test('queues four batches of one node, and still accepts those of another', async (t) => {
  const store = await openStore(t)
  const queued = [1, 2, 3, 4].map((first) => store.add('noisy', batch(first, ['line'])))
  await assert.rejects(store.add('noisy', batch(5, ['line'])), { code: 'P2P_RPC_OVERLOADED' })
  await Promise.all([...queued, store.add('quiet', batch(1, ['line']))])
  assert.equal((await all(store)).length, 5)
})

test("a query and a stream within some services have their lines and their requests, and nobody else's", async (t) => {
  const store = await openStore(t)
  const lines = [
    ['Service.web', 'other'],
    ['Service.web.db', 'other'],
    ['Requests', 'web'],
    ['Requests', 'other'],
    ['Service.web-2', 'web'],
    ['Service.Web', 'web'],
    ['Services', 'web'],
  ].map(([logger, service], index) => ({
    message: `${index}`,
    logger_name: logger,
    fields: JSON.stringify({ service }),
  }))
  await store.add('w1', batch(1, lines))
  for (const [within, expected] of [
    [['web'], ['0', '1', '2']],
    [[], []],
  ] as const) {
    assert.deepEqual(messagesOf(await all(store, { within })), expected)
    assert.deepEqual(messagesOf((await all(store, {})).filter(lineMatcher({ within }))), expected)
  }
})

test("a service's log has its node's lines about its instances, and no service can write to another's", async (t) => {
  const store = await openStore(t)
  const lines = [
    ['Services', 'web#1'],
    ['Service.web', undefined],
    ['Services', 'web-2#1'],
    ['Services', 'web'],
    ['Services', ['web#1']],
    ['Service.other', 'web#1'],
  ].map(([logger, instance], index) => ({
    message: `${index}`,
    logger_name: logger,
    fields: JSON.stringify({ instance }),
  }))
  await store.add('w1', batch(1, lines))

  for (const filter of [{ service: 'web' }, { within: ['web'] }]) {
    assert.deepEqual(messagesOf(await all(store, filter)), ['0', '1'])
    assert.deepEqual(messagesOf((await all(store, {})).filter(lineMatcher(filter))), ['0', '1'])
  }
})

describe('lines of traces', () => {
  const spanOf = (service: string) => ({ logger_name: `Service.${service}.$span`, message: 'Span', level: 'DEBUG' })

  test('are read only by those who ask for them, oldest first if they like', async (t) => {
    const store = await openStore(t)
    await store.add('n1', batch(1, ['ordinary', spanOf('shop-a'), spanOf('shop-b')]))

    const loggersOf = async (filter: LogFilter, isOldestFirst = false): Promise<string[]> =>
      (await store.query(filter, { limit: 10, isOldestFirst })).lines.map(({ logger }) => logger)
    assert.equal((await loggersOf({})).length, 1)
    assert.deepEqual((await store.sources()).loggers, await loggersOf({}))
    assert.deepEqual(await loggersOf({ kind: 'span', within: ['shop-b'] }), ['Service.shop-b.$span'])
    for (const search of ['', 'span'])
      assert.deepEqual(await loggersOf({ kind: 'span', search }, true), [
        'Service.shop-a.$span',
        'Service.shop-b.$span',
      ])
  })

  test('fill a tenth of the store, and the service with the most loses its oldest', (t) => {
    const path = join(temporaryDirectory(t, 'p2p-log-store-'), 'lines.db')
    const writer = new LineWriter({ path, bytesMax: 4_000_000 })
    t.after(() => writer.close())
    const loggers = ['Service.blog.$span', ...Array(3_000).fill('Service.shop.$span'), 'Service.shop']
    const rows = loggers.map((logger, at): LineRow => [at + 1, 'n1', at + 1, 1, 1, 0, 0, logger, 'Span', '{}', ''])
    writer.commit({ jobs: [{ nodeId: 'n1', epoch: EPOCH, last: rows.length, rows }] })

    for (let isDone = false; !isDone; ) isDone = writer.expire({ beforeMs: 0 }).isDone

    const db = new DatabaseSync(path, { readOnly: true })
    t.after(() => db.close())
    const left = db.prepare('SELECT logger, count(*) AS lines, min(id) AS first FROM lines GROUP BY 1').all()
    assert.deepEqual(left.map(Object.values), [
      ['Service.blog.$span', 1, 1],
      ['Service.shop', 1, 3_002],
      ['Service.shop.$span', 999, 2_003],
    ])
  })
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type AuditAction, type AuditRecord } from '../../../src/base/logging/audit.ts'
import { utf8 } from '../../../src/base/binary/bytes.ts'
import { ChainedAuditTrail } from '../../../src/audit/index.ts'
import { decodeLine, encodeLine, LINE_BYTES_MAX } from '../../../src/audit/audit-line.ts'
import { systemRandom } from '../../../src/platform/index.ts'
import { SimulatedDisk, SimulatedRandom } from '../../../src/testing/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { RecordingLogger } from '../../support/recording-logger.ts'
import { seeds } from '../../support/seed.ts'

const DIRECTORY = '/state/audit'
const ACT: AuditAction = { act: 'POST /api/tokens', who: 'person:ada', role: 'admin', from: '10.0.0.9' }

interface World {
  disk: SimulatedDisk
  store: MemoryStore
  clock: ManualClock
  log: RecordingLogger
}

function world(seed = 1): World {
  return {
    disk: new SimulatedDisk(new SimulatedRandom(seed)),
    store: new MemoryStore(),
    clock: new ManualClock(Date.UTC(2026, 0, 1)),
    log: new RecordingLogger(),
  }
}

async function open(
  { disk, store, clock, log }: World,
  options: { fileBytesMax?: number; filesMax?: number; isRestored?: boolean } = {},
) {
  const needs = { files: disk, store, clock, random: systemRandom, log }
  const trail = new ChainedAuditTrail(needs, { directory: DIRECTORY, ...options })
  await trail.start(new AbortController().signal)
  return trail
}

const everything = { limit: 1_000 }
const acts = (records: AuditRecord[]): AuditRecord[] => records.filter(({ phase }) => phase !== 'notice')

async function firstFile({ disk }: World): Promise<{ path: string; text: string }> {
  const path = `${DIRECTORY}/audit-000001.log`
  return { path, text: Buffer.from(await disk.readFile(path)).toString() }
}

async function rewrite({ disk }: World, path: string, text: string): Promise<void> {
  const file = await disk.open(path, 'rw')
  await file.truncate(0)
  await file.write(0, utf8(text))
  await file.sync()
  await file.close()
}

test('records an action durably before it runs, then records its outcome', async () => {
  const here = world()
  const trail = await open(here)
  const end = await trail.begin({ ...ACT, target: 'worker-1', traceId: 'ab' })
  const before = await firstFile(here)
  assert.match(before.text, /"phase":"intent"/)
  void end('succeeded', '201')
  void end('failed', 'told twice')
  await trail.stop()
  const reopened = await open(here)
  const [outcome, intent] = acts(await reopened.query(everything))
  assert.deepEqual(
    [intent?.phase, intent?.who, intent?.target, intent?.from],
    ['intent', 'person:ada', 'worker-1', '10.0.0.9'],
  )
  assert.deepEqual([outcome?.outcome, outcome?.detail, outcome?.intent], ['succeeded', '201', intent?.seq])
  assert.deepEqual((await reopened.verify()).problems, [])
})

test('concurrent actions share one sync and keep their order', async () => {
  const here = world()
  const trail = await open(here)
  await trail.begin(ACT)
  const before = here.disk.operationCount
  await Promise.all(Array.from({ length: 50 }, (_, i) => trail.begin({ ...ACT, target: `t${i}` })))
  assert.ok(here.disk.operationCount - before <= 4, String(here.disk.operationCount - before))
  const targets = acts(await trail.query(everything)).map(({ target }) => target)
  assert.deepEqual(targets.slice(0, 3), ['t49', 't48', 't47'])
  const { problems, records } = await trail.verify()
  assert.deepEqual(problems, [])
  assert.equal(records, 52)
})

test('detects every modification of written records', async () => {
  const here = world()
  const trail = await open(here)
  for (let i = 0; i < 5; i++) await trail.begin({ ...ACT, target: `t${i}` })
  const { path, text } = await firstFile(here)
  const lines = text.trimEnd().split('\n')
  const changed: [string, string[]][] = [
    ['a field', lines.with(3, (lines[3] as string).replace('t2', 't9'))],
    ['a record left out', lines.toSpliced(3, 1)],
    ['a record twice', lines.toSpliced(3, 0, lines[3] as string)],
    ['two swapped', lines.with(3, lines[4] as string).with(4, lines[3] as string)],
    ['the last ones cut off', lines.slice(0, 4)],
    ['the first ones cut off', lines.slice(2)],
    ['no record', lines.with(3, '{}')],
    [
      'a line that was never written',
      [...lines, encodeLine({ seq: 7, time: '', phase: 'intent', ...ACT }, '', new Uint8Array(32)).text.trimEnd()],
    ],
  ]
  for (const [what, now] of changed) {
    await rewrite(here, path, `${now.join('\n')}\n`)
    assert.ok((await trail.verify()).problems.length > 0, what)
  }
  await rewrite(here, path, text)
  assert.deepEqual((await trail.verify()).problems, [])
})

test('detects at startup that records were truncated while the node was down', async () => {
  const here = world()
  const trail = await open(here)
  for (let i = 0; i < 5; i++) await trail.begin({ ...ACT, target: `t${i}` })
  await trail.stop()
  const { path, text } = await firstFile(here)
  await rewrite(here, path, `${text.trimEnd().split('\n').slice(0, 3).join('\n')}\n`)
  const after = await open(here)
  const [notice] = await after.query(everything)
  assert.match(notice?.detail ?? '', /Records 4 to 6 are missing/)
  assert.equal(here.log.matching(/integrity check failed/).length, 1)
  await after.begin(ACT)
  assert.equal(acts(await after.query(everything))[0]?.seq, 8)
})

test('missing files are expected after a restore, and a critical finding otherwise', async () => {
  for (const isRestored of [true, false]) {
    const here = world()
    const trail = await open(here)
    await trail.begin(ACT)
    await trail.stop()
    await here.disk.remove((await firstFile(here)).path)
    const [notice] = await (await open(here, { isRestored })).query(everything)
    assert.match(notice?.detail ?? '', isRestored ? /Restored from a backup.*after record 2/ : /1 to 2 are missing/)
    assert.equal(here.log.matching(/integrity check failed/).length, isRestored ? 0 : 1)
  }
})

test('preserves a line modified while the node was down, and continues in a new file', async () => {
  const here = world()
  const trail = await open(here)
  for (let i = 0; i < 3; i++) await trail.begin({ ...ACT, target: `t${i}` })
  await trail.stop()
  const { path, text } = await firstFile(here)
  const tampered = text.replace('t1', 'tX')
  await rewrite(here, path, tampered)
  const after = await open(here)
  assert.equal((await firstFile(here)).text, tampered)
  await after.begin({ ...ACT, target: 'later' })
  assert.equal(acts(await after.query(everything))[0]?.target, 'later')
  assert.ok((await after.verify()).problems.every(({ file }) => file === path))
})

test('removes a last line whose start was lost in a power failure, unless it was known to be durable', async () => {
  for (const wasDurable of [false, true]) {
    const here = world()
    const trail = await open(here)
    await trail.begin(ACT)
    await trail.stop()
    const { path, text } = await firstFile(here)
    const kept = wasDurable ? text.slice(0, text.indexOf('\n') + 1) : text
    const damaged = `${kept}\0\0\0\0"}\n`
    await rewrite(here, path, damaged)
    const { problems } = await (await open(here)).verify()
    assert.equal(problems.length > 0, wasDurable)
    assert.equal((await firstFile(here)).text, wasDurable ? damaged : text)
  }
})

test('keeps acknowledged records and continues after a power failure at any point', async () => {
  for (const seed of seeds(60)) {
    const here = world(seed)
    let trail = await open(here)
    const promised: string[] = []
    here.disk.cutPowerAfter(1 + (seed % 23))
    for (let i = 0; i < 12; i++) {
      try {
        await trail.begin({ ...ACT, target: `t${i}` })
        promised.push(`t${i}`)
      } catch {
        break
      }
    }
    here.disk.restart()
    trail = await open(here)
    const found = acts(await trail.query(everything)).map(({ target }) => target as string)
    for (const target of promised) assert.ok(found.includes(target), `seed ${seed}: ${target}`)
    await trail.begin({ ...ACT, target: 'after' })
    assert.deepEqual((await trail.verify()).problems, [], `seed ${seed}`)
  }
})

for (const fault of ['crash', 'power failure'] as const) {
  test(`keeps what it has promised to concurrent actions after a ${fault} at any point`, async () => {
    for (const seed of seeds(60)) {
      const here = world(seed)
      const options = { fileBytesMax: 9_000 }
      let trail = await open(here, options)
      const promised: string[] = []
      trail.onRecord(({ phase, target }) => promised.push(`${phase} ${target}`))

      here.disk.cutPowerAfter(1 + (seed % 83))
      const act = async (user: number): Promise<void> => {
        for (let i = 0; ; i++) {
          const target = `${user}.${i}`
          const end = await trail.begin({ ...ACT, target })
          promised.push(`intent ${target}`)
          for (let turn = (seed * user + i) % 7; turn > 0; turn--) await Promise.resolve()

          await end('succeeded')
          if (fault === 'crash' && !here.disk.isOff) promised.push(`outcome ${target}`)
        }
      }
      await Promise.allSettled(Array.from({ length: 1 + (seed % 12) }, (_, user) => act(user)))
      if (fault === 'crash') here.disk.killProcess()
      else here.disk.restart()

      trail = await open(here, options)
      const found = new Set((await trail.query({ limit: Infinity })).map(({ phase, target }) => `${phase} ${target}`))
      assert.deepEqual(
        promised.filter((record) => !found.has(record)),
        [],
        `seed ${seed}`,
      )
      await trail.begin(ACT)
      assert.deepEqual((await trail.verify()).problems, [], `seed ${seed}`)
      assert.deepEqual(here.log.matching(/integrity check failed/), [], `seed ${seed}`)
    }
  })
}

test('syncs an outcome that no other record follows', async () => {
  const here = world()
  const trail = await open(here)
  const end = await trail.begin(ACT)
  const synced = new Promise<AuditRecord>((resolve) => trail.onRecord(resolve))

  await end('succeeded')
  here.clock.advance(10)
  assert.equal((await synced).outcome, 'succeeded')

  here.disk.restart()
  assert.equal((await (await open(here)).query(everything))[0]?.outcome, 'succeeded')
})

test('refuses new actions when it is overloaded, but records the outcome of one that has begun', async () => {
  const trail = await open(world())
  const end = await trail.begin({ ...ACT, act: 'first' })

  const flood = Promise.allSettled(Array.from({ length: 4_097 }, () => trail.begin(ACT)))
  await end('succeeded')
  assert.equal((await flood).filter(({ status }) => status === 'rejected').length, 1)
  assert.equal((await trail.query({ act: 'first', limit: 1 }))[0]?.outcome, 'succeeded')
})

test('blocks privileged actions while the disk is full, and allows them once there is space', async () => {
  const here = world()
  const trail = await open(here)
  await trail.begin(ACT)
  here.disk.capacityBytes = 0
  await assert.rejects(trail.begin(ACT), { code: 'P2P_STORAGE_FULL' })
  here.disk.capacityBytes = Infinity
  await trail.begin({ ...ACT, target: 'again' })
  assert.deepEqual((await trail.verify()).problems, [])
})

test('blocks privileged actions after a failed sync', async () => {
  const here = world()
  const trail = await open(here)
  here.disk.failsSync = true
  await assert.rejects(trail.begin(ACT), { code: 'P2P_STORAGE_FAILED' })
  here.disk.failsSync = false
  await assert.rejects(trail.begin(ACT), { code: 'P2P_STORAGE_FAILED' })
})

test('rotates files and removes the oldest, and the remaining files verify', async () => {
  const here = world()
  const options = { fileBytesMax: 2_000, filesMax: 3 }
  let trail = await open(here, options)
  for (let i = 0; i < 60; i++) await trail.begin({ ...ACT, target: `t${i}` })
  assert.equal((await here.disk.list(DIRECTORY)).length, 3)
  assert.deepEqual((await trail.verify()).problems, [])
  await trail.stop()
  trail = await open(here, options)
  const records = await trail.query(everything)
  assert.equal(acts(records)[0]?.target, 't59')
  assert.ok(records.some(({ detail }) => detail?.startsWith('The oldest records were removed')))
  const seqs = records.map(({ seq }) => seq)
  assert.deepEqual(
    seqs,
    [...seqs].sort((a, b) => b - a),
  )
  const [middle] = (await here.disk.list(DIRECTORY)).sort().slice(1)
  await here.disk.remove(`${DIRECTORY}/${middle}`)
  assert.ok((await trail.verify()).problems.length > 0)
})

test('queries by user, action and time return pages, newest first', async () => {
  const here = world()
  const trail = await open(here, { fileBytesMax: 1_500 })
  for (let i = 0; i < 20; i++) {
    here.clock.advance(1_000)
    await trail.begin({ ...ACT, who: i % 2 ? 'person:ada' : 'person:bob', target: `t${i}` })
  }
  const bob = await trail.query({ who: 'BOB', limit: 3 })
  assert.deepEqual(
    bob.map(({ target }) => target),
    ['t18', 't16', 't14'],
  )
  const next = await trail.query({ who: 'bob', limit: 3, before: bob.at(-1)?.seq })
  assert.deepEqual(
    next.map(({ target }) => target),
    ['t12', 't10', 't8'],
  )
  assert.deepEqual(await trail.query({ act: 'DELETE', limit: 3 }), [])
  const startMs = Date.UTC(2026, 0, 1)
  const window = await trail.query({ sinceMs: startMs + 5_000, untilMs: startMs + 7_000, limit: 9, act: 'tokens' })
  assert.deepEqual(
    window.map(({ target }) => target),
    ['t6', 't5', 't4'],
  )
})

const refusedIn = (records: AuditRecord[]): AuditRecord[] => records.filter(({ outcome }) => outcome === 'refused')
const noticesIn = (records: AuditRecord[]): string[] =>
  records.flatMap(({ phase, detail = '' }) => (phase === 'notice' && detail.includes('more refusals') ? [detail] : []))

test('counts a flood of refusals and records a summary at the end of the minute', async () => {
  const here = world()
  const trail = await open(here)
  for (let i = 0; i < 1_000; i++) trail.refused({ ...ACT, who: 'anonymous' }, '401')
  trail.refused({ ...ACT, who: 'anonymous', from: '10.0.0.10' }, '401')
  here.clock.advance(60_000)
  await trail.begin(ACT)
  const records = await trail.query(everything)
  assert.equal(refusedIn(records).length, 21)
  assert.deepEqual(noticesIn(records), ['980 more refusals of anonymous 10.0.0.9 within a minute'])
  trail.refused({ ...ACT, who: 'anonymous' }, '401')
  await trail.begin(ACT)
  assert.equal(refusedIn(await trail.query(everything)).length, 22, 'a new minute')
  assert.deepEqual((await trail.verify()).problems, [])
})

test('bounds a flood from many addresses, and records the summary on stop', async () => {
  const here = world()
  const trail = await open(here)
  for (let i = 0; i < 5_000; i++) trail.refused({ ...ACT, who: 'anonymous', from: `10.1.${i >> 8}.${i & 255}` }, '401')
  await trail.begin(ACT)
  const size = (await firstFile(here)).text.length
  assert.ok(size < 60_000, `${size} bytes`)
  await trail.stop()
  const again = await open(here)
  const records = await again.query(everything)
  assert.equal(refusedIn(records).length, 120)
  const counted = noticesIn(records).reduce((sum, detail) => sum + Number.parseInt(detail, 10), 0)
  assert.equal(counted, 5_000 - 120)
})

test('records unsuccessful public actions as failed, and counts floods of them with the refusals', async () => {
  const here = world()
  const trail = await open(here)
  for (let i = 0; i < 500; i++) {
    const attempt = { act: 'POST /auth/token', who: 'anonymous', from: '10.0.0.9' }
    trail.refused(attempt, '401', i % 2 === 0 ? 'failed' : 'refused')
  }
  for (let i = 0; i < 3; i++) await trail.begin(ACT)
  const signIns = (await trail.query(everything)).filter(({ act }) => act === 'POST /auth/token')
  const count = (outcome: string): number => signIns.filter((record) => record.outcome === outcome).length
  assert.deepEqual([count('failed'), count('refused'), signIns.length], [10, 10, 20])
  await trail.stop()
})

test('encodes any text as one bounded line that round-trips', () => {
  const key = new Uint8Array(32)
  for (const text of ['a\nb\r\u2028', '"}{', '\u0000\u001b[31m', ',"mac":"x"}', 'ä'.repeat(100)]) {
    const { text: line, mac } = encodeLine({ seq: 1, time: 't', phase: 'intent', ...ACT, target: text }, 'm', key)
    assert.equal(line.indexOf('\n'), line.length - 1)
    const decoded = decodeLine(line.trimEnd(), 'm', key)
    assert.deepEqual([decoded?.record.target, decoded?.mac, decoded?.isChained], [text, mac, true])
    assert.equal(decodeLine(line.trimEnd(), 'n', key)?.isChained, false)
    assert.equal(decodeLine(line.trimEnd(), 'm', new Uint8Array(32).fill(1))?.isChained, false)
  }
  const long = 'x'.repeat(100_000)
  const { text } = encodeLine(
    { seq: 1, time: 't', phase: 'intent', act: long, who: long, target: long, detail: long },
    '',
    key,
  )
  assert.ok(text.length < LINE_BYTES_MAX)
  for (const bad of ['', '{}', '{"seq":1}', 'null', '{"seq":"x","act":"","mac":"' + 'A'.repeat(43) + '"}']) {
    assert.equal(decodeLine(bad, '', key), undefined)
  }
})

test('blocks privileged actions before start and after stop', async () => {
  const here = world()
  const trail = await open(here)
  await trail.stop()
  await trail.stop()
  await assert.rejects(trail.begin(ACT), { code: 'P2P_STORAGE_CLOSED' })
})

test("stores each of another coordinator's records once, and starts a new copy if its log starts again", async () => {
  const here = world()
  const record = (seq: number, day: number): AuditRecord => ({
    seq,
    time: `2026-01-0${day}T00:00:00.000Z`,
    phase: 'intent',
    act: 'a',
    who: 'w',
  })
  const first = await open(here)
  await first.mirrors.add('c2', [record(1, 1), record(2, 1)])
  await first.stop()
  const trail = await open(here)
  await trail.mirrors.add('c2', [record(2, 1), record(3, 1), record(1, 2)])
  assert.deepEqual(await trail.mirrors.names(), ['c2', 'c2~2'])
  assert.deepEqual(await trail.mirrors.query('c2', everything), [record(3, 1), record(2, 1), record(1, 1)])
  assert.deepEqual(await trail.mirrors.query('c2~2', everything), [record(1, 2)])
  await assert.rejects(trail.mirrors.query('..', everything), { code: 'P2P_HTTP_NOT_FOUND' })
  assert.deepEqual((await trail.verify()).problems, [])
})

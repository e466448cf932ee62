import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { ChainedAuditTrail } from '../../../../src/audit/index.ts'
import type { Component } from '../../../../src/base/component.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemClock, systemFiles, systemRandom } from '../../../../src/platform/index.ts'
import type { NewTimelineEvent } from '../../../../src/telemetry/contract/timeline.ts'
import { EventStore, createHistoryCopier, LogStore, storeThreads } from '../../../../src/telemetry/coordinator/index.ts'
import { LogSpool } from '../../../../src/telemetry/index.ts'
import { MemberTable } from '../../../support/member-table.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { ALL, entry } from '../logs/support.ts'

const THREAD = new URL('../../../../src/telemetry/logs/thread/main.ts', import.meta.url)

const event = (title: string): NewTimelineEvent => ({
  timeMs: 1_000,
  kind: 'deploy',
  type: 'deployed',
  severity: 'info',
  title,
})

/** A coordinator's stores, on a real disk. */
async function coordinator(t: TestContext, membership: MemberTable) {
  const started: Component[] = []
  t.after(async () => {
    for (const component of started.toReversed()) await component.stop()
  })
  const root = temporaryDirectory(t, 'p2p-history-')
  const start = async <T extends Component>(component: T): Promise<T> => {
    await component.start(new AbortController().signal)
    started.push(component)
    return component
  }
  const log = silentLogger
  const needs = { clock: systemClock, files: systemFiles, random: systemRandom, log, openThread: storeThreads(THREAD) }
  const spool = new LogSpool({ ...needs, log: () => log }, { directory: undefined, bytesMax: 2 ** 20 })
  started.push({ name: 'spool', start: () => spool.start(), stop: () => spool.stop() })
  const audit = await start(
    new ChainedAuditTrail({ ...needs, store: new MemoryStore() }, { directory: join(root, 'audit') }),
  )
  const timeline = await start(new EventStore(needs, { directory: join(root, 'events') }))
  const copier = await start(createHistoryCopier({ log, membership, spool, audit, timeline }))
  const limits = { directory: join(root, 'logs'), retentionMs: 2 ** 40, bytesMax: 2 ** 26 }
  const logs = await start(new LogStore({ ...needs, fileMarked: copier.file }, limits))
  return {
    spool,
    audit,
    timeline,
    logs,
    titles: async () => (await timeline.query({}, { limit: 10 })).events.map(({ title }) => title),
    /** Returns everything in the spool, as the shipper would send it. */
    async batch() {
      const { lines, ...head } = (await spool.read(ALL)) ?? assert.fail('the spool is empty')
      return { ...head, sentAtMs: Date.now(), lines: lines.map((line): unknown => JSON.parse(line)) }
    },
  }
}

const pair = (self: string): MemberTable =>
  new MemberTable(self).coordinator('a', { term: 1 }).coordinator('b', { term: 0 })

test("a standby stores the leader's events and audit records once, and not as log lines", async (t) => {
  const leader = await coordinator(t, pair('a'))
  const standby = await coordinator(t, pair('b'))
  leader.timeline.record(event('shop deployed'))
  await leader.audit.begin({ act: 'PUT /api/secrets/{name}', who: 'person:ada', target: 'db' })
  leader.spool.sink(entry('a line', { fields: { copy: { event: event('forged') } } }))
  for (let i = 0; i < 2; i++) await standby.logs.add('a', await leader.batch())
  assert.deepEqual(await standby.titles(), ['shop deployed'])
  const [record, ...others] = await standby.audit.mirrors.query('a', { act: 'secrets', limit: 10 })
  assert.deepEqual([record?.target, others], ['db', []])
  assert.deepEqual(
    (await standby.logs.query({}, { limit: 10, offset: 0 })).lines.map(({ message }) => message),
    ['a line'],
  )
  assert.equal(standby.spool.stats().waiting, 0, 'copies are not passed on')
})

test('marked lines from a worker are ignored', async (t) => {
  const sender = await coordinator(t, pair('a'))
  const standby = await coordinator(t, pair('b').set('w'))
  sender.timeline.record(event('forged'))
  await sender.audit.begin({ act: 'forged', who: 'person:ada' })
  await standby.logs.add('w', await sender.batch())
  assert.deepEqual([await standby.titles(), await standby.audit.mirrors.names()], [[], []])
})

test('a single coordinator copies nothing, and a later leader reports only what has changed since', async (t) => {
  const members = new MemberTable('a').coordinator('a')
  const leader = await coordinator(t, members)
  const standby = await coordinator(t, pair('b'))
  leader.timeline.observe('member/w', 'alive', () => event('w joined'))
  await leader.audit.begin({ act: 'a', who: 'person:ada' })
  assert.equal(leader.spool.stats().waiting, 0)
  members.coordinator('a', { term: 1 }).coordinator('b', { term: 0 })
  await standby.logs.add('a', await leader.batch())
  const previous: unknown[] = []
  for (const state of ['alive', 'dead'])
    standby.timeline.observe('member/w', state, (was) => void previous.push([was, state]))
  assert.deepEqual(previous, [['alive', 'dead']])
})

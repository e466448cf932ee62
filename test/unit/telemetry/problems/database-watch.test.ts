import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import {
  type ActivityLock,
  type ActivitySession,
  type DatabaseActivity,
  NO_FREE_CONNECTION,
} from '../../../../src/databases/contract/activity.ts'
import type { Finding, ProblemGroup } from '../../../../src/telemetry/contract/problem.ts'
import { DatabaseWatch } from '../../../../src/telemetry/problems/database-watch.ts'
import { ProblemTracker } from '../../../../src/telemetry/problems/problem-list.ts'
import type { DeployedService } from '../../../../src/telemetry/timeline/deployment-events.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const FAILING: Finding = {
  id: 'route/shop.example',
  cause: 'route-failing',
  service: 'web',
  host: 'shop.example',
  severity: 'error',
  impact: 'site-down',
  title: 'GET / is failing on shop.example',
  detail: '',
}
const CALM: DatabaseActivity = {
  version: '17.5',
  database: 'app',
  connections: { used: 0, allowed: 97, holders: [] },
  sessions: [],
  locks: [],
}
const FULL = { used: 97, allowed: 97, holders: [{ service: 'web', count: 97, active: 1, idleInTransaction: 0 }] }

function session(pid: number, more: Partial<ActivitySession> = {}): ActivitySession {
  const times = { stateMs: 60_000, transactionMs: 60_000 }
  return {
    id: `${pid}-000000`,
    pid,
    kind: 'client backend',
    state: 'active',
    blockedBy: [],
    canEnd: true,
    ...times,
    ...more,
  }
}

function locked(count: number, lock: Partial<ActivityLock> = {}, service = 'web'): DatabaseActivity {
  const sessions = Array.from({ length: count }, (_, index) => session(10 + index, { service }))
  const waiting = sessions.map(({ id }) => id)
  return {
    ...CALM,
    sessions,
    locks: [{ holder: session(1), kind: 'table', table: 'orders', waiting, waitingMs: 10_000, ...lock }],
  }
}

function watchShop(activity: DatabaseActivity | Error, findings: Finding[] = [], leadingMs = 60_000) {
  const clock = new ManualClock()
  const shop = { activity, findings, isVisited: true, readings: 0, excused: [] as readonly string[] }
  const read = async (): Promise<DatabaseActivity> => {
    shop.readings++
    if (shop.activity instanceof Error) throw shop.activity
    return shop.activity
  }
  const watch = new DatabaseWatch({
    clock,
    activity: { read },
    visits: () => new Map([['web', shop.isVisited]]),
    onForeignLock: (clients) => (shop.excused = clients),
  })
  clock.advance(leadingMs)

  const common = { project: 'shop', version: '1', by: 'ada', reason: 'deploy', isStopped: false }
  const deployed = new Map<string, DeployedService>([
    ['db', { deployment: { ...common, service: 'db' }, running: 1, hasActivity: true }],
    ['web', { deployment: { ...common, service: 'web', uses: { db: 'db:sql' } }, running: 1 }],
  ])
  const after = async (seconds: number): Promise<ProblemGroup[]> => {
    for (let second = 0; second < seconds; second++) {
      watch.explain(shop.findings, deployed)
      await settle()
      clock.advance(1_000)
    }
    return new ProblemTracker().update(watch.explain(shop.findings, deployed), clock.wallMs()).groups
  }
  return { shop, watch, after }
}

test('connections of a service that is not running are closed by restarting the database', async () => {
  const holders = FULL.holders.map((holder) => ({ ...holder, service: 'report' }))
  const { watch, after } = watchShop({ ...CALM, connections: { ...FULL, holders } })
  await after(5)
  await watch.refresh('web')
  assert.match((await after(0))[0]?.remedy ?? '', /To close all connections now: p2p restart db$/)
})

test('a database without visitors is read only when a user asks', async () => {
  const { shop, watch, after } = watchShop({ ...CALM, connections: FULL })
  shop.isVisited = false
  await after(300)
  assert.equal(shop.readings, 0)

  await watch.refresh('web')
  assert.match((await after(0))[0]?.remedy ?? '', /p2p restart web$/)

  shop.activity = CALM
  assert.deepEqual(await after(300), [])
  assert.equal(shop.readings, 2)
})

test('a lock explains both the failing route and the connections that its queue uses up', async () => {
  const groups = await watchShop({ ...locked(96), connections: FULL }, [FAILING]).after(1)

  assert.equal(groups.length, 1)
  assert.partialDeepStrictEqual(groups[0], { cause: 'database-lock', impact: 'site-down', hosts: ['shop.example'] })
  assert.match(groups[0]?.remedy ?? '', /p2p db kill db 1-000000$/)
})

const VERDICTS: [title: string, activity: DatabaseActivity | Error, findings: Finding[], causes: string[]][] = [
  ['a queue is a problem before any page fails', locked(2), [], ['database-lock']],
  ['a queue whose members time out is a problem', locked(2, { waitingMs: 900 }), [], ['database-lock']],
  ['one job may wait for another', locked(1), [], []],
  ['a row that changes hands quickly is no problem', locked(9, { holder: session(1, { transactionMs: 20 }) }), [], []],
  ['a migration that blocks nobody is no problem', locked(0), [], []],
  ['an exclusive lock explains pages that fail without waiting', locked(0), [FAILING], ['database-lock']],
  ['an election by advisory lock explains nothing', locked(2, { kind: 'advisory' }), [FAILING], ['route-failing']],
  ["another service's queue explains nothing", locked(2, {}, 'worker'), [FAILING], ['route-failing', 'database-lock']],
  ['a server that refuses even its admin is full', new Error(NO_FREE_CONNECTION), [FAILING], ['database-connections']],
  ['a server that does not respond explains nothing', new Error('timeout'), [FAILING], ['route-failing']],
]
for (const [title, activity, findings, causes] of VERDICTS)
  test(title, async () => {
    const groups = await watchShop(activity, findings).after(10)
    assert.deepEqual(
      groups.map(({ cause }) => cause),
      causes,
    )
  })

test('a problem outlasts one failed reading, but not many', async () => {
  const { shop, after } = watchShop(locked(2))
  await after(1)
  shop.activity = new Error('timeout')

  assert.equal((await after(10)).length, 1)
  assert.deepEqual(await after(30), [])
})

test('the remedy for a lock of the server itself ends the first session in the queue', async () => {
  const holder = session(1, { kind: 'autovacuum worker', canEnd: false })
  const [group] = await watchShop(locked(3, { holder })).after(1)
  assert.match(group?.remedy ?? '', /p2p db kill db 10-000000$/)
})

test('a new leader leaves its first seconds to the failover', async () => {
  const { shop, after } = watchShop(CALM, [], 0)
  await after(10)
  assert.equal(shop.readings, 0)

  await after(10)
  assert.equal(shop.readings, 1)
})

test("a lock excuses an app's failures only if someone else holds it", async () => {
  const { shop, after } = watchShop(locked(3, { holder: session(1, { service: 'web' }) }))
  await after(10)
  assert.deepEqual(shop.excused, [])

  shop.activity = locked(3, { holder: session(1, { application: 'psql' }) })
  await after(10)
  assert.deepEqual(shop.excused, ['web'])
})

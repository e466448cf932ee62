import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HOUR_MS, MINUTE_MS } from '../../../../src/base/time.ts'
import type { DatabaseActivity } from '../../../../src/databases/contract/activity.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { paragraphOf } from '../../../../src/telemetry/problems/finding-text.ts'
import type { CpuUse, SlowEvidence } from '../../../../src/telemetry/problems/slow-causes.ts'
import { SEED } from '../../../support/seed.ts'
import { SimulatedVisitors, type Visit } from './simulated-visitors.ts'

/** The 5 s that a node's report may take are not simulated. */
const FOUND_WITHIN_MS = 84_000
const BUSY_MACHINE = { cpu_percent: 100, cpu_count: 2, load_average: [8, 8, 8] }

interface Incident {
  pastMs?: number
  gapMs?: number
  url?: (turn: number) => string
  /** Is called with the number of requests since the incident began. */
  slow?: (turn: number) => Partial<Visit>
  evidence?: Partial<SlowEvidence>
  /** How long before the incident a revision is deployed. */
  deployedMs?: number
}

/** Runs a site that responds in 20 ms, until the moment at which it becomes slow. */
async function begin(incident: Incident): Promise<{ visitors: SimulatedVisitors; end: () => void }> {
  const { pastMs = 5 * MINUTE_MS, gapMs = 1_000, url = () => '/', slow = () => ({ waitMs: 12_000 }) } = incident
  const visitors = await SimulatedVisitors.open(SEED)
  Object.assign(visitors.world.evidence, incident.evidence)

  let turn = 0
  let slowFrom = Infinity
  const visit = (): Visit => ({ url: url(++turn), waitMs: 20, ...(turn > slowFrom && slow(turn - slowFrom)) })
  visitors.arrive(() => gapMs, visit)
  await visitors.run(pastMs)

  if (incident.deployedMs !== undefined) await visitors.world.change()
  await visitors.run(incident.deployedMs ?? 0)
  slowFrom = turn
  return { visitors, end: () => (slowFrom = Infinity) }
}

function textOf({ problem }: SimulatedVisitors): string {
  return problem ? paragraphOf(problem) : ''
}

/** Returns the detail and the remedy of the first problem, or an empty string. */
async function explain(incident: Incident): Promise<string> {
  const { visitors } = await begin(incident)
  await visitors.run(FOUND_WITHIN_MS, () => visitors.problem)
  return visitors.problem ? `${textOf(visitors)} ${visitors.problem.remedy ?? ''}`.trim() : ''
}

function database(fields: object = {}): Pick<SlowEvidence, 'databases'> {
  const idle = { connections: { used: 5, allowed: 97 }, sessions: [], locks: [], queries: [], recentSpanMs: 10_000 }
  return { databases: [{ service: 'db', activity: { ...idle, ...fields } as unknown as DatabaseActivity }] }
}

function query(recentCalls: number, eachMs: number): Pick<SlowEvidence, 'databases'> {
  return database({ queries: [{ query: 'SELECT * FROM orders', recentCalls, recentMs: recentCalls * eachMs }] })
}

function cpu(percent: number, fields: Partial<CpuUse> = {}): Pick<SlowEvidence, 'cpu'> {
  const machine = { cpu_percent: 30, cpu_count: 4, load_average: [1, 1, 1] }
  return { cpu: [{ service: 'web', nodeId: 'w1', percent, limitPercent: undefined, machine, ...fields }] }
}

const letters = (number: number): string => String(number).replace(/\d/g, (digit) => 'abcdefghij'.charAt(Number(digit)))

const INCIDENTS: Record<string, Incident> = {
  'a site that is ten seconds old': { pastMs: 10_000 },
  'a quiet site that is a minute old': { pastMs: MINUTE_MS, gapMs: 10_000 },
  'a site with four requests a minute': { pastMs: HOUR_MS, gapMs: 15_000 },
  'a quiet site with many routes': { pastMs: 2 * HOUR_MS, gapMs: 10_000, url: (turn) => `/${letters(turn % 9)}` },
  'pages that are each visited once': { url: (turn) => `/blog/${letters(turn)}` },
  'one route among busier ones': {
    gapMs: 200,
    url: (turn) => (turn % 20 === 0 ? '/cart' : '/'),
    slow: (turn) => (turn % 20 === 0 ? { waitMs: 2_000 } : {}),
  },
  'one of two instances': { slow: (turn) => (turn % 2 === 0 ? { waitMs: 5_000 } : {}) },
  'a queue that grows on a young site': { pastMs: 30_000, slow: (turn) => ({ waitMs: 100 * turn }) },
  'requests that never finish': { slow: () => ({ waitMs: Infinity }) },
  'requests whose visitors give up': { slow: () => ({ waitMs: Infinity, timeoutMs: 10_000 }) },
}

for (const [title, incident] of Object.entries(INCIDENTS)) {
  test(`a slowdown is raised in time, stays, and ends with its cause: ${title}`, async () => {
    const { visitors, end } = await begin(incident)
    const isSlow = (): boolean => visitors.problem?.cause === 'slow'
    assert.ok(await visitors.run(FOUND_WITHIN_MS, isSlow), 'it is raised')
    assert.equal(await visitors.run(12 * MINUTE_MS, () => !isSlow()), false, 'it stays')

    end()
    assert.ok(await visitors.run(FOUND_WITHIN_MS, () => !isSlow()), 'it ends')
  })
}

test('a site is slow if all its clients are stuck, and send nothing more', async () => {
  const visitors = await SimulatedVisitors.open(SEED)
  let waitMs = 20
  for (let client = 0; client < 4; client++) visitors.loop(() => ({ url: '/', waitMs }), 1_000)
  await visitors.run(MINUTE_MS)

  waitMs = Infinity
  await visitors.run(FOUND_WITHIN_MS, () => visitors.problem)
  assert.match(textOf(visitors), /waiting for \d\d s .* 4 still waiting/)
})

test('a cold first request does not hide a later slowdown', async () => {
  const visitors = await SimulatedVisitors.open(SEED)
  let waitMs = 90
  let turn = 0
  visitors.loop(() => ({ url: '/', waitMs: turn++ === 0 ? 20_000 : waitMs }), 500)
  await visitors.run(80_000)

  waitMs = 3_000
  assert.ok(await visitors.run(FOUND_WITHIN_MS, () => visitors.problem))
})

test('a hiccup, a route without a past and a long poll that falls silent are no problem', async () => {
  assert.equal(await explain({ slow: (turn) => (turn < 30 ? { waitMs: 5_000 } : {}) }), '')
  assert.equal(await explain({ slow: () => ({ url: '/export', waitMs: 12_000 }) }), '')
  assert.equal(await explain({ url: () => '/socket.io/?transport=polling' }), '')
})

test('a single query that is still running is not ruled out', async () => {
  const session = { id: '47-9f3a1c', kind: 'client backend', state: 'active', stateMs: 78_000, blockedBy: [] }
  const text = await explain({ evidence: database({ sessions: [{ ...session, query: 'TABLE orders' }] }) })
  assert.match(text, /\(TABLE orders\)\. db has no lock waits.* end it: p2p db kill db 47-9f3a1c\. /)
})

test('a saturated machine is not ruled out because the app gets little of it', async () => {
  const text = await explain({ evidence: cpu(1, { machine: BUSY_MACHINE }) })
  assert.match(
    text,
    /web uses 1 % of a core\. w1 is at 100 % CPU, which may delay web\. See what keeps w1 busy: p2p top/,
  )
})

test('a fast query that runs many times for each request is named', async () => {
  const slow = (): Partial<Visit> => ({ waitMs: 1_500 })
  const text = await explain({ slow, evidence: query(3_000, 0.05) })
  assert.match(text, /requests.*\)\. One query in db ran 3000 times in 10 s, about \d{3} times .*: SELECT .*N\+1/)

  const tooFew = await explain({ evidence: query(500, 1) })
  assert.match(tooFew, /The cause is unknown\. One query in db ran 500 times/)

  const oncePerRequest = await explain({ slow, evidence: query(10, 0.05) })
  assert.doesNotMatch(oncePerRequest, /One query/)
})

test('an unknown cause lists what was measured, and what could not be checked', async () => {
  assert.match(
    await explain({ evidence: { ...query(2, 5), ...cpu(2) } }),
    /^GET \/ keeps visitors waiting for 12 s instead of the usual 20 ms .* The cause is unknown\. No finished query in db took more than 10 ms in total during 10 s\. db has no lock waits, and uses 5 of 97 connections\. web uses 2 % of a core\. w1 is at 30 % CPU\./,
  )
  assert.match(await explain({ evidence: database({ queries: undefined }) }), /Not checked: the queries of db/)
  assert.match(
    await explain({ evidence: { databases: [{ service: 'db', activity: undefined }] } }),
    /The cause is unknown. Not checked: db, which did not respond; the CPU use of web/,
  )
})

test('the first report names the cause that the evidence shows', async () => {
  const client = {
    client: '198.51.100.7',
    requests: 300,
    allRequests: 330,
    spanMs: 30_000,
    concurrency: 80,
    mayBeProxy: false,
  }
  const session = { kind: 'client backend', state: 'active', stateMs: 9_000, blockedBy: [], query: 'TABLE orders' }
  const causes: [Partial<SlowEvidence>, RegExp][] = [
    [database({ locks: [{ holder: { id: '47-9f3a1c' }, waitingMs: 9_000 }] }), /lock that session 47-9f3a1c holds/],
    [database({ connections: { used: 97, allowed: 97 } }), /All 97 connections of db/],
    [query(10, 11_000), /costliest query in db ran 10 times in 10 s, for 11 s each: SELECT/],
    [database({ sessions: [session, session, session] }), /3 sessions in db .*: TABLE orders/],
    [{ ...query(100, 900), ...cpu(100), client }, /p2p hosts set shop.example --deny 198.51.100.7$/],
    [cpu(49, { limitPercent: 50 }), /web is at its CPU limit of 50 %.*p2p scale web 2$/],
    [cpu(99), /one CPU core of w1 busy.*p2p scale web 2$/],
    [cpu(22, { machine: BUSY_MACHINE }), /CPUs of w1 are 100 % busy/],
  ]
  for (const [evidence, expected] of causes) assert.match(await explain({ evidence }), expected)
})

test('something that is busy, but cannot explain the wait, is not blamed', async () => {
  const client = {
    client: '198.51.100.7',
    requests: 30,
    allRequests: 30,
    spanMs: 30_000,
    concurrency: 12,
    mayBeProxy: false,
  }
  const briefLock = database({ locks: [{ waitingMs: 30 }] })
  for (const evidence of [query(500, 1), query(1, 9_000), briefLock, cpu(1, { machine: BUSY_MACHINE }), { client }])
    assert.match(await explain({ evidence }), /The cause is unknown/)
})

test('a query that was costly before the slowdown is blamed only if it still is', async () => {
  const reading = (calls: number): Pick<SlowEvidence, 'databases'> => {
    const cost = {
      id: '1',
      query: 'TABLE orders',
      calls,
      totalMs: 11_000 * calls,
      recentCalls: 200,
      recentMs: 2_200_000,
    }
    return database({ recentSpanMs: 4 * MINUTE_MS, queries: [cost] })
  }
  assert.match(await explain({ evidence: reading(200) }), /The cause is unknown/)

  const { visitors } = await begin({})
  for (let calls = 200; calls < 284 && !visitors.problem; calls += 2) {
    Object.assign(visitors.world.evidence, reading(calls))
    await visitors.run(2_000)
  }
  assert.match(textOf(visitors), /costliest query in db ran \d+ times in \d+ s, for 11 s each/)
})

test('the queries of a crawler are not blamed once it is gone', async () => {
  const client = {
    client: '198.51.100.7',
    requests: 300,
    allRequests: 330,
    spanMs: 30_000,
    concurrency: 80,
    mayBeProxy: false,
  }
  const cost = { id: '1', query: 'TABLE orders', calls: 30, totalMs: 330_000, recentCalls: 30, recentMs: 330_000 }
  const { visitors } = await begin({ evidence: { ...database({ recentSpanMs: 36_000, queries: [cost] }), client } })
  await visitors.run(FOUND_WITHIN_MS, () => visitors.problem)
  assert.match(textOf(visitors), /One client/)

  visitors.world.evidence.client = undefined
  await visitors.run(FOUND_WITHIN_MS)
  assert.match(textOf(visitors), /The cause is unknown/)
})

test('a worker that waits to become the leader does not hide a costly query', async () => {
  const locks = [{ kind: 'advisory', waiting: ['47-9f3a1c'], waitingMs: HOUR_MS }]
  const queries = [{ query: 'TABLE orders', recentCalls: 10, recentMs: 110_000 }]
  assert.match(await explain({ evidence: database({ locks, queries }) }), /costliest query/)
})

test('a query is not blamed for the time that it has waited for a lock', async () => {
  const cost = { id: '1', query: 'TABLE orders', calls: 100, totalMs: 100 }
  const { visitors } = await begin({ evidence: database({ locks: [{ waitingMs: 50_000 }], queries: [cost] }) })
  await visitors.run(FOUND_WITHIN_MS)
  assert.match(textOf(visitors), /wait for a lock/)

  const released = { ...cost, calls: 106, totalMs: 400_100, recentCalls: 6, recentMs: 400_000 }
  Object.assign(visitors.world.evidence, database({ recentSpanMs: MINUTE_MS, queries: [released] }))
  await visitors.run(MINUTE_MS, () => !textOf(visitors).includes('wait for a lock'))
  assert.match(textOf(visitors), /The cause is unknown/)
})

test('a slowdown explains the timeouts of a route without a past, if the slow route times out too', async () => {
  const slow = (turn: number): Partial<Visit> => ({ url: turn % 5 ? '/search' : '/', waitMs: 10_000, status: 504 })
  const { visitors } = await begin({ gapMs: 200, slow })
  await visitors.run(FOUND_WITHIN_MS)

  const [first, second] = visitors.world.sites.findings()
  assert.deepEqual([first?.cause, second?.title], ['slow', 'GET /search is failing on shop.example'])
  assert.ok(second?.causedBy?.includes('slow/shop.example'))
})

test('a slowdown that has ended does not explain the errors that follow it', async () => {
  const visitors = await SimulatedVisitors.open(SEED)
  let response: Omit<Visit, 'url'> = { waitMs: 20 }
  visitors.arrive(
    () => 3_000,
    () => ({ url: '/', ...response }),
  )
  await visitors.run(10 * MINUTE_MS)
  response = { waitMs: 2_000 }
  assert.ok(await visitors.run(FOUND_WITHIN_MS, () => visitors.problem))

  response = { waitMs: 20 }
  await visitors.run(6_000)
  response = { waitMs: 20, status: 500 }
  const findings = (): Finding[] => visitors.world.sites.findings()
  assert.ok(await visitors.run(FOUND_WITHIN_MS, () => findings().length === 2), 'both are reported')

  const [outage, slowdown] = findings()
  assert.deepEqual([outage?.cause, slowdown?.cause], ['route-failing', 'slow'])
  assert.ok(!outage?.causedBy?.includes('slow/shop.example'))
})

test('a wait of less than a second is a problem only if the database explains it', async () => {
  const slow = (): Partial<Visit> => ({ waitMs: 320 })
  assert.match(await explain({ slow, evidence: query(10, 300) }), /costliest query/)
  assert.equal(await explain({ slow, evidence: database() }), '')
})

test('a revision is named only if the route has not been fast since, and is never undone for slowness', async () => {
  assert.match(await explain({ deployedMs: 0 }), /It began with revision 2.* p2p (undo|rollback) shop/)
  assert.match(
    await explain({ deployedMs: 30_000 }),
    /The cause is unknown.*during the trial of revision 2, but not at once/,
  )
  assert.match(await explain({ pastMs: 0, deployedMs: 8_000 }), /The cause is unknown/)

  for (const timeoutMs of [Infinity, 10_000]) {
    const { visitors } = await begin({ deployedMs: 0, slow: () => ({ waitMs: 12_000, timeoutMs }) })
    await visitors.run(12 * MINUTE_MS)
    assert.deepEqual(visitors.world.undone, [])
  }
})

test('a new leader reports a slowdown that began before its term', async () => {
  const { visitors } = await begin({})
  await visitors.run(5 * MINUTE_MS)

  await visitors.world.electLeader()
  assert.ok(await visitors.run(10_000, () => visitors.problem))
})

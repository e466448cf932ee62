import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member } from '../../../../src/base/cluster/member.ts'
import type { PendingNode } from '../../../../src/pki/contract/enrolment.ts'
import {
  duplicateProblems,
  type MachineProblemFacts,
  machineProblems,
  memberProblems,
  type ServerCertificate,
  serverProblems,
} from '../../../../src/telemetry/problems/node-problems.ts'
import { ProblemTracker } from '../../../../src/telemetry/problems/problem-list.ts'
import { type ServiceFacts, serviceProblems } from '../../../../src/telemetry/problems/service-problems.ts'
import { listOf, member } from './support.ts'
import { lowMemoryProblems } from '../../../../src/telemetry/problems/memory-shortages.ts'

const NOW_MS = Date.UTC(2026, 5, 1)
const DAY_MS = 86_400_000
const YEAR_MS = 365 * DAY_MS

const MACHINE: MachineProblemFacts = {
  nodeId: 'worker-1',
  disk: { percent: 50, free: 50 * 2 ** 30 },
  diskPercentPerHour: 0,
  clockBehindMs: 40,
  certificate: { notBeforeMs: NOW_MS - DAY_MS, notAfterMs: NOW_MS + YEAR_MS },
}
const FINE = {
  members: [member('worker-1', 'alive'), member('worker-2', 'left')],
  services: [{ name: 'shop', wanted: 2, running: 2, healthy: 2, starting: 0, failing: [] }] as ServiceFacts[],
  machines: [MACHINE],
  servers: [{ names: ['www.test'], notBeforeMs: NOW_MS - DAY_MS, notAfterMs: NOW_MS + YEAR_MS }] as ServerCertificate[],
}

const findingsOf = ({ members, services, machines, servers }: typeof FINE) => [
  ...members.flatMap(memberProblems),
  ...services.flatMap(serviceProblems),
  ...machines.flatMap((machine) => machineProblems(machine, NOW_MS)),
  ...serverProblems(servers, NOW_MS),
]
const problemsOf = (facts: typeof FINE) => listOf(findingsOf(facts)).all

const ofMachine = (facts: Partial<MachineProblemFacts>) => problemsOf({ ...FINE, machines: [{ ...MACHINE, ...facts }] })
const certificate = (lifeMs: number, leftMs: number) =>
  ofMachine({ certificate: { notBeforeMs: NOW_MS + leftMs - lifeMs, notAfterMs: NOW_MS + leftMs } })

test('reports nothing for a healthy cluster', () => {
  assert.deepEqual(problemsOf(FINE), [])
  assert.deepEqual(problemsOf({ members: [], services: [], machines: [], servers: [] }), [])
  assert.deepEqual(ofMachine({ certificate: undefined }), [])
})

test('reports an unrenewed ACME certificate by name, from before expiry until a week after', () => {
  const ends = (leftMs: number, lifeMs = YEAR_MS) =>
    problemsOf({
      ...FINE,
      servers: [
        { names: ['printer.test', '10.0.0.9'], notBeforeMs: NOW_MS + leftMs - lifeMs, notAfterMs: NOW_MS + leftMs },
      ],
    }).map(({ id, severity, title }) => [id, severity, title])
  const id = 'certificate/server/printer.test'
  assert.deepEqual(ends(21 * DAY_MS), [], 'clients renew from 30 days on')
  assert.deepEqual(ends(19 * DAY_MS), [[id, 'warning', 'The certificate of printer.test expires in 19 days']])
  assert.deepEqual(ends(2 * DAY_MS, 7 * DAY_MS), [])
  assert.equal(ends(DAY_MS, 7 * DAY_MS)[0]?.[1], 'warning')
  assert.deepEqual(ends(-DAY_MS), [[id, 'error', 'The certificate of printer.test has expired']])
  assert.deepEqual(ends(-8 * DAY_MS), [], 'it is assumed to be abandoned')
  const shared = [12, 9, 15].map((days) => ({
    names: ['www.test'],
    notBeforeMs: NOW_MS - YEAR_MS,
    notAfterMs: NOW_MS + days * DAY_MS,
  }))
  const told = problemsOf({ ...FINE, servers: shared }).map(({ title }) => title)
  assert.deepEqual(told, ['The certificate of www.test expires in 9 days'], 'the first to expire for this name')
  const another = { names: ['www.test', 'shop.test'], notBeforeMs: NOW_MS - DAY_MS, notAfterMs: NOW_MS + YEAR_MS }
  const over = { names: ['www.test'], notBeforeMs: NOW_MS - YEAR_MS, notAfterMs: NOW_MS - DAY_MS }
  const [item] = problemsOf({ ...FINE, servers: [over, another] })
  assert.equal(item?.severity, 'warning', 'a reinstalled client left it behind')
  assert.match(item?.remedy ?? '', /p2p alerts ack certificate\/server\/www\.test$/)
})

test("reports both addresses when a second machine claims a live node's name", () => {
  const holder = { status: 'alive', record: { nodeId: 'worker-1', addresses: ['10.0.0.1:8002'] } } as unknown as Member
  const waiting = { remote_address: '10.0.0.9', requested_at_ms: 5 } as PendingNode
  const [item] = listOf(duplicateProblems(waiting, holder)).all
  assert.match(
    `${item?.title} ${item?.detail} ${item?.remedy}`,
    /worker-1.*10\.0\.0\.1.*10\.0\.0\.9.*p2p nodes approve/,
  )
})

test("reports a dead node as an error and a suspect node as a warning, with the membership's time", () => {
  const items = problemsOf({
    ...FINE,
    members: [member('a', 'suspect', [], 7), member('b', 'dead', [], 8)],
  })
  assert.deepEqual(
    items.map(({ id, severity, since }) => [id, severity, Date.parse(since)]),
    [
      ['node/b', 'error', 8],
      ['node/a', 'warning', 7],
    ],
  )
})

test('reports a failing service with its reason, as an error if no instance is healthy', () => {
  const failing = [
    { nodeId: 'worker-1', reason: 'no disk' },
    { nodeId: 'worker-2', reason: undefined },
  ]
  const told = (healthy: number) =>
    problemsOf({ ...FINE, services: [{ name: 'shop', wanted: 3, running: 3, healthy, starting: 0, failing }] })[0]
  assert.equal(told(1)?.severity, 'warning')
  assert.equal(told(0)?.severity, 'error')
  assert.match(told(0)?.title ?? '', /shop is failing on worker-1 and 1 more/)
  assert.equal(told(0)?.detail, 'no disk')
})

test('reports a service with missing instances, but not a service stopped by a user', () => {
  const told = (wanted: number, running: number, starting = 0) =>
    problemsOf({ ...FINE, services: [{ name: 'shop', wanted, running, healthy: running, starting, failing: [] }] })
  assert.deepEqual(
    told(3, 2).map(({ severity, title }) => [severity, title]),
    [['warning', 'Service shop is running 2 of 3 instances']],
  )
  assert.equal(told(3, 0)[0]?.severity, 'error')
  assert.deepEqual(told(0, 0), [])
  assert.deepEqual(told(1, 0, 1), [], 'a slow first start after a node restart is not a problem')
  assert.equal(told(3, 1, 1)[0]?.title, 'Service shop is running 1 of 3 instances')
})

test('reports a certificate whose renewal is overdue, whatever its lifetime', () => {
  assert.deepEqual(certificate(YEAR_MS, 31 * DAY_MS), [])
  assert.equal(certificate(YEAR_MS, 29 * DAY_MS)[0]?.severity, 'warning')
  assert.match(certificate(YEAR_MS, 29 * DAY_MS)[0]?.title ?? '', /expires in 29 days/)
  assert.equal(certificate(YEAR_MS, 2 * DAY_MS)[0]?.severity, 'error')
  assert.match(certificate(YEAR_MS, -1)[0]?.title ?? '', /has expired/)
  assert.deepEqual(
    certificate(9 * DAY_MS, 4 * DAY_MS),
    [],
    'a short-lived certificate is renewed at two thirds of its lifetime',
  )
  assert.equal(certificate(9 * DAY_MS, 2.9 * DAY_MS)[0]?.severity, 'warning')
})

test('reports a disk that is full or will fill within a day', () => {
  assert.deepEqual(ofMachine({ disk: { percent: 89, free: 1 } }), [])
  assert.equal(ofMachine({ disk: { percent: 90, free: 1 } })[0]?.severity, 'warning')
  assert.equal(ofMachine({ disk: { percent: 97, free: 1 } })[0]?.severity, 'error')
  assert.deepEqual(ofMachine({ diskPercentPerHour: 2 }), [])
  const [filling] = ofMachine({ diskPercentPerHour: 10 })
  assert.equal(filling?.severity, 'warning')
  assert.match(filling?.detail ?? '', /50\.0 GiB free\. At this rate it will be full in 5 hours\./)
})

test('reports clock skew and its direction', () => {
  assert.deepEqual(ofMachine({ clockBehindMs: -4_900 }), [])
  assert.match(ofMachine({ clockBehindMs: 6_000 })[0]?.title ?? '', /6 s behind/)
  assert.match(ofMachine({ clockBehindMs: -90_000 })[0]?.title ?? '', /90 s ahead/)
  assert.match(ofMachine({ clockBehindMs: -40 * 86_400_000 })[0]?.title ?? '', /40 days ahead/)
  assert.equal(ofMachine({ clockBehindMs: -90_000 })[0]?.severity, 'error')
})

test("preserves a problem's start time, and reports transient problems only once they persist", () => {
  const tracker = new ProblemTracker()
  const listed = (findings: typeof starting, nowMs: number) => tracker.update(findings, nowMs).groups
  const starting = findingsOf({
    ...FINE,
    services: [{ name: 'shop', wanted: 1, running: 0, healthy: 0, starting: 0, failing: [] }],
    machines: [{ ...MACHINE, clockBehindMs: 6_000 }],
  })
  assert.deepEqual(
    listed(starting, NOW_MS).map(({ id }) => id),
    ['clock/worker-1'],
  )
  assert.deepEqual(
    listed(starting, NOW_MS + 10_000).map(({ id, since }) => [id, since]),
    [
      ['service/shop', new Date(NOW_MS).toISOString()],
      ['clock/worker-1', new Date(NOW_MS).toISOString()],
    ],
  )
  assert.deepEqual(listed([], NOW_MS + 11_000), [])
  assert.deepEqual(
    listed(starting, NOW_MS + 12_000).map(({ since }) => since),
    [new Date(NOW_MS + 12_000).toISOString()],
  )
})

test('reports a service if at least ten and at least half of its calls fail', () => {
  const ids = (requests: number, failures: number) =>
    problemsOf({ ...FINE, services: FINE.services.map((shop) => ({ ...shop, recent: { requests, failures } })) }).map(
      ({ id }) => id,
    )
  assert.deepEqual([ids(9, 9), ids(21, 10), ids(20, 10)], [[], [], ['service/shop/calls']])
})

test('a missing sandbox degrades the cluster only if programs run although bubblewrap is installed', () => {
  const found = (isInstalled: boolean, programs: number) => {
    const noSandbox = { is_installed: isInstalled, reason: 'it is blocked', remedy: 'allow it', programs }
    return listOf(machineProblems({ ...MACHINE, noSandbox }, NOW_MS))
  }
  for (const { all, groups } of [found(false, 0), found(false, 2), found(true, 0)])
    assert.deepEqual([all.map(({ cause }) => cause), groups], [['no-sandbox'], []])
  assert.partialDeepStrictEqual(found(true, 2).groups, [
    {
      headline: 'worker-1 has no working sandbox',
      detail: 'It runs 2 programs unconfined, because it is blocked.',
      remedy: 'On worker-1, allow it',
    },
  ])
})

test('an open port degrades the cluster only if it bypasses access rules, and its fix begins with an old CLI', () => {
  const found = (isGuarded: boolean) => {
    const openPorts = [{ service: 'shop', port: 12_345, is_fixed: false, is_guarded: isGuarded }]
    const staleParts = [{ part: 'command', detail: 'It is older', remedy: 'run: the update' }] as const
    return machineProblems({ ...MACHINE, openPorts, staleParts }, NOW_MS).filter(({ cause }) => cause === 'open-port')
  }
  assert.partialDeepStrictEqual(found(false), [{ severity: 'info' }])
  assert.partialDeepStrictEqual(found(true), [{ severity: 'warning', service: 'shop' }])
  assert.match(found(true)[0]?.remedy ?? '', /sudo p2p service close-ports.*To update it first, run: the update/)
})

test('an outdated unit explains a failing sandbox, and an outdated command does not degrade the cluster', () => {
  const noSandbox = { is_installed: true, reason: 'it fails', remedy: 'change the kernel', programs: 1 }
  const staleParts = (['command', 'unit'] as const).map((part) => ({
    part,
    detail: 'Old',
    remedy: `replace the ${part}`,
  }))
  const { all, groups } = listOf(machineProblems({ ...MACHINE, noSandbox, staleParts }, NOW_MS))
  assert.deepEqual(
    groups.map(({ headline, ids }) => [headline, ids]),
    [['worker-1 has an outdated systemd unit', ['installation/worker-1/unit', 'sandbox/worker-1']]],
  )
  assert.deepEqual(
    all.map(({ severity, remedy }) => `${severity}: ${remedy}`),
    [
      'warning: On worker-1, replace the unit',
      'warning: On worker-1, replace the unit',
      'info: On worker-1, replace the command',
    ],
  )
})

test('a machine that is short of memory names the service that is over its reservation, not the largest', () => {
  const MB = 2 ** 20
  const services = { db: { memory_bytes: 1_000 * MB, running: 1 }, web: { memory_bytes: 495 * MB, running: 1 } }
  const problemsAt = (percent: number, webMb: number) =>
    lowMemoryProblems({ nodeId: 'w1', memory: { percent, total: 2_048 * MB }, services }, (name) =>
      name === 'db' ? 1_024 : webMb,
    )

  assert.equal(problemsAt(93, 128)[0]?.detail, '93 % is in use. web uses 495 MB there, and has reserved 128 MB.')
  assert.deepEqual(problemsAt(80, 128), [])
  assert.deepEqual(problemsAt(93, 512), [])
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AuditRecord } from '../../../../src/base/logging/audit.ts'
import type { UpgradeStatus } from '../../../../src/deploy/contract/deployment.ts'
import type { CaRotationStep, IssuedCertificate, PendingNode } from '../../../../src/pki/contract/enrolment.ts'
import type { LogLine } from '../../../../src/telemetry/contract/log-line.ts'
import type { Member, MemberStatus, ServiceRecord } from '../../../../src/base/cluster/member.ts'
import type { NewTimelineEvent } from '../../../../src/telemetry/contract/timeline.ts'
import { recordAuditEvent, RepeatFilter } from '../../../../src/telemetry/timeline/audit-events.ts'
import { recordTrustEvent } from '../../../../src/telemetry/timeline/trust-events.ts'
import { type DeployedService, recordDeploymentEvent } from '../../../../src/telemetry/timeline/deployment-events.ts'
import type { EventRecorder } from '../../../../src/telemetry/timeline/event-store.ts'
import { ErrorCounter, recordServiceExit } from '../../../../src/telemetry/timeline/log-events.ts'
import { recordHealthEvent, recordMemberEvent } from '../../../../src/telemetry/timeline/member-events.ts'
import { recordUpgradeEvent } from '../../../../src/telemetry/timeline/upgrade-events.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'

/** An in-memory recorder that behaves like the store. */
class Remembering implements EventRecorder {
  readonly events: NewTimelineEvent[] = []
  readonly #states = new Map<string, string>()

  record(event: NewTimelineEvent): void {
    this.events.push(event)
  }

  observe(key: string, state: string, eventOf: (previous: string | undefined) => NewTimelineEvent | undefined): void {
    const previous = this.#states.get(key)
    if (previous === state) return
    this.#states.set(key, state)
    const event = eventOf(previous)
    if (event) this.events.push(event)
  }

  take(): string[] {
    return this.events
      .splice(0)
      .map(({ severity, title, detail }) => `${severity} ${title}${detail === undefined ? '' : ` | ${detail}`}`)
  }
}

function member(
  status: MemberStatus,
  more: { startedAtMs?: number; version?: string; health?: ServiceRecord['health'] } = {},
): Member {
  const { startedAtMs = 1, version = '3.0.0', health } = more
  const services = health ? [{ name: 'hello', version: '1.0.0', description: '', health, methods: [] }] : []
  const record = {
    nodeId: 'w1',
    role: 'worker',
    startedAtMs,
    softwareVersion: version,
    services,
  } as unknown as Member['record']
  return { record, status, incarnation: 0, sinceMs: 0 }
}

test('records a member joining, dying, returning and leaving, but not becoming suspect', () => {
  const told = new Remembering()
  for (const status of ['alive', 'alive', 'suspect', 'alive', 'suspect', 'dead', 'alive', 'left', 'alive'] as const)
    recordMemberEvent(told, member(status), 5)
  assert.deepEqual(told.take(), [
    'info w1 joined as worker',
    'error w1 stopped responding | No other node can reach it. Its process or machine has stopped, or its network is down.',
    'info w1 is responding again',
    'info w1 shut down cleanly',
    'info w1 is back',
  ])
})

test('records restarts, upgrades and service health, but not starting services', () => {
  const told = new Remembering()
  const steps = [
    { health: 'starting' },
    { health: 'healthy' },
    { health: 'failing' },
    { health: 'failing' },
    { health: 'stopping' },
    { health: 'healthy' },
    { startedAtMs: 2, version: '3.1.0', health: 'healthy' },
  ] as const
  for (const step of steps) {
    recordMemberEvent(told, member('alive', step), 5)
    recordHealthEvent(told, member('alive', step), 5)
  }
  assert.deepEqual(told.take(), [
    'info w1 joined as worker',
    'error hello 1.0.0 is failing on w1',
    'info hello 1.0.0 is healthy again on w1',
    'info w1 restarted',
    'info w1 now runs P2P Core 3.1.0 | It previously ran 3.0.0.',
  ])
})

function deployed(
  state: NonNullable<DeployedService['rollout']>['state'],
  more: { reason?: string; isStopped?: boolean; from?: string; generation?: number } = {},
): DeployedService {
  const { reason, isStopped = false, from = '1.0.0', generation = 2 } = more
  return {
    deployment: { service: 'hello', version: '1.1.0', by: 'person:ada', reason: '', isStopped },
    rollout: { generation, fromVersion: from, toVersion: '1.1.0', state, reason, done: 2, wanted: 2 },
  }
}

test('records the start and end of a rollout once each', () => {
  const told = new Remembering()
  for (const state of ['running', 'running', 'succeeded', 'succeeded'] as const)
    recordDeploymentEvent(told, deployed(state), 5)
  assert.deepEqual(told.take(), [
    'info ada deployed hello 1.1.0 | Previously 1.0.0. Generation 2',
    'info hello 1.1.0 is deployed | 2 of 2 instances are healthy.',
  ])
  recordDeploymentEvent(told, deployed('rolled-back', { reason: 'it ended with exit code 1' }), 5)
  recordDeploymentEvent(told, deployed('failed', { reason: 'no room' }), 5)
  recordDeploymentEvent(told, deployed('superseded'), 5)
  recordDeploymentEvent(told, deployed('running', { from: '1.1.0' }), 5)
  assert.deepEqual(told.take(), [
    'error hello 1.1.0 was rolled back to 1.0.0 | it ended with exit code 1',
    'error The deployment of hello 1.1.0 failed | no room',
    'info ada changed hello 1.1.0 | Generation 2',
  ])
  recordDeploymentEvent(told, deployed('running', { from: '1.1.0', isStopped: true }), 5)
  recordDeploymentEvent(told, deployed('running', { from: '1.1.0' }), 5)
  assert.deepEqual(told.take(), ['info ada stopped hello', 'info ada started hello'])
})

test('records a stop and a change to a stopped service once each, and neither as a finished rollout', () => {
  for (const states of [['succeeded'], ['running', 'succeeded']] as const) {
    const told = new Remembering()
    for (const generation of [2, 3])
      for (const state of states) recordDeploymentEvent(told, deployed(state, { generation, isStopped: true }), 5)
    assert.deepEqual(told.take(), [
      'info ada stopped hello',
      'info ada deployed hello 1.1.0 | Previously 1.0.0. Generation 3',
    ])
  }
})

test("lists a removal and changes to unused data among the service's events", () => {
  const told = new Remembering()
  const record = {
    seq: 1,
    time: '2026-01-02T03:04:05.000Z',
    phase: 'outcome',
    outcome: 'succeeded',
    who: 'person:ada',
  } as const
  recordAuditEvent(told, { ...record, act: 'DELETE /api/deployments/{service}', target: 'hello', service: 'hello' })
  recordAuditEvent(told, { ...record, act: 'DELETE /api/users/{name}', target: 'hello' })
  for (const act of ['POST /api/data/{service}/{id}/restore', 'DELETE /api/data/{service}/{id}'])
    recordAuditEvent(told, { ...record, act, target: 'hello worker-1-3fa9c2d1', service: 'hello' })
  assert.deepEqual(
    told.events.map(({ service }) => service),
    ['hello', undefined, 'hello', 'hello'],
  )
})

test('records issued, renewed and revoked certificates, identifying servers by their names', () => {
  const told = new Remembering()
  const tell = (more: Partial<IssuedCertificate> = {}): void => {
    const issued = { serial: '0a', node_id: 'w1', role: 'worker', not_before_ms: 0, not_after_ms: 86_400_000 } as const
    recordTrustEvent(told, { type: 'certificate', certificate: { ...issued, ...more } }, 5)
  }
  tell()
  tell()
  tell({ serial: '0b' })
  tell({ revoked_at_ms: 4 })
  tell({ revoked_at_ms: 4 })
  tell({ serial: '0c', node_id: 'acme:1', role: 'server', names: ['a.example'] })
  const [first, , , server] = told.events
  assert.equal(first?.nodeId, 'w1')
  assert.equal(server?.nodeId, undefined)
  assert.deepEqual(told.take(), [
    'info The certificate of w1 was issued | Valid until 1970-01-02 00:00 UTC. Serial 0a.',
    'info The certificate of w1 was renewed | Valid until 1970-01-02 00:00 UTC. Serial 0b.',
    'warning The certificate of w1 was revoked | Serial 0a. It is no longer trusted.',
    'info The certificate of a.example was issued | Valid until 1970-01-02 00:00 UTC. Serial 0c.',
  ])
})

test('records a join request with its address and fingerprint', () => {
  const told = new Remembering()
  const node = { node_id: 'w9', role: 'worker', fingerprint: 'ab', remote_address: '10.0.0.9' } as PendingNode
  recordTrustEvent(told, { type: 'request', node }, 5)
  assert.deepEqual(told.take(), [
    'warning w9 requested to join as worker | From 10.0.0.9, with key fingerprint ab. The request is waiting for approval.',
  ])
})

test('describes user actions and refusals, and skips routine actions, nodes and intents', () => {
  const told = new Remembering()
  const record = (more: Partial<AuditRecord>): AuditRecord => ({
    seq: 1,
    time: '2026-01-02T03:04:05.000Z',
    phase: 'outcome',
    outcome: 'succeeded',
    act: 'POST /api/nodes/{id}/drain',
    who: 'person:ada',
    target: 'w1',
    ...more,
  })
  const told_ = [
    record({}),
    record({ phase: 'intent', outcome: undefined }),
    record({ act: 'POST /auth/token', who: 'anonymous' }),
    record({ act: 'rpc inventory/clear', target: undefined, from: '10.0.0.1' }),
    record({ act: 'rpc inventory/clear', who: 'node:w2' }),
    record({ act: 'rpc inventory/clear', who: 'node:w2', outcome: 'refused', detail: 'P2P_RPC_ACCESS_DENIED' }),
    record({
      act: 'POST /auth/token',
      who: 'anonymous',
      outcome: 'refused',
      from: '10.0.0.6',
      target: undefined,
      detail: '401',
    }),
    record({ outcome: 'failed', detail: '409' }),
    record({
      act: 'POST /api/dashboard/control-service',
      outcome: 'failed',
      target: undefined,
      verb: 'restart',
      service: 'shop',
      node: 'w1',
      detail: '500',
    }),
    record({
      act: 'POST /acme/new-order',
      who: 'acme:printers',
      outcome: 'refused',
      target: 'a.test',
      detail: '403 rejectedIdentifier',
    }),
  ]
  for (const one of told_) recordAuditEvent(told, one)
  assert.deepEqual(told.take(), [
    'info ada drained w1',
    'info ada called inventory/clear | From 10.0.0.1',
    'warning w2 was refused: inventory/clear (w1) | P2P_RPC_ACCESS_DENIED',
    'warning Someone was refused: POST /auth/token | From 10.0.0.6: 401',
    'warning ada failed: POST /api/nodes/{id}/drain (w1) | 409',
    'warning ada failed to restart shop on w1 | 500',
    'warning printers was refused: ACME certificate request (a.test) | 403 rejectedIdentifier',
  ])
})

test('records a repeated refusal once an hour', () => {
  const memory = new RepeatFilter()
  const refused = (minute: number, more: Partial<AuditRecord> = {}): boolean =>
    memory.isRepeated({
      seq: 1,
      time: new Date(minute * 60_000).toISOString(),
      phase: 'outcome',
      outcome: 'refused',
      act: 'GET /metrics',
      who: 'anonymous',
      from: '10.0.0.9',
      ...more,
    })
  assert.deepEqual(
    [0, 1, 59, 60, 61].map((minute) => refused(minute)),
    [false, true, true, false, true],
  )
  assert.equal(refused(50_000), false)
  assert.equal(refused(62), false, 'the clock was ahead')
  assert.equal(refused(61, { from: '10.0.0.8' }), false)
  assert.equal(refused(61, { outcome: 'succeeded' }), false)
  assert.equal(refused(61, { outcome: 'succeeded' }), false, 'successful actions are always recorded')
})

test('records ten identical calls a minute, and counts other users, methods and outcomes separately', () => {
  const filter = new RepeatFilter()
  const shown = (second: number, more: Partial<AuditRecord> = {}): number => {
    const time = new Date(second * 1_000).toISOString()
    const call = {
      seq: 1,
      time,
      phase: 'outcome',
      outcome: 'succeeded',
      act: 'rpc shop/buy',
      who: 'person:ada',
    } as const
    return Array.from({ length: 25 }, () => filter.isRepeated({ ...call, ...more })).filter((is) => !is).length
  }

  assert.deepEqual([shown(0), shown(59), shown(60)], [10, 0, 10])
  for (const other of [{ who: 'person:bob' }, { act: 'rpc shop/sell' }, { outcome: 'failed' } as const])
    assert.equal(shown(61, other), 10)
  assert.equal(shown(61, { act: 'PUT /api/hosts' }), 25)
})

function line(message: string, more: Partial<LogLine> = {}): LogLine {
  return {
    cursor: 1,
    nodeId: 'w1',
    seq: 1,
    timeMs: 1,
    receivedMs: 1,
    clockOffsetMs: 0,
    level: 'ERROR',
    logger: 'Vault',
    message,
    fieldsJson: '{}',
    traceId: '',
    ...more,
  }
}

type State = UpgradeStatus['nodes'][number]['state']

test("records an upgrade's start, rollbacks and result once each", () => {
  const told = new Remembering()
  const upgrade = { number: 3, version: '3.1.0', fromVersion: '3.0.0', state: 'running', by: 'person:ada' } as const
  const nodes = (...states: State[]) => states.map((state, index) => ({ nodeId: `w${index + 1}`, state }))
  for (const states of [
    ['waiting', 'waiting'],
    ['fetching', 'waiting'],
    ['done', 'starting'],
  ] as State[][]) {
    recordUpgradeEvent(told, { ...upgrade, nodes: nodes(...states) }, 5)
  }
  const returned: UpgradeStatus['nodes'] = [
    { nodeId: 'w1', state: 'done' },
    { nodeId: 'w2', state: 'returned', reason: 'it did not answer' },
  ]
  for (let again = 0; again < 2; again++) {
    recordUpgradeEvent(told, { ...upgrade, nodes: returned, state: 'failed', reason: 'w2 went back' }, 6)
  }
  recordUpgradeEvent(told, { ...upgrade, number: 4, nodes: nodes('done', 'done'), state: 'succeeded' }, 7)
  assert.equal(told.events[1]?.nodeId, 'w2')
  assert.deepEqual(told.take(), [
    'info ada started an upgrade to P2P Core 3.1.0 | Upgrading 2 nodes from 3.0.0.',
    'error w2 rolled back from P2P Core 3.1.0 to the previous release | it did not answer',
    'error The upgrade to P2P Core 3.1.0 failed | w2 went back',
    'info All nodes run P2P Core 3.1.0 | Upgraded 2 nodes from 3.0.0.',
  ])
})

test('records each step of a CA rotation and the skipped nodes', () => {
  const told = new Remembering()
  const tell = (more: Partial<CaRotationStep>): void => {
    const rotation = { kind: 'root', phase: 'distributing', startedAtMs: 1, leftBehind: [], ...more } as const
    recordTrustEvent(told, { type: 'rotation', rotation }, 5)
  }
  for (const phase of ['distributing', 'distributing', 'renewing', 'dropping'] as const) tell({ phase })
  tell({ phase: 'done', leftBehind: ['w9'] })
  tell({ kind: 'issuing', startedAtMs: 2, phase: 'renewing' })
  assert.deepEqual(told.take(), [
    'info The root CA is being rotated: distributing the new CA to the nodes',
    'info The root CA is being rotated: issuing new certificates to the nodes',
    'info The root CA is being rotated: removing the old CA from the nodes',
    'warning The root CA was rotated: the old CA is no longer trusted | Skipped nodes: w9',
    'info The issuing CA is being rotated: issuing new certificates to the nodes',
  ])
})

test("records a service exit with its node's reason, and ignores the service's own lines", () => {
  const told = new Remembering()
  const fields = { event: 'service-ended', instance: 'hello#1', reason: 'it ended with exit code 1: boom' }
  for (const outcome of ['restarting', 'given-up']) {
    const fieldsJson = JSON.stringify({ ...fields, outcome })
    assert.ok(recordServiceExit(told, line('Service exited', { logger: 'Services', fieldsJson })))
  }
  assert.equal(recordServiceExit(told, line('Service exited', { logger: 'Services' })), false)
  const ended = {
    event: 'service-ended',
    outcome: 'restarting',
    cause: 'limit',
    instance: 'hello#1',
    reason: 'too much',
  }
  const typed = line('In other words', { logger: 'Services', fieldsJson: JSON.stringify(ended) })
  assert.ok(recordServiceExit(told, typed))
  assert.equal(recordServiceExit(told, { ...typed, logger: 'hello' }), false)
  const [first, , last] = told.events
  assert.equal(first?.service, 'hello')
  assert.deepEqual([last?.type, last?.cause], ['service-ended', 'limit'])
  assert.deepEqual(told.take(), [
    'warning hello exited and is restarting on w1 | it ended with exit code 1: boom',
    'error hello failed and will not be restarted on w1 | it ended with exit code 1: boom',
    'warning hello exited and is restarting on w1 | too much',
  ])
})

test('summarises errors at growing intervals, and resets after a quiet period', async () => {
  const clock = new SimulatedClock()
  const told = new Remembering()
  const counts = new ErrorCounter(clock, told)
  for (let i = 0; i < 10_000; i++) counts.add(line(`error ${i}`))
  counts.add(line('other', { nodeId: 'w2', traceId: 'ab' }))
  assert.deepEqual(told.take(), [])
  await clock.run(10_000)
  assert.deepEqual(told.take(), [
    'error w1 logged 10000 errors | First error: Vault: error 0',
    'error w2 logged an error | Vault: other',
  ])
  counts.add(line('later'))
  await clock.run(19_000)
  assert.deepEqual(told.take(), [])
  await clock.run(1_000)
  assert.deepEqual(told.take(), ['error w1 logged an error | Vault: later'])
  await clock.run(3_600_000)
  counts.add(line('anew'))
  await clock.run(10_000)
  assert.deepEqual(told.take(), ['error w1 logged an error | Vault: anew'])
  counts.add(line('at the end'))
  counts.stop()
  assert.deepEqual(told.take(), ['error w1 logged an error | Vault: at the end'])
})

test('condenses an hour of errors into a few events', async () => {
  const clock = new SimulatedClock()
  const told = new Remembering()
  const counts = new ErrorCounter(clock, told)
  clock.every(1_000, () => counts.add(line('again')))
  await clock.run(3_600_000)
  assert.ok(told.events.length < 12, `${told.events.length} events`)
})

test('does not count healthy instances for a deployment that wants none, such as a job', () => {
  const told = new Remembering()
  const rollout = { generation: 1, toVersion: '1.1.0', state: 'succeeded', done: 0, wanted: 0 } as const
  recordDeploymentEvent(told, { ...deployed('succeeded'), rollout }, 5)
  assert.deepEqual(told.take(), ['info hello 1.1.0 is deployed'])
})

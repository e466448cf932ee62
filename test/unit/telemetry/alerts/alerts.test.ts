import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import type { LogReader } from '../../../../src/telemetry/contract/log-line.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { NewTimelineEvent } from '../../../../src/telemetry/contract/timeline.ts'
import type { AlertsApi } from '../../../../src/telemetry/contract/alert-schemas.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import type { Member } from '../../../../src/base/cluster/member.ts'
import type { Component } from '../../../../src/base/component.ts'
import { type AlertMessage, alertMessage } from '../../../../src/telemetry/alerts/alert-message.ts'
import {
  type AlertSender,
  PartialRejection,
  PermanentRejection,
} from '../../../../src/telemetry/alerts/send/alert-sender.ts'
import type { DeployedService } from '../../../../src/telemetry/timeline/deployment-events.ts'
import { ClusterProblems, ClusterAlerts } from '../../../../src/telemetry/coordinator/index.ts'
import { SimulatedClock, SimulatedRandom } from '../../../../src/testing/index.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { serviceRecord } from '../../deploy/members.ts'
import { noticesFor } from '../../../../src/telemetry/alerts/project-notices.ts'
import { AlertMachine } from '../../../../src/telemetry/alerts/alert-machine.ts'
import type { Audience } from '../../../../src/telemetry/contract/audience.ts'
import type { Zone } from '../../../../src/gateway/contract/zones.ts'
import { zoneFindings } from '../../../../src/node/gateway/zone-findings.ts'
import { Outbox } from '../../../../src/telemetry/alerts/outbox.ts'

const MINUTE = 60_000
const DEAD: Finding = {
  id: 'node/w1',
  severity: 'error',
  title: 'w1 is dead',
  detail: 'Clients cannot reach it.',
  node_id: 'w1',
  cause: 'node-down',
}

/** A target whose responses the test controls. */
class Target implements AlertSender {
  readonly name: string
  readonly got: AlertMessage[] = []
  answer: 'takes' | 'fails' | 'refuses' | 'refuses one' | 'hangs' = 'takes'
  attempts = 0

  constructor(name = 'target') {
    this.name = name
  }

  async send(message: AlertMessage, signal: AbortSignal): Promise<void> {
    this.attempts++
    if (this.answer === 'fails') throw new Error('it answered 500')
    if (this.answer === 'refuses' && message.alert.id === 'node/w1') throw new PermanentRejection('it answered 400')
    if (this.answer === 'hangs') {
      await new Promise((_, reject) =>
        signal.addEventListener('abort', () => reject(signal.reason as Error), { once: true }),
      )
    }
    this.got.push(message)
    if (this.answer === 'refuses one') throw new PartialRejection('it refused ada@example.org')
  }

  take(): string[] {
    return this.got.splice(0).map(({ text }) => text)
  }
}

const audienceOf = (project: string): Audience => ({
  hasService: (service) => service.startsWith(`${project}-`),
  hasProject: (name) => name === project,
  hasHost: () => false,
  hide: (value) => value,
})

interface World {
  clock: SimulatedClock
  store: MemoryStore
  events: NewTimelineEvent[]
  present: Finding[]
  members: Member[]
  drained: string[]
  revoked: string[]
  deployed: DeployedService[]
  alerts: AlertsApi & Component
  /** Restarts with the same targets, unless others are given. */
  restart: (targets?: readonly AlertSender[]) => Promise<void>
}

async function world(t: TestContext, ...senders: AlertSender[]): Promise<World> {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const events: NewTimelineEvent[] = []
  const make = (targets: readonly AlertSender[] = senders): AlertsApi & Component =>
    new ClusterAlerts(
      {
        clock,
        random: new SimulatedRandom(1),
        log: silentLogger,
        store,
        membership: { onChange: () => () => {}, members: () => made.members },
        problems: new ClusterProblems({
          clock,
          store,
          membership: { members: () => made.members },
          deployments: { list: () => made.deployed, drains: () => new Map(made.drained.map((id) => [id, 'drained'])) },
          isRevoked: (nodeId) => made.revoked.includes(nodeId),
          findings: () => made.present,
        }),
        logs: silentLogs,
        recorder: { record: (event) => void events.push(event), observe: () => {} },
        senders: targets,
        audienceOf,
        external: {} as never,
      },
      { cluster: 'c1' },
    )
  const made: World = {
    clock,
    store,
    events,
    present: [],
    members: [],
    drained: [],
    revoked: [],
    deployed: [],
    alerts: make(),
    restart: async (targets) => {
      await made.alerts.stop()
      made.alerts = make(targets)
      await made.alerts.start(new AbortController().signal)
    },
  }
  await made.alerts.start(new AbortController().signal)
  t.after(() => made.alerts.stop())
  await clock.run(3 * MINUTE)
  return made
}

const silentLogs: Pick<LogReader, 'subscribe'> = {
  async *subscribe(_filter, { signal }) {
    await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }))
    yield []
  },
}

test('lists, sends and records an alert when it fires and when it resolves', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  const [alert] = w.alerts.list().alerts
  assert.deepEqual([alert?.id, alert?.state, alert?.rule], ['node/w1', 'firing', 'node'])
  w.present = []
  await w.clock.run(2 * MINUTE)
  assert.equal(w.alerts.list().alerts[0]?.state, 'resolved')
  assert.deepEqual(target.take(), ['ALERT: w1 is dead', 'RESOLVED: w1 is dead'])
  assert.deepEqual(
    w.events.map(({ kind, severity, title }) => `${kind} ${severity} ${title}`),
    ['alert error w1 is dead', 'alert info Resolved: w1 is dead'],
  )
  assert.equal(w.alerts.list().targets[0]?.waiting, 0)
})

test('links to the host in the firing and resolved notifications for failing requests', async (t) => {
  const target = new Target()
  const made = await world(t, target)
  const title = 'Requests of shop.example/a fail'
  made.present = [
    {
      id: 'host/shop.example/a',
      severity: 'error',
      title,
      detail: '',
      host: 'shop.example/a',
      cause: 'requests-failing',
    },
  ]
  await made.clock.run(10_000)
  assert.deepEqual(target.take(), [`ALERT: ${title}`])
  made.present = []
  await made.clock.run(2 * MINUTE)
  assert.deepEqual(target.take(), [`RESOLVED: ${title}`])
  const alert = {
    id: 'host/a',
    rule: 'host',
    severity: 'error',
    title,
    detail: '',
    host: 'shop.example/a',
    sinceMs: 0,
  } as const
  const origin = { cluster: 'c1', dashboardUrl: () => 'https://c1/dashboard', delivery: '1', nowMs: 0 }
  assert.equal(alertMessage('fired', alert, origin).url, 'https://c1/dashboard/hosts?host=shop.example%2Fa')
})

test('notifies listeners when an alert fires, is acknowledged, is silenced or is sent', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  let told = 0
  let seen = JSON.stringify(w.alerts.list())
  const unlisten = w.alerts.onChange(() => told++)
  const changes = async (what: string, step: () => unknown): Promise<void> => {
    told = 0
    await step()
    const now = JSON.stringify(w.alerts.list())
    assert.notEqual(now, seen, what)
    assert.ok(told > 0, what)
    seen = now
  }
  target.answer = 'fails'
  await changes('fires, and cannot be sent', async () => {
    w.present = [DEAD]
    await w.clock.run(MINUTE)
  })
  await changes('acknowledged', () => w.alerts.acknowledge('node/w1', 'person:ada', 'on my way'))
  const until = new Date(w.clock.wallMs() + 600_000).toISOString()
  let id = ''
  await changes('silenced', async () => ({ id } = await w.alerts.silence({ rule: 'node', until }, 'person:ada')))
  await changes('silenced no more', () => w.alerts.endSilence(id))
  target.answer = 'takes'
  await changes('sent', () => w.clock.run(20 * MINUTE))
  await changes('over', async () => {
    w.present = []
    await w.clock.run(2 * MINUTE)
  })
  told = 0
  await w.clock.run(2 * MINUTE)
  assert.equal(told, 0, 'nothing changed')
  unlisten()
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  assert.equal(told, 0)
  assert.ok(w.events.some(({ title }) => title === 'ada acknowledged: w1 is dead'))
})

test('retries a failing target in order and without duplicates, and does not delay other targets', async (t) => {
  const failing = new Target('failing')
  const good = new Target('good')
  failing.answer = 'fails'
  const w = await world(t, failing, good)
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  w.present = []
  await w.clock.run(2 * MINUTE)
  assert.deepEqual(good.take(), ['ALERT: w1 is dead', 'RESOLVED: w1 is dead'])
  const [told] = w.alerts.list().targets
  assert.deepEqual([told?.waiting, told?.failure], [2, 'it answered 500'])
  failing.answer = 'takes'
  await w.clock.run(15 * MINUTE)
  assert.deepEqual(failing.take(), ['ALERT: w1 is dead', 'RESOLVED: w1 is dead'])
  assert.deepEqual(w.alerts.list().targets[0]?.failure, undefined)
})

test('times out a hanging target after 30 s and retries', async (t) => {
  const target = new Target()
  target.answer = 'hangs'
  const w = await world(t, target)
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  assert.equal(w.alerts.list().targets[0]?.failure, 'no response within 30 s')
  target.answer = 'takes'
  await w.clock.run(MINUTE)
  assert.deepEqual(target.take(), ['ALERT: w1 is dead'])
})

test('bounds attempts, memory and disk for a target that always fails, and drops old messages', async (t) => {
  const target = new Target()
  target.answer = 'fails'
  const w = await world(t, target)
  for (let i = 0; i < 12; i++) {
    w.present = Array.from({ length: 20 }, (_, n) => ({ ...DEAD, id: `node/n${i}-${n}` }))
    await w.clock.run(5 * MINUTE)
  }
  await w.clock.run(12 * MINUTE)
  assert.equal(w.alerts.list().targets[0]?.waiting, 100)
  assert.ok(target.attempts < 30, `${target.attempts} attempts in an hour`)
  const lost = w.alerts.list().targets[0]?.lost ?? 0
  w.present = []
  await w.clock.run(26 * 60 * MINUTE)
  assert.ok((w.alerts.list().targets[0]?.lost ?? 0) > lost)
  assert.equal(w.alerts.list().targets[0]?.waiting, 0)
  assert.deepEqual((await w.store.range('alerts/outbox/')).length, 0)
})

test('retains queued messages, alerts, acknowledgements and silences across a restart', async (t) => {
  const target = new Target()
  target.answer = 'fails'
  const w = await world(t, target)
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  assert.ok(await w.alerts.acknowledge('node/w1', 'person:ada', 'on my way'))
  const { id } = await w.alerts.silence(
    { rule: 'disk', until: new Date(w.clock.wallMs() + 60 * MINUTE).toISOString() },
    'person:ada',
  )
  await w.restart()
  const { alerts, silences } = w.alerts.list()
  assert.deepEqual([alerts[0]?.state, alerts[0]?.acknowledged?.by, silences[0]?.id], ['firing', 'person:ada', id])
  target.answer = 'takes'
  await w.clock.run(MINUTE)
  assert.deepEqual(target.take(), ['ALERT: w1 is dead'])
  w.present = []
  await w.clock.run(5 * MINUTE)
  assert.deepEqual(target.take(), ['RESOLVED: w1 is dead'])
})

test('drops queued messages for a target that is no longer configured', async (t) => {
  const target = new Target()
  target.answer = 'fails'
  const w = await world(t, target)
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  assert.equal((await w.store.range('alerts/outbox/')).length, 1)
  await w.restart([])
  assert.equal((await w.store.range('alerts/outbox/')).length, 0)
})

test('stores 200 simultaneous alerts for three targets, and drops them after a restart without those targets', async (t) => {
  const targets = ['one', 'two', 'three'].map((name) => new Target(name))
  for (const target of targets) target.answer = 'fails'
  const w = await world(t, ...targets)
  w.present = Array.from({ length: 200 }, (_, i) => ({ ...DEAD, id: `node/w${i}` }))
  await w.clock.run(MINUTE)
  assert.equal(w.store.keys('alerts/outbox/').length, 300)
  await w.restart([])
  assert.equal(w.store.keys('alerts/outbox/').length, 0)
  assert.equal(w.alerts.list().alerts.filter(({ state }) => state === 'firing').length, 200)
})

test('suppresses notifications during a silence, notifies when it ends, and rejects invalid silences', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  const until = (ms: number): string => new Date(w.clock.wallMs() + ms).toISOString()
  const silence = await w.alerts.silence({ node_id: 'w1', until: until(10 * MINUTE), reason: 'new disk' }, 'person:ada')
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  assert.deepEqual(target.take(), [])
  assert.equal(w.alerts.list().alerts[0]?.silenced_until, silence.until)
  assert.ok(await w.alerts.endSilence(silence.id))
  assert.equal(await w.alerts.endSilence(silence.id), false)
  await w.clock.run(10_000)
  assert.deepEqual(target.take(), ['ALERT: w1 is dead'])
  for (const request of [
    { until: until(MINUTE) },
    { rule: 'disk', until: until(-1) },
    { rule: 'disk', until: until(400 * 86_400_000) },
  ]) {
    await assert.rejects(w.alerts.silence(request, 'ada'), { code: 'P2P_RPC_INVALID_PARAMS' })
  }
  for (let i = 0; i < 400; i++) await w.alerts.silence({ rule: `r${i}`, until: until(MINUTE) }, 'ada')
  await assert.rejects(
    w.alerts.silence({ rule: 'more', until: until(MINUTE) }, 'ada'),
    /ada would have 401 silences, which is more than its share/,
  )
})

test('sends alerts without delay when the disk fails', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  w.store.failure = new Error('no space')
  w.present = [DEAD]
  await w.clock.run(MINUTE)
  assert.deepEqual(target.take(), ['ALERT: w1 is dead'])
})

test('sends a test message immediately, bypassing the queue, and returns the result', async (t) => {
  const good = new Target('good')
  const bad = new Target('bad')
  const hanging = new Target('hanging')
  bad.answer = 'fails'
  hanging.answer = 'hangs'
  const w = await world(t, good, bad, hanging)
  const testing = w.alerts.test(['good', 'bad', 'hanging'], new AbortController().signal)
  await w.clock.run(MINUTE)
  const { results } = await testing
  assert.deepEqual(
    results.map(({ target, sent, failure }) => [target, sent, failure]),
    [
      ['good', true, undefined],
      ['bad', false, 'it answered 500'],
      ['hanging', false, 'no response within 30 s'],
    ],
  )
  assert.deepEqual(good.take(), ['TEST: Test alert'])
  assert.equal((await w.alerts.test(['good'], new AbortController().signal)).results.length, 1)
  assert.deepEqual(w.alerts.list().alerts, [])
})

test('raises no alert for suspect nodes or informational items', async (t) => {
  const w = await world(t)
  w.present = [
    { ...DEAD, cause: 'node-suspect', severity: 'warning' },
    { ...DEAD, id: 'disk/w1', severity: 'info' },
  ]
  await w.clock.run(10 * MINUTE)
  assert.deepEqual(w.alerts.list().alerts, [])
})

test('alerts on a site that is down, unless the alert of its cause covers it', async (t) => {
  const w = await world(t)
  const down = { severity: 'error', title: '', detail: '', cause: 'no-gateway' } as const
  w.present = [DEAD, { ...down, id: 'host/a', host: 'a' }, { ...down, id: 'host/b', host: 'b', causedBy: [DEAD.id] }]
  await w.clock.run(MINUTE)
  const alerts = w.alerts.list().alerts.map(({ id, cause }) => `${id} ${cause}`)
  assert.deepEqual(alerts.sort(), ['host/a no-gateway', 'node/w1 node-down'])
})

const member = (nodeId: string, status: Member['status']): Member =>
  ({ record: { nodeId, services: [] }, status, sinceMs: 0, incarnation: 1 }) as unknown as Member

test('alerts within an hour, even across a restart, if a node shuts down and does not come back', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  w.members = ['w1', 'w2', 'w3'].map((nodeId) => member(nodeId, 'alive'))
  await w.clock.run(MINUTE)
  w.members = ['w1', 'w2', 'w3', 'retired'].map((nodeId) => member(nodeId, 'left'))
  w.drained = ['w3']
  await w.clock.run(10 * MINUTE)
  w.members[1] = member('w2', 'alive')
  assert.deepEqual(target.take(), [])
  await w.restart()
  await w.clock.run(45 * MINUTE)
  assert.deepEqual(target.take(), ['ALERT: Node w1 was shut down and has not come back'])
  w.members[0] = member('w1', 'alive')
  await w.clock.run(2 * MINUTE)
  assert.deepEqual(target.take(), ['RESOLVED: Node w1 was shut down and has not come back'])
})

test('resolves the alert for a shut-down node when it is removed, even if it is no longer a member', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  w.members = [member('sold', 'alive')]
  await w.clock.run(MINUTE)
  w.members = [member('sold', 'left')]
  await w.clock.run(45 * MINUTE)
  w.members = []
  await w.clock.run(5 * MINUTE)
  assert.deepEqual(target.take(), ['ALERT: Node sold was shut down and has not come back'])
  w.revoked = ['sold']
  await w.clock.run(2 * MINUTE)
  assert.deepEqual(target.take(), ['RESOLVED: Node sold was shut down and has not come back'])
})

test('alerts on a service whose first version failed until a user intervenes', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  const deployment = { service: 'ledger', version: '1.0.0', by: 'person:ada', reason: '', isStopped: false }
  const failed = { generation: 1, fromVersion: undefined, toVersion: '1.0.0', state: 'failed', done: 0 } as const
  const rollout = { ...failed, wanted: 1, reason: 'w1: it ended with exit code 1', endedAtMs: w.clock.wallMs() }
  w.deployed = [{ deployment, rollout, wanted: 0 }]
  await w.clock.run(MINUTE)
  assert.deepEqual(target.take(), ['ALERT: Service ledger has not started'])
  assert.equal(w.alerts.list().alerts[0]?.detail, 'w1: it ended with exit code 1')
  w.deployed = [{ deployment: { ...deployment, isStopped: true }, rollout, wanted: 0 }]
  await w.clock.run(2 * MINUTE)
  assert.deepEqual(target.take(), ['RESOLVED: Service ledger has not started'])
})

test('raises no alert for the service of a preview', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  const service = 'shop-preview-a-web'
  const deployment = { service, version: '1.0.0', by: 'person:ada', reason: '', isStopped: false, callsOnly: [service] }
  w.deployed = [{ deployment }]
  w.present = [{ ...DEAD, id: `service/${service}`, cause: 'no-instance', service }]
  await w.clock.run(10 * MINUTE)
  assert.deepEqual(target.take(), [])
  w.deployed = [{ deployment: { ...deployment, callsOnly: undefined } }]
  await w.clock.run(10 * MINUTE)
  assert.equal(target.take().length, 1)
})

test('alerts on a stuck job with the number of skipped runs until it finishes', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  const deployment = { service: 'backup', version: '1.0.0', by: 'person:ada', reason: '', isStopped: false }
  const sinceMs = w.clock.wallMs() - 48 * 60 * MINUTE
  w.deployed = [{ deployment, rollout: undefined, job: { leftOut: { runs: 2, sinceMs } } }]
  await w.clock.run(MINUTE)
  assert.deepEqual(target.take(), ['ALERT: Job backup has been running for 2 days; 2 runs were skipped'])
  assert.equal(w.alerts.list().alerts[0]?.service, 'backup')
  w.deployed = [{ deployment, rollout: undefined, job: {} }]
  await w.clock.run(2 * MINUTE)
  assert.equal(w.alerts.list().alerts[0]?.state, 'resolved')
})

test('alerts on a service pinned to the wrong node by its data, with the command to move it', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  const deployment = { service: 'wiki', version: '1.0.0', by: 'person:ada', reason: '', isStopped: false }
  const problem = { nodeId: 'w1', text: 'wiki waits for w1', remedy: 'p2p move wiki w2 --without-data' }
  w.deployed = [{ deployment, rollout: undefined, data: { problem } }]
  await w.clock.run(MINUTE)
  assert.deepEqual(target.take(), ['ALERT: wiki waits for w1'])
  assert.equal(w.alerts.list().alerts[0]?.remedy, problem.remedy)
})

test('does not resend a message that was rejected for one recipient, and reports the failure', async (t) => {
  const target = new Target()
  target.answer = 'refuses one'
  const w = await world(t, target)
  const { results } = await w.alerts.test(
    w.alerts.list().targets.map(({ name }) => name),
    new AbortController().signal,
  )
  assert.deepEqual([results[0]?.sent, results[0]?.failure], [false, 'it refused ada@example.org'])
  target.take()
  w.present = [DEAD]
  await w.clock.run(10 * MINUTE)
  assert.equal(target.take().length, 1)
  assert.equal(w.alerts.list().targets[0]?.failure, 'it refused ada@example.org')
  assert.equal(w.alerts.list().targets[0]?.waiting, 0)
})

test('skips a permanently rejected message, and notifies other targets about a failing target', async (t) => {
  const strict = new Target('strict')
  const other = new Target('other')
  strict.answer = 'refuses'
  const w = await world(t, strict, other)
  w.present = [DEAD, { ...DEAD, id: 'node/w2', title: 'w2 is dead' }]
  await w.clock.run(MINUTE)
  assert.deepEqual(strict.take(), ['ALERT: w2 is dead'])
  assert.equal(w.alerts.list().targets[0]?.lost, 1)

  strict.answer = 'fails'
  w.present = []
  await w.clock.run(10 * MINUTE)
  assert.deepEqual(other.take().at(-1), 'ALERT: Alerts cannot be delivered to strict')
  strict.answer = 'takes'
  await w.clock.run(30 * MINUTE)
  assert.deepEqual(other.take(), ['RESOLVED: Alerts cannot be delivered to strict'])
  assert.deepEqual(strict.take(), ['RESOLVED: w1 is dead', 'RESOLVED: w2 is dead'])
})

/** Declares w1 dead. It was a coordinator and a gateway, and ran `db`, which `web` uses. */
function loseMachine(w: World, db: Partial<DeployedService>): void {
  const sinceMs = w.clock.wallMs()
  const deployment = { version: '1', by: 'ada', reason: '', isStopped: false }
  const error = { severity: 'error', title: 'It fails', detail: '' } as const
  w.members = [
    {
      status: 'dead',
      sinceMs,
      record: { nodeId: 'w1', services: [serviceRecord('db', 'healthy')] },
    } as unknown as Member,
  ]
  w.deployed = [
    { deployment: { ...deployment, service: 'db' }, wanted: 1, healthy: 0, ...db },
    { deployment: { ...deployment, service: 'web', uses: { db: 'db:sql' } }, wanted: 1, healthy: 1 },
  ]
  w.present = [
    { ...DEAD, sinceMs },
    { ...error, id: 'coordinators/w1/unreachable', cause: 'coordinator', node_id: 'w1' },
    { ...error, id: 'gateway/w1', cause: 'gateway-down', node_id: 'w1', severity: 'warning' },
    { ...error, id: 'logs/w2', cause: 'log-errors', node_id: 'w2', severity: 'warning' },
    { ...error, id: 'service/db', cause: 'unknown', service: 'db' },
    { ...error, id: 'host/shop.example', cause: 'requests-failing', service: 'web', host: 'shop.example' },
  ]
}

function recover(w: World): void {
  w.deployed = w.deployed.map((each) => ({ ...each, healthy: 1 }))
  w.present = w.present.filter(({ service }) => service === undefined)
}

const errorTarget = (): Target => Object.assign(new Target('phone'), { settings: { severity: 'error' } })
const received = ({ got }: Target): string[] => got.map(({ type, alert }) => `${type} ${alert.severity} ${alert.id}`)

test('a lost machine whose services recover is one warning, also across a change of leader', async (t) => {
  const all = new Target()
  const errors = errorTarget()
  const w = await world(t, all, errors)
  loseMachine(w, {})
  await w.clock.run(45_000)
  recover(w)
  await w.clock.run(MINUTE)
  await w.restart()
  await w.clock.run(20 * MINUTE)
  assert.deepEqual([received(all), received(errors)], [['fired warning node/w1'], []])
})

test('a lost machine with data is one error without a wait, and hides no unrelated problem', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  loseMachine(w, { data: { nodeIds: ['w1'] } })
  await w.clock.run(15_000)
  assert.match(target.got[0]?.alert.detail ?? '', /Not recovered: db, shop\.example\./)
  w.present.push({ ...DEAD, id: 'service/blog', cause: 'exit', service: 'blog', node_id: 'w2' })
  await w.clock.run(20 * MINUTE)
  // A new leader counts logged errors from zero.
  w.present = w.present.filter(({ cause }) => cause !== 'log-errors')
  await w.restart()
  await w.clock.run(MINUTE)
  assert.deepEqual(received(target), ['fired error node/w1', 'fired error service/blog'])
})

test("a lost machine's alert stays open while its data is restored, but not for ever", async (t) => {
  for (const isRestored of [true, false]) {
    const target = new Target()
    const w = await world(t, target)
    loseMachine(w, { data: { nodeIds: ['w1'] } })
    await w.clock.run(MINUTE)
    w.members = w.members.map((member) => ({ ...member, status: 'alive' }))
    w.present = w.present.filter(({ service }) => service !== undefined)
    await w.clock.run(10 * MINUTE)
    assert.deepEqual(received(target), ['fired error node/w1'])
    if (isRestored) recover(w)
    await w.clock.run(10 * MINUTE)
    assert.equal(received(target)[1], 'resolved error node/w1')
    assert.equal(received(target).includes('fired error service/db'), !isRestored)
  }
})

test('a slow recovery is an error, whose resolution reaches a target for errors', async (t) => {
  const target = errorTarget()
  const w = await world(t, target)
  loseMachine(w, {})
  await w.clock.run(2 * MINUTE)
  recover(w)
  await w.clock.run(MINUTE)
  assert.equal(w.alerts.list().alerts[0]?.severity, 'warning')
  w.present = []
  await w.clock.run(2 * MINUTE)
  assert.deepEqual(received(target), ['fired error node/w1', 'resolved error node/w1'])
})

test('only a problem that outlasts the loss of a machine gets its own alert', async (t) => {
  const target = new Target()
  const w = await world(t, target)
  loseMachine(w, { data: { nodeIds: ['w1'] } })
  await w.clock.run(MINUTE)
  w.members = []
  w.deployed = w.deployed.map((each) => ({ ...each, healthy: 1 }))
  w.present.shift()
  await w.clock.run(20_000)
  w.present = w.present.filter(({ service }) => service === 'db')
  await w.clock.run(20_000)
  assert.deepEqual(received(target), ['fired error node/w1', 'fired error service/db'])
})

test('stores targets beside those of the config file, and never lists their URLs', async (t) => {
  const w = await world(t, new Target('script'))
  const url = (path: string): string => `http://127.0.0.1/secret-${path}`
  await Promise.all(
    ['a', 'b', 'c', 'c'].map((path) => w.alerts.addTarget({ url: url(path), format: 'ntfy', severity: 'error' })),
  )
  await w.alerts.addTarget({ url: url('d'), name: 'ntfy' })
  assert.deepEqual([await w.alerts.removeTarget('ntfy-2'), await w.alerts.removeTarget('ntfy-2')], [true, false])
  await assert.rejects(w.alerts.removeTarget('script'), /config files/)
  await assert.rejects(w.alerts.addTarget({ url: url('e'), name: 'script' }), /config files/)
  await assert.rejects(w.alerts.addTarget({ url: 'http://127.0.0.1/', format: 'ntfy' }), /topic/)
  await w.restart()
  assert.deepEqual(
    w.alerts.list().targets.map(({ name, format, severity }) => [name, format, severity].join()),
    ['script,,', 'ntfy-3,ntfy,error', 'ntfy,ntfy,error'],
  )
  assert.doesNotMatch(JSON.stringify(w.alerts.list()), /secret/)
})

test('a corrected target gets the queued messages immediately, and a removed one leaves none', async (t) => {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const outbox = new Outbox({ clock, store, random: new SimulatedRandom(1), log: silentLogger, onChange() {} })
  const wrong = new Target('a')
  const removed = new Target('b')
  const corrected = new Target('a')
  wrong.answer = 'hangs'
  removed.answer = 'fails'
  await outbox.start([wrong, removed])
  t.after(() => outbox.stop())
  const { steps, send } = outbox.prepare([
    alertMessage('fired', { ...DEAD, rule: 'node', sinceMs: 0 }, { cluster: 'c1', delivery: '1', nowMs: 0 }),
  ])
  await store.transact({ operations: steps.flatMap(({ operations }) => operations) })
  send()
  await clock.run(1_000)
  await outbox.setSenders([corrected])
  await clock.run(1)
  assert.deepEqual([corrected.take(), await store.range('')], [['ALERT: w1 is dead'], []])
})

/** Returns the problem of a zone in which these projects' names have conflicts. */
function conflictsOf(...projects: string[]): Finding[] {
  const names = projects.map((project) => ({ name: `${project}.example`, problem: `${project}.example has a CNAME.` }))
  const hosts = projects.map((project) => ({
    name: `${project}.example`,
    path: '/',
    service: `${project}-web`,
    by: '',
    atMs: 0,
  }))
  return zoneFindings({ zone: 'example', problems: [], names } as unknown as Zone, hosts)
}

test("a project sees a zone's alert only for its own names, and in their words", async (t) => {
  const w = await world(t)
  w.present = conflictsOf('bank', 'shop')
  await w.clock.run(MINUTE)
  await w.restart()
  const seen = (project: string) =>
    w.alerts.list(audienceOf(project)).alerts.map(({ title, detail }) => [title, detail])
  assert.deepEqual(seen('shop'), [['The DNS records of shop.example need attention', 'shop.example has a CNAME.']])
  assert.deepEqual(seen('blog'), [])
})

test('a shared alert fires and resolves for each project as it begins and ceases to affect it', () => {
  const machine = new AlertMachine([], 0)
  const steps = [['bank'], ['bank'], ['bank', 'shop'], ['bank', 'shop'], ['shop'], [], []].map((projects, index) => {
    const { notices, effectChanges = [] } = machine.step(index * MINUTE, conflictsOf(...projects), [])
    return ['bank', 'shop'].flatMap((project) =>
      noticesFor(audienceOf(project), notices, effectChanges, []).map(({ type }) => `${project} ${type}`),
    )
  })
  assert.deepEqual(steps, [[], ['bank fired'], ['shop fired'], [], ['bank resolved'], ['shop resolved'], []])
})

test("the DNS conflict of a redirect fires and resolves for the redirect's project", () => {
  const machine = new AlertMachine([], 0)
  const hosts = ['bank', 'shop'].map((project) => ({
    name: `www.${project}.example`,
    path: '/',
    redirect: `https://${project}.example`,
    project,
    by: '',
    atMs: 0,
  }))
  const steps = [1, 1, 2, 2, 1].map((count, index) => {
    const names = hosts.slice(0, count).map(({ name }) => ({ name, problem: `${name} has a CNAME.` }))
    const found = zoneFindings({ zone: 'example', problems: [], names } as unknown as Zone, hosts)
    const { notices, effectChanges = [] } = machine.step(index * MINUTE, found, [])
    return noticesFor(audienceOf('shop'), notices, effectChanges, []).map(
      ({ type, alert }) => `${type}: ${alert.detail}`,
    )
  })
  assert.deepEqual(steps, [
    [],
    [],
    ['fired: www.shop.example has a CNAME.'],
    [],
    ['resolved: www.shop.example has a CNAME.'],
  ])
})

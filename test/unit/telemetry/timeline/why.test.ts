import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { LogLine } from '../../../../src/telemetry/contract/log-line.ts'
import type { TimelineEvent } from '../../../../src/telemetry/contract/timeline.ts'
import { memberProblems } from '../../../../src/telemetry/problems/node-problems.ts'
import type { NodeWhyFacts, ServiceWhyFacts } from '../../../../src/telemetry/timeline/why/why-facts.ts'
import { whyNode } from '../../../../src/telemetry/timeline/why/why-node.ts'
import { whyService } from '../../../../src/telemetry/timeline/why/why-service.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { type ServiceFacts, serviceProblems } from '../../../../src/telemetry/problems/service-problems.ts'
import type { DeployedService } from '../../../../src/telemetry/timeline/deployment-events.ts'
import { deployed, listOf, member } from '../problems/support.ts'

const NOW = Date.UTC(2026, 0, 2, 12)
const MINUTE = 60_000

/** Lets the examples name an event by its title alone. */
const TYPES: [title: RegExp, type: TimelineEvent['type']][] = [
  [/does not answer/, 'node-dead'],
  [/was revoked/, 'certificate-revoked'],
  [/ended and is started again/, 'service-ended'],
  [/was given up/, 'service-given-up'],
  [/is ended by its node/, 'service-ending'],
  [/is healthy again/, 'service-healthy'],
  [/now runs P2P Core/, 'program-changed'],
  [/P2P Core/, 'upgrade-failed'],
  [/is deployed/, 'deployed'],
  [/ada deployed/, 'deploy-started'],
  [/ada stopped/, 'service-stopped'],
  [/taken back|deployment .* failed/, 'deploy-failed'],
]

function event(minutesAgo: number, title: string, more: Partial<TimelineEvent> = {}): TimelineEvent {
  const timeMs = NOW - minutesAgo * MINUTE
  const given = { kind: 'health', severity: 'error', ...more } as const
  return {
    id: 10_000 - Math.round(minutesAgo * 10),
    timeMs,
    type: TYPES.find(([pattern]) => pattern.test(title))?.[1] ?? 'service-failing',
    title,
    service: 'hello',
    nodeId: 'w1',
    ...given,
  }
}

function line(minutesAgo: number, message: string, more: Partial<LogLine> = {}): LogLine {
  const timeMs = NOW - minutesAgo * MINUTE
  return {
    cursor: 1,
    nodeId: 'w1',
    seq: 1,
    timeMs,
    receivedMs: timeMs,
    clockOffsetMs: 0,
    level: 'ERROR',
    logger: 'hello',
    message,
    fieldsJson: '{}',
    traceId: '',
    ...more,
  }
}

/** The facts about a service, and what its nodes and the orchestrator report. */
interface Given extends Partial<ServiceWhyFacts> {
  failing?: ServiceFacts['failing']
  status?: Partial<DeployedService>
  findings?: Finding[]
}

function service({ failing = [], status, findings = [], ...more }: Given = {}): ServiceWhyFacts {
  const facts: ServiceWhyFacts = {
    name: 'hello',
    nowMs: NOW,
    wanted: 2,
    running: 2,
    healthy: 2,
    nodes: [
      { nodeId: 'w1', status: 'alive' },
      { nodeId: 'w2', status: 'alive' },
    ],
    events: [],
    problems: [],
    lines: [],
    deployment: { version: '1.1.0', isStopped: false, by: 'person:ada', problems: [], change: undefined },
    ...more,
  }
  const { name, wanted, running, nodes, deployment } = facts
  const { all } = listOf(
    [...serviceProblems({ ...facts, starting: 0, failing }), ...findings],
    [deployed(name, { wanted, running, problems: deployment?.problems ?? [], ...status })],
    nodes.map((one) => member(one.nodeId, one.status, [name])),
  )
  return { ...facts, problems: all }
}

const DEPLOYED = event(3, 'ada deployed hello 1.1.0', { kind: 'deploy', severity: 'info', detail: 'Previously 1.0.0.' })

describe('why a service', () => {
  test('reports no cause when it has stayed healthy', () => {
    const answer = whyService(service())
    assert.equal(answer.state, 'well')
    assert.equal(answer.summary, 'hello: 2 of 2 instances are healthy. No problems in the last 24 hours.')
    assert.equal(answer.cause, undefined)
    assert.equal(answer.remedy, undefined)
  })

  /** A cron job between its runs. */
  function whyJob(state: 'succeeded' | 'failed', more: Given = {}) {
    const job = { runs: [{ atMs: NOW - MINUTE, nodeId: 'w1', state, exit: 'exited with code 2' }] }
    const problems = state === 'failed' ? ['w1: hello#1 has failed'] : []
    const deployment = { version: '1', isStopped: false, by: 'person:ada', problems, change: undefined, job }
    const facts = service({ wanted: 0, running: 0, healthy: 0, deployment, status: { job }, ...more })
    return whyService({ ...facts, wanted: 1 })
  }

  test('does not report a job as down between its runs', () => {
    const { state, summary } = whyJob('succeeded')
    assert.equal(state, 'well')
    assert.equal(summary, 'hello is a job whose last run succeeded on w1. No problems in the last 24 hours.')
  })

  test("reports a job's failed run once, and not as a service that is down", () => {
    const answer = whyJob('failed', { wanted: 1, failing: [{ nodeId: 'w1', reason: 'exited with code 2' }] })
    assert.equal(answer.summary, 'hello is not running. Job hello failed in its last run.')
    assert.deepEqual([answer.state, answer.problems?.map(({ id }) => id)], ['degraded', ['job/hello/failed']])
  })

  test('does not blame the last deployment of a service that was removed', () => {
    const about = { id: 'host/a.example', host: 'a.example', service: 'hello', title: 'a.example is down', detail: '' }
    const findings: Finding[] = [
      { ...about, cause: 'service-missing', severity: 'error', impact: 'site-down', sinceMs: NOW },
    ]
    const { deployment: _deployment, ...facts } = service({
      wanted: 0,
      running: 0,
      healthy: 0,
      events: [DEPLOYED],
      findings,
    })
    assert.equal(whyService(facts).summary, 'hello is not deployed. a.example is down.')
  })

  test('reports the last problem without a remedy once it has recovered', () => {
    const answer = whyService(
      service({
        events: [
          event(12, 'hello ended and is started again on w1', {
            severity: 'warning',
            detail: 'it ended with exit code 1: boom',
          }),
        ],
      }),
    )
    assert.equal(answer.state, 'well')
    assert.match(answer.summary, /Its last problem was 12 minutes ago\.$/)
    assert.equal(answer.cause?.what, 'exit')
    assert.equal(answer.cause?.text, 'hello ended and is started again on w1: it ended with exit code 1: boom.')
    assert.equal(answer.remedy, undefined)
  })

  test('reports both an out-of-memory exit and the preceding deployment', () => {
    const answer = whyService(
      service({
        running: 0,
        healthy: 0,
        failing: [
          {
            nodeId: 'w1',
            reason: 'it ran out of memory: limits.memoryMb in manifest.json is 64',
            cause: 'out-of-memory',
          },
        ],
        events: [
          event(1, 'hello was given up on w1', { detail: 'it ran out of memory', cause: 'out-of-memory' }),
          DEPLOYED,
        ],
      }),
    )
    assert.equal(answer.state, 'down')
    assert.equal(
      answer.summary,
      'hello: 0 of 2 instances are healthy (on w1). The problem began 2 minutes after this event: ada deployed hello 1.1.0.',
    )
    assert.deepEqual(answer.cause, {
      code: 'out-of-memory',
      what: 'out-of-memory',
      text: 'On w1: it ran out of memory: limits.memoryMb in manifest.json is 64.',
      instance: { node_id: 'w1', reason: 'it ran out of memory: limits.memoryMb in manifest.json is 64' },
      since: new Date(NOW - MINUTE).toISOString(),
    })
    assert.match(answer.remedy ?? '', /Raise limits\.memoryMb/)
    assert.deepEqual(
      answer.before.map(({ title }) => title),
      ['hello was given up on w1', 'ada deployed hello 1.1.0'],
    )
  })

  test('trusts the reported cause code, whatever the reason says', () => {
    const failing = [{ nodeId: 'w2', reason: 'health check module not found', cause: 'exit' as const }]
    assert.equal(whyService(service({ healthy: 1, failing })).cause?.code, 'exit')
  })

  test('names an unreachable use, whether or not the instances are healthy', () => {
    const text = 'Cannot reach postgres:sql (uses.db): postgres is not running'
    const status = { unreachableUses: [text] }
    const healthy = whyService(service({ status }))
    assert.deepEqual([healthy.state, healthy.cause?.text], ['degraded', `${text}.`])
    const failing = [{ nodeId: 'w1', reason: 'exited with code 1' }]
    assert.ok(whyService(service({ status, healthy: 0, failing })).summary.includes(text))
  })

  test('reports a lost lease after the singleton has started again', () => {
    const answer = whyService(service({ events: [event(2, 'hello was stopped on w1', { type: 'lease-lost' })] }))
    assert.deepEqual([answer.state, answer.cause?.code], ['well', 'lease'])
  })

  test('uses the timeline when a failed instance gives no reason', () => {
    const answer = whyService(
      service({
        running: 1,
        healthy: 1,
        failing: [{ nodeId: 'w1', reason: undefined }],
        events: [
          event(1, 'hello was given up on w1', {
            detail: 'its health check (ping) failed: no answer',
            cause: 'health-check',
          }),
        ],
      }),
    )
    assert.equal(answer.cause?.what, 'health-check')
  })

  test('reports a crash loop as degraded, with the reason and the triggering deployment', () => {
    const end = (minutesAgo: number): TimelineEvent =>
      event(minutesAgo, 'hello ended and is started again on w1', {
        severity: 'warning',
        detail: 'it ended with exit code 3: no such table',
      })
    const flaps = [0.1, 0.5, 1, 1.5, 2, 2.5].flatMap((at) => [
      event(at, 'hello is ended by its node on w1'),
      end(at + 0.01),
    ])
    const done = event(2.9, 'hello 1.1.0 is deployed', { kind: 'deploy', severity: 'info' })
    const events = [...flaps, done, DEPLOYED]
    assert.match(whyService(service({ events })).summary, /It exited 6 times.* Its last problem was/)
    const loop = { id: 'service/hello/ends', service: 'hello', title: 'It is in a crash loop', detail: '' }
    const answer = whyService(service({ events, findings: [{ ...loop, cause: 'exit', severity: 'error' }] }))
    assert.equal(answer.state, 'degraded')
    assert.equal(
      answer.summary,
      'hello: 2 of 2 instances are healthy. It exited 6 times in the last 10 minutes. It is in a crash loop. The problem began 29 seconds after this event: ada deployed hello 1.1.0.',
    )
    assert.equal(
      answer.cause?.text,
      'hello ended and is started again on w1: it ended with exit code 3: no such table.',
    )
    assert.equal(answer.before.at(-1)?.title, 'ada deployed hello 1.1.0')
    assert.equal(answer.before.length, 8)
  })

  test('blames no deploy that was rolled back before the problem began', () => {
    const rolledBack = event(2.5, 'hello 1.1.0 was rolled back', { kind: 'deploy', type: 'deploy-failed' })
    const events = [
      event(1, 'hello was given up on w1', { detail: 'it ran out of memory', cause: 'out-of-memory' }),
      rolledBack,
      DEPLOYED,
    ]
    const failing = [{ nodeId: 'w1', reason: 'it ran out of memory' }]
    assert.doesNotMatch(whyService(service({ running: 0, healthy: 0, failing, events })).summary, /The problem began/)
  })

  test('blames the death of its node', () => {
    const answer = whyService(
      service({
        running: 1,
        healthy: 1,
        nodes: [
          { nodeId: 'w1', status: 'dead' },
          { nodeId: 'w2', status: 'alive' },
        ],
        events: [
          event(2, 'w1 does not answer any more', { kind: 'member', service: undefined }),
          event(60, 'hello 1.1.0 fails on w2'),
        ],
      }),
    )
    assert.equal(answer.cause?.what, 'node')
    assert.match(answer.summary, /it was running on w1, which is not responding/)
    assert.doesNotMatch(answer.summary, /The problem began/)
  })

  test('ignores an old node death when it has since failed for another reason', () => {
    const answer = whyService(
      service({
        running: 1,
        healthy: 0,
        nodes: [{ nodeId: 'w1', status: 'dead' }],
        failing: [{ nodeId: 'w2', reason: undefined }],
        events: [
          event(1, 'hello 1.1.0 fails on w2', { detail: 'its health check (ping) failed', cause: 'health-check' }),
          event(500, 'w1 does not answer any more', { kind: 'member', service: undefined }),
        ],
      }),
    )
    assert.equal(answer.cause?.what, 'health-check')
  })

  test('reports a rolled-back deployment', () => {
    const answer = whyService(
      service({
        healthy: 1,
        events: [event(1, 'hello 1.2.0 was taken back to 1.1.0', { kind: 'deploy', detail: 'on w1 nothing answered' })],
      }),
    )
    assert.deepEqual(
      [answer.cause?.what, answer.remedy],
      ['deploy', 'Fix the problem and redeploy. To see earlier versions: p2p history hello'],
    )
  })

  test('reports that a user stopped it', () => {
    const stop = event(30, 'ada stopped hello', { kind: 'deploy', severity: 'info' })
    const deployment = { version: '1.1.0', isStopped: true, by: 'person:bob', problems: [], change: undefined }
    const answer = whyService(service({ wanted: 0, running: 0, healthy: 0, deployment, events: [stop] }))
    assert.deepEqual(
      [answer.state, answer.cause?.what, answer.cause?.text],
      ['stopped', 'stopped', 'ada stopped hello.'],
    )
    assert.match(answer.remedy ?? '', /p2p start hello/)
    assert.equal(whyService(service({ deployment })).cause?.text, 'bob stopped hello.')
  })

  test('reports a lack of capacity', () => {
    const deployment = {
      version: '1.1.0',
      isStopped: false,
      by: 'person:ada',
      problems: ['no node has 8 GB free'],
      change: { waitsBecause: 'w2: no room on its disk' },
    }
    const answer = whyService(service({ running: 1, healthy: 1, deployment, status: { cause: 'placement' } }))
    assert.deepEqual([answer.cause?.what, answer.cause?.text], ['placement', 'no node has 8 GB free.'])
    assert.match(answer.summary, /A rollout of version 1\.1\.0 is in progress; w2: no room on its disk\./)
  })

  test('suggests confirming or redeploying after a restore, not adding capacity', () => {
    const remedy = (wanted: number, problem: string, cause: 'recovery' | 'bundle-missing'): string => {
      const deployment = {
        version: '1.1.0',
        isStopped: false,
        by: 'person:ada',
        problems: [problem],
        change: undefined,
      }
      return whyService(service({ wanted, running: 0, healthy: 0, deployment, status: { cause } })).remedy ?? ''
    }
    assert.match(
      remedy(0, 'it runs on as it is until the restored state is confirmed: p2p recovery', 'recovery'),
      /p2p recovery/,
    )
    assert.match(
      remedy(1, 'c1: Bundle 60ee is missing on the coordinator and on every reachable node', 'bundle-missing'),
      /p2p deploy/,
    )
  })

  test('suggests starting it on the node where a user stopped it, not adding capacity', () => {
    const problems = ['w2: stopped by a user: run p2p start shop --node w2']
    const deployment = { version: '1.1.0', isStopped: false, by: 'person:ada', problems, change: undefined }
    const status = { problems, cause: 'stopped' as const }
    const answer = whyService(service({ running: 1, healthy: 1, wanted: 2, deployment, status }))
    assert.equal(answer.cause?.what, 'stopped')
    assert.match(answer.remedy ?? '', /^To start it again: p2p start/)
  })

  test('explains how to move it when it is pinned by its data', () => {
    const problem = {
      nodeId: 'w1',
      text: 'hello stays on w1, which is drained',
      remedy: 'p2p move hello w2 moves both',
    }
    const status = { data: { problem }, problems: ['no node'], cause: 'data' } as const
    for (const running of [2, 0]) {
      const { cause, remedy, summary } = whyService(service({ running, healthy: running, status }))
      assert.deepEqual([cause?.what, remedy], ['data', problem.remedy])
      assert.ok(cause?.text.startsWith(problem.text))
      if (running === 0) assert.doesNotMatch(summary, /drained/, 'it is mentioned once')
    }
  })

  test('falls back to its log when there is no other evidence', () => {
    const answer = whyService(
      service({
        healthy: 1,
        lines: [line(1, 'a warning', { level: 'WARNING' }), line(2, 'cannot reach the database')],
      }),
    )
    assert.deepEqual([answer.cause?.what, answer.cause?.text], ['errors', 'w1 logged: cannot reach the database.'])
    assert.deepEqual(
      answer.logs.map(({ message }) => message),
      ['cannot reach the database', 'a warning'],
    )
  })

  test("takes gunicorn's guess about memory seriously only without a timeout", () => {
    const killed = line(1, 'Worker (pid:7) was sent SIGKILL! Perhaps out of memory?')
    const timeout = line(1, 'WORKER TIMEOUT (pid:7)', { level: 'CRITICAL' })
    for (const healthy of [1, 2]) {
      assert.match(whyService(service({ healthy, lines: [killed, timeout] })).remedy ?? '', /--threads 8 --timeout/)
      assert.match(whyService(service({ healthy, lines: [killed, killed, killed] })).remedy ?? '', /memoryMb/)
    }
  })

  test('reports that its first deployment failed', () => {
    const kept = '1.0.0 is kept stopped: w1: it ended with exit code 1. Deploy a mended one'
    const deployment = { version: '1.0.0', isStopped: false, by: 'person:ada', problems: [kept], change: undefined }
    const events = [
      event(1, 'The deployment of hello 1.0.0 failed', { kind: 'deploy', detail: 'exit code 1' }),
      event(1.1, 'hello exited', { cause: 'exit' }),
    ]
    const rollout = { state: 'failed' } as DeployedService['rollout']
    const answer = whyService(service({ wanted: 0, running: 0, healthy: 0, deployment, events, status: { rollout } }))
    assert.equal(answer.state, 'down')
    assert.equal(answer.summary, `hello is not running: ${kept}.`)
    assert.equal(answer.cause?.what, 'exit')
  })

  test('does not report the errors that a switchover causes', () => {
    const lines = [1, 2, 3].map((ago) => line(ago, 'FATAL: terminating walreceiver process'))
    const causeAfter = (kind: 'switchover' | 'failover') => {
      const lastChange = { kind, from: 'w2', to: 'w1', atMs: lines[0]?.timeMs ?? 0 }
      const replication = { copies: [], failuresTolerated: 1, lastChange }
      const { deployment } = service()
      return whyService(service({ lines, ...(deployment && { deployment: { ...deployment, replication } }) })).cause
        ?.code
    }
    assert.deepEqual([causeAfter('switchover'), causeAfter('failover')], [undefined, 'log-errors'])
  })

  test('does not blame the running version for the errors of a refused one, and quotes an error once', () => {
    const fieldsJson = JSON.stringify({ error: 'no such column' })
    const lines = [2, 3, 4].map((ago) => line(ago, 'error: no such column', { fieldsJson }))
    const causeAfter = (minutesAgo: number) => {
      const events = [event(minutesAgo, 'hello was rolled back', { kind: 'deploy', type: 'deploy-failed' })]
      return whyService(service({ lines, events })).cause
    }
    assert.equal(causeAfter(1)?.code, 'deploy')
    assert.equal(causeAfter(5)?.text, 'w1 logged: error: no such column.')
  })

  test('reports repeated errors while running, and the full disk that causes them', () => {
    const error = { message: 'database or disk is full' }
    const lines = [1, 2, 3].map((ago) => line(ago, 'Exception on /add', { fieldsJson: JSON.stringify({ error }) }))
    const answer = whyService(service({ lines }))
    assert.deepEqual([answer.state, answer.cause?.code], ['well', 'disk'])
    assert.match(answer.remedy ?? '', /Free up space/)
    assert.equal(answer.summary, 'hello: 2 of 2 instances are healthy. However, it is logging errors.')
    assert.equal(answer.cause?.text, 'w1 logged: Exception on /add: database or disk is full.')
    const disk = {
      id: 'disk/w1',
      severity: 'error',
      title: 'The disk of w1 is 100 % full',
      detail: '',
      cause: 'disk',
      sinceMs: NOW,
    } as const
    assert.deepEqual(whyService(service({ lines, findings: [disk] })).cause, {
      code: 'disk',
      what: 'disk',
      text: 'The disk of w1 is 100 % full.',
      since: new Date(NOW).toISOString(),
    })
    assert.equal(whyService(service({ lines: lines.slice(1) })).cause, undefined, 'a single error is not a problem')
    assert.equal(whyService(service({ lines: lines.map((each) => ({ ...each, timeMs: 0 })) })).cause, undefined)
  })

  test('tells a service that has recovered from one that is still logging errors', () => {
    const summaryOf = (lastMinutesAgo: number): string =>
      whyService(service({ lines: [0, 0.1, 0.2].map((ago) => line(lastMinutesAgo + ago, 'Job failed')) })).summary
    assert.match(summaryOf(0.1), /However, it is logging errors\.$/)
    assert.match(summaryOf(4), /It logged errors until 4 min\w* ago, and none since\.$/)
  })

  test('names the service that stopped just before a dependency became unreachable', () => {
    const detail = 'it ended with exit code 1: Error: connect ECONNREFUSED 10.0.0.2:5432'
    const ended = (ago: number): TimelineEvent =>
      event(ago, 'hello ended and is started again on w1', { severity: 'warning', detail })
    const stop = event(2.1, 'ada stopped db', { kind: 'deploy', severity: 'info', service: 'db' })
    const facts = {
      healthy: 0,
      failing: [{ nodeId: 'w1', reason: detail, cause: 'dependency' as const }],
      events: [
        ended(1),
        ended(2),
        event(4, 'hello is healthy again on w1', { severity: 'info' }),
        ended(5),
        event(6, 'ada deployed hello 1.0.0', { kind: 'deploy', severity: 'info' }),
      ],
    }
    const answer = whyService(service({ ...facts, elsewhere: [stop] }))
    assert.match(answer.summary, /The problem began 6 seconds after this event: ada stopped db\.$/)
    assert.equal(answer.remedy, 'Check what happened to db: p2p why db')
    assert.ok(answer.before.some(({ title }) => title === 'ada stopped db'))

    const early = { ...stop, timeMs: stop.timeMs - 5 * MINUTE }
    const alone = whyService(service({ ...facts, elsewhere: [early] }))
    assert.match(alone.summary, /The problem began 4 minutes after this event: ada deployed hello 1\.0\.0\.$/)
    const bug = whyService(service({ ...facts, failing: [{ nodeId: 'w1', reason: 'exit code 3' }], elsewhere: [stop] }))
    assert.doesNotMatch(bug.summary, /stopped db/)
    const reason = 'Cannot reach the container engine at /run/docker.sock (ECONNREFUSED)'
    const engine = whyService(service({ ...facts, failing: [{ nodeId: 'w1', reason }], elsewhere: [stop] }))
    assert.doesNotMatch(engine.summary, /stopped db/)
  })

  test('names an engine that is down, also after the container has moved', () => {
    const engineOutage = { reason: 'Cannot reach the container engine' }
    const broken = member('w1', 'alive')
    const members = [{ ...broken, record: { ...broken.record, engineOutage } }]
    const whyWith = (requires: string[], failing: { nodeId: string; reason: string }[]) => {
      const facts = service({ healthy: 2 - failing.length, events: [event(1, 'hello is failing on w1')] })
      const status = deployed('hello')
      const findings = [...members.flatMap(memberProblems), ...serviceProblems({ ...facts, starting: 0, failing })]
      const { all } = listOf(findings, [{ ...status, deployment: { ...status.deployment, requires } }], members)
      return whyService({ ...facts, problems: all, deployment: facts.deployment && { ...facts.deployment, requires } })
    }
    const failing = [{ nodeId: 'w1', reason: 'health check failed' }]
    for (const answer of [whyWith(['containers'], failing), whyWith(['containers'], [])]) {
      assert.equal(answer.cause?.code, 'engine-down')
      assert.match(answer.summary, /The container engine of w1 is down/)
      assert.match(answer.remedy ?? '', /^Start or restart Docker or Podman on w1/)
    }
    assert.doesNotMatch(JSON.stringify(whyWith([], failing)), /engine/)
  })

  test('invents no cause when it is degraded for an unknown reason', () => {
    const answer = whyService(service({ running: 1, healthy: 1 }))
    assert.deepEqual([answer.state, answer.cause?.code], ['degraded', 'unknown'])
  })

  test('does not blame an old deployment', () => {
    const answer = whyService(
      service({
        healthy: 0,
        running: 0,
        events: [
          event(1, 'hello was given up on w1', { detail: 'it ended with exit code 1' }),
          { ...DEPLOYED, timeMs: NOW - 100 * MINUTE },
        ],
      }),
    )
    assert.doesNotMatch(answer.summary, /The problem began/)
    assert.deepEqual(
      answer.before.map(({ title }) => title),
      ['hello was given up on w1'],
    )
  })

  test('limits the number of events and log lines shown', () => {
    const events = Array.from({ length: 100 }, (_, i) => event(i / 10, `hello fails ${i}`))
    const lines = Array.from({ length: 100 }, (_, i) => line(i, `line ${i}`))
    const answer = whyService(service({ healthy: 0, events, lines }))
    assert.deepEqual([answer.before.length, answer.logs.length], [8, 10])
  })
})

function node(more: Partial<NodeWhyFacts> = {}): NodeWhyFacts {
  return {
    name: 'w1',
    role: 'worker',
    nowMs: NOW,
    status: 'alive',
    sinceMs: NOW - 5 * MINUTE,
    version: '4.0.0',
    startedAtMs: NOW - 3 * 3_600_000,
    failing: [],
    events: [],
    problems: [],
    lines: [],
    ...more,
  }
}

describe('why a node', () => {
  test('is reported as healthy', () => {
    const answer = whyNode(node())
    assert.deepEqual(
      [answer.state, answer.summary],
      ['well', 'w1 is alive and has been running for 3 hours. No problems in the last 24 hours.'],
    )
    assert.match(whyNode(node({ startedAtMs: NOW - 1_000 })).summary, /1 second\. No problems found\.$/)
  })

  test('reports that it stopped responding without logging an error', () => {
    const answer = whyNode(node({ status: 'dead' }))
    assert.deepEqual([answer.state, answer.cause?.what], ['down', 'node'])
    assert.equal(answer.summary, 'w1 has been unreachable for 5 minutes.')
  })

  test('reports the error that it logged before it stopped responding', () => {
    const answer = whyNode(
      node({
        status: 'dead',
        lines: [
          line(5.2, 'The disk failed', { level: 'CRITICAL', logger: 'Vault', fieldsJson: '{"reason":"ENOSPC"}' }),
        ],
      }),
    )
    assert.deepEqual(
      [answer.cause?.what, answer.cause?.text],
      ['disk', 'Last error, 12 seconds before it stopped responding: Vault: The disk failed.'],
    )
    assert.equal(answer.logs[0]?.message, 'The disk failed: ENOSPC')
  })

  test('does not blame an error from long before its death', () => {
    assert.equal(whyNode(node({ status: 'dead', lines: [line(30, 'old')] })).cause?.what, 'node')
  })

  test('blames a certificate revoked just before its death', () => {
    const revoked = event(5.1, 'The certificate of w1 was revoked', { kind: 'certificate', severity: 'warning' })
    assert.equal(whyNode(node({ status: 'dead', events: [revoked] })).cause?.what, 'certificate')
  })

  test('blames a full disk', () => {
    const findings: Finding[] = [
      {
        id: 'disk/w1',
        cause: 'disk',
        node_id: 'w1',
        severity: 'error' as const,
        title: 'The disk of w1 is 99 % full',
        detail: '',
      },
    ]
    assert.equal(whyNode(node({ status: 'dead', problems: listOf(findings).all })).cause?.what, 'disk')
  })

  test('reports a clean shutdown or a suspect state', () => {
    assert.deepEqual(
      [whyNode(node({ status: 'left' })).state, whyNode(node({ status: 'left' })).cause?.what],
      ['stopped', 'stopped'],
    )
    assert.deepEqual(
      [whyNode(node({ status: 'suspect' })).state, whyNode(node({ status: 'suspect' })).cause?.what],
      ['degraded', 'node'],
    )
  })

  test('names its failing service', () => {
    const answer = whyNode(
      node({ failing: [{ service: 'hello', reason: 'it ran out of memory', cause: 'out-of-memory' }] }),
    )
    assert.deepEqual(
      [answer.state, answer.cause?.what, answer.remedy],
      ['degraded', 'out-of-memory', 'Diagnose the service: p2p why hello'],
    )
  })

  test('reports clock skew', () => {
    const findings: Finding[] = [
      {
        id: 'clock/w1',
        cause: 'clock',
        node_id: 'w1',
        severity: 'error' as const,
        title: 'The clock of w1 is 90 s behind',
        detail: 'Compared.',
        remedy: 'NTP.',
      },
    ]
    const answer = whyNode(node({ problems: listOf(findings).all }))
    assert.deepEqual([answer.state, answer.remedy], ['degraded', 'NTP.'])
    assert.match(answer.summary, /The clock of w1 is 90 s behind\.$/)
  })

  test('mentions an upgrade just before it stopped responding', () => {
    const own = { kind: 'deploy', severity: 'info', service: undefined } as const
    const changed = event(6, 'w1 now runs P2P Core 3.1.0', own)
    const answer = whyNode(node({ status: 'dead', events: [changed] }))
    assert.match(answer.summary, /The problem began 60 seconds after this event: w1 now runs P2P Core 3\.1\.0\.$/)
    assert.deepEqual(
      answer.before.map(({ title }) => title),
      [changed.title],
    )
    const deployed = event(6, 'ada deployed hello 2', { kind: 'deploy', severity: 'info' })
    const earlier = event(30, 'w1 now runs P2P Core 3.1.0', own)
    assert.doesNotMatch(whyNode(node({ status: 'dead', events: [deployed, earlier] })).summary, /The problem began/)
  })

  test('is healthy after a rollback, and reports the reason for the rollback', () => {
    const title = 'w1 went back from P2P Core 3.1.0 to the version before'
    const returned = event(20, title, { kind: 'deploy', detail: 'it was not ready', service: undefined })
    const answer = whyNode(node({ events: [returned] }))
    assert.deepEqual(
      [answer.state, answer.cause?.what, answer.cause?.text],
      ['well', 'deploy', `${title}: it was not ready.`],
    )
  })

  test('reports a recent death after it has returned', () => {
    const answer = whyNode(
      node({ events: [event(20, 'w1 does not answer any more', { kind: 'member', service: undefined })] }),
    )
    assert.equal(answer.state, 'well')
    assert.match(answer.summary, /Its last problem was 20 minutes ago/)
    assert.equal(answer.cause?.what, 'node')
  })
})

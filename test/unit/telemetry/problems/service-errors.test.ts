import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MINUTE_MS } from '../../../../src/base/time.ts'
import type { LogLine, LogReader } from '../../../../src/telemetry/contract/log-line.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { clusterProblems, deployed, member } from './support.ts'

const PINO = { message: 'job failed', fieldsJson: '{"pid":2,"err":{"type":"TypeError","message":"no user"}}' }

function world({ status = deployed('shop'), findings = [] as Finding[], hasPort = false } = {}) {
  const node = member('w1', 'alive', ['shop'])
  if (hasPort) Object.assign(node.record.services[0] as object, { ports: { http: [8_080] } })
  const { clock, problems } = clusterProblems(findings, [status], [node])

  const log = (more: Partial<LogLine> = {}): void =>
    problems.count({
      nodeId: 'w1',
      timeMs: clock.wallMs(),
      level: 'ERROR',
      logger: 'Service.shop',
      ...PINO,
      ...more,
    } as LogLine)

  /** Logs a line at every interval, and returns the problems at the end. */
  const run = (forMs: number, everyMs: number, more?: Partial<LogLine>) => {
    for (let passedMs = 0; passedMs < forMs; passedMs += everyMs) {
      clock.advance(everyMs)
      log(more)
      problems.list()
    }
    return problems.list().all
  }
  return { clock, log, run, listed: () => problems.list().all }
}

test('a worker that keeps logging errors is a problem of that service, until they stop', () => {
  const { clock, run, listed } = world()
  const [problem, ...others] = run(MINUTE_MS, 5_000)
  assert.deepEqual([problem?.title, problem?.service, others], ['Service shop keeps logging errors', 'shop', []])
  assert.deepEqual(problem?.parts, {
    symptom: 'It logged 12 errors in 5 minutes; the usual number is close to 0.',
    evidence: ['The latest, on w1: job failed: no user.'],
    next_step: 'View the errors: p2p logs shop --level ERROR',
  })

  assert.equal(run(120 * MINUTE_MS, 5_000)[0]?.since, problem?.since)
  clock.advance(15_000)
  assert.deepEqual(listed(), [])
})

test('errors with a known cause keep their advice once they are a problem', () => {
  const [problem] = world().run(MINUTE_MS, 5_000, { message: 'NOAUTH Authentication required', fieldsJson: '{}' })
  assert.match(problem?.parts?.next_step ?? '', /^The app sent no password/)
})

test('a new leader still reports a worker that has been failing for an hour', async () => {
  const lines: object[] = []
  const logs = { query: async () => ({ lines }) } as unknown as LogReader
  const { clock, problems } = clusterProblems([], [deployed('shop')], [], logs)
  for (let count = 0; count < 360; count++) {
    clock.advance(10_000)
    lines.push({ nodeId: 'w1', timeMs: clock.wallMs(), level: 'ERROR', logger: 'Service.shop', ...PINO })
  }

  await problems.load()
  assert.equal(problems.list().all[0]?.id, 'logs/service/shop')
})

test('the steady errors of a server become usual, because its requests are watched', () => {
  const { run } = world({ hasPort: true })
  assert.equal(run(2 * MINUTE_MS, 5_000).length, 1)
  assert.deepEqual(run(60 * MINUTE_MS, 5_000), [])
})

test("an error without a level counts, but warnings, rare errors and the node's notes do not", () => {
  const count = (everyMs: number, more: Partial<LogLine>): number => world().run(5 * MINUTE_MS, everyMs, more).length
  const stderr = { level: 'WARNING', fieldsJson: '{}' } as const

  assert.equal(count(1_000, { ...stderr, message: 'job 7 failed: TypeError: no user' }), 1)
  assert.equal(count(1_000, { ...stderr, message: 'sent: 10, failed: 0' }), 0)
  assert.equal(count(1_000, { ...stderr, message: 'WARN retrying after TimeoutError: 5 s' }), 0)
  assert.equal(count(1_000, { fieldsJson: '{"logged_by":"p2p"}' }), 0)
  assert.equal(count(MINUTE_MS, {}), 0)
})

test('the errors of a failing route are its consequence', () => {
  const about = { id: 'route/shop.example', service: 'shop', title: '', detail: '' }
  const findings: Finding[] = [{ ...about, cause: 'route-failing', severity: 'error', impact: 'site-degraded' }]
  const [, errors] = world({ findings }).run(MINUTE_MS, 1_000)
  assert.equal(errors?.caused_by, about.id)
})

test('a scheduled job that logs an error and exits with 0 is a problem, until a run logs none', () => {
  const runs: { atMs: number; nodeId: string; state: 'running' | 'succeeded' }[] = []
  const { clock, log, listed } = world({ status: deployed('shop', { job: { nextRunMs: 1, runs } }) })
  const titles = (): string[] => listed().map(({ title }) => title)
  const begin = (): { state: string } => {
    runs.unshift({ atMs: clock.wallMs(), nodeId: 'w1', state: 'running' })
    clock.advance(1_000)
    return runs[0] as { state: string }
  }

  const first = begin()
  log()
  assert.deepEqual(titles(), [])
  first.state = 'succeeded'
  assert.deepEqual(titles(), ['Job shop logged an error in its last run'])

  clock.advance(24 * 60 * MINUTE_MS)
  const second = begin()
  assert.equal(titles().length, 1)
  second.state = 'succeeded'
  assert.deepEqual(titles(), [])
})

test('quick exits with code 0 are no crash loop, and never a reason to roll back', () => {
  const exits = (ranMs: number) => {
    const exit = { event: 'service-ended', outcome: 'restarting', cause: 'exit', instance: 'shop#1', is_crash: false }
    const fieldsJson = JSON.stringify({ ...exit, reason: 'exited with code 0', ran_ms: ranMs })
    return world().run(10 * (ranMs + 100), ranMs + 100, { logger: 'Services', level: 'WARNING', fieldsJson })
  }

  const [problem] = exits(50)
  assert.equal(problem?.title, 'Service shop keeps exiting right after it starts')
  assert.match(problem?.remedy ?? '', /^(?!.*roll).*"once" or "cron"/)
})

test('what PostgreSQL logs in an orderly restart is no problem, but its other fatal errors are', () => {
  const problemsAfter = (text: string) => {
    const message = `2027-01-09 22:38:43.479 UTC [21885] FATAL:  ${text}`
    return world().run(MINUTE_MS, 1_000, { level: 'CRITICAL', message, fieldsJson: '{}' }).length
  }
  for (const text of [
    'the database system is starting up',
    'terminating connection due to administrator command',
    'terminating walreceiver process due to administrator command',
    'could not receive data from WAL stream: server closed the connection unexpectedly',
    'could not send end-of-streaming message to primary: server closed the connection unexpectedly',
  ])
    assert.equal(problemsAfter(text), 0, text)

  assert.equal(problemsAfter('sorry, too many clients already'), 1)
})

test('a site whose requests fail names the latest error of its service', () => {
  const failing = { id: 'host/shop.example', cause: 'requests-failing', severity: 'error', service: 'shop' }
  const { run } = world({ findings: [{ ...failing, title: 'Requests fail', detail: 'Half of them.' } as Finding] })
  assert.match(run(20_000, 10_000)[0]?.parts?.evidence.join() ?? '', /The latest error of shop: .*no user/)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { pastProblemsWire } from '../../../../src/telemetry/alerts/alert-wire.ts'
import type { ProblemPeriod } from '../../../../src/telemetry/problems/problem-history.ts'
import { ProblemTracker } from '../../../../src/telemetry/problems/problem-list.ts'
import { TaskProblems } from '../../../../src/telemetry/problems/task-problems.ts'
import { fc } from '../../../support/fast-check.ts'

const QUEUE = { service: 'invoices', database: 'db', waiting: 0, dead_lettered: 2, backlog: 0, overdue_ms: 0 }
const DEAD_LETTERS = new TaskProblems().find(new Map([['w1', [QUEUE]]]), new Set())
const NODE_DOWN: Finding = { id: 'node/w1', cause: 'node-down', severity: 'error', title: 'w1 is down', detail: '' }

/** A leader that evaluates its problems every 5 s, and stores their history whenever that changes. */
class Leader {
  nowMs = 0
  tracker = new ProblemTracker()
  #stored = '[]'

  run(seconds: number, findings: readonly Finding[], isDatabaseUp = true) {
    for (let passedS = 5; ; passedS += 5) {
      const list = this.tracker.update(findings, (this.nowMs += 5_000), () => isDatabaseUp)
      if (this.tracker.history.takeChange()) this.#stored = JSON.stringify(this.tracker.history.periods)
      if (passedS >= seconds) return list
    }
  }

  restart(): void {
    this.nowMs += 30_000
    this.tracker = new ProblemTracker()
    this.tracker.history.load(JSON.parse(this.#stored) as ProblemPeriod[])
  }
}

test('dead letters keep their age through any restarts and restores, but new ones have their own', () => {
  const step = fc.tuple(fc.constantFrom('restart of the leader', 'restore', 'wait'), fc.integer({ min: 5, max: 900 }))
  fc.assert(
    fc.property(fc.array(step, { maxLength: 6 }), (steps) => {
      const leader = new Leader()
      const since = leader.run(5, DEAD_LETTERS).all[0]?.since
      for (const [kind, seconds] of steps) {
        if (kind === 'restart of the leader') leader.restart()
        if (kind === 'restore') leader.run(seconds, [], false)
        // The node reports a little later.
        if (kind !== 'wait') leader.run(15, [])
        assert.equal(leader.run(seconds, DEAD_LETTERS).all[0]?.since, since)
      }

      leader.run(70, [])
      assert.equal(Date.parse(leader.run(5, DEAD_LETTERS).all[0]?.since ?? ''), leader.nowMs)
    }),
  )
})

test('every outage stays in the history for a day, however brief, and through a restart', () => {
  const leader = new Leader()
  for (const seconds of [5, 120]) {
    leader.run(seconds, [NODE_DOWN])
    leader.run(100, [])
  }
  leader.restart()

  const past = () => pastProblemsWire(leader.tracker.history.periods)
  assert.deepEqual(
    past().map(({ since, until }) => Date.parse(until) - Date.parse(since)),
    [120_000, 5_000],
  )
  leader.nowMs += 86_400_000
  leader.run(5, [])
  assert.deepEqual(past(), [])
})

test('a failed trial does not hide the dead letters of its service', () => {
  const trial: Finding = { ...NODE_DOWN, id: 'trial/invoices', cause: 'trial-failed', service: 'invoices' }
  const { groups } = new Leader().run(5, [trial, ...DEAD_LETTERS])
  assert.deepEqual(groups.map(({ cause }) => cause).sort(), ['tasks-dead-lettered', 'trial-failed'])
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  type HangHistory,
  type HangVerdict,
  judgeSilence,
  observeSilence,
  type InspectedServer,
} from '../../../../src/runtime/supervision/hang-verdict.ts'
import { fc } from '../../../support/fast-check.ts'

const BLOCKED: InspectedServer = {
  activity: 'locked',
  cpuMs: 0,
  hasUnreadRequests: true,
  connections: [],
  hasDependencies: false,
}

const CIRCUMSTANCES = fc.record({
  gapsMs: fc.array(fc.integer({ min: 4_000, max: 8_000 }), { minLength: 100, maxLength: 100 }),
  timeoutMs: fc.constantFrom(1_000, 60_000, 300_000),
  doOthersRespond: fc.boolean(),
})

/** Returns the first verdict of each kind, with its time. */
function verdictsOf(
  { gapsMs, ...report }: { gapsMs: number[]; timeoutMs: number; doOthersRespond: boolean },
  serverAt: (atMs: number) => Partial<InspectedServer> | undefined,
) {
  const verdicts: Partial<Record<HangVerdict['kind'], HangVerdict & { atMs: number }>> = {}
  let history: HangHistory | undefined
  let atMs = 0
  for (const gapMs of gapsMs) {
    atMs += gapMs
    const server = serverAt(atMs)
    history = observeSilence(history, { ...report, atMs, silentMs: atMs, server: server && { ...BLOCKED, ...server } })

    const verdict = judgeSilence(history)
    if (verdict) verdicts[verdict.kind] ??= { ...verdict, atMs }
  }
  return verdicts
}

test('a deadlock or an endless loop is hung as soon as no request could still be answered, even beside a database', () => {
  const activities = fc.constantFrom('locked', 'running')
  fc.assert(
    fc.property(CIRCUMSTANCES, activities, fc.boolean(), (given, activity, hasDependencies) => {
      const { hung } = verdictsOf(given, (atMs) => ({ activity, hasDependencies, cpuMs: atMs / 10 }))
      const lateMs = (hung?.atMs ?? Infinity) - Math.max(60_000, given.timeoutMs)
      assert.ok(lateMs >= 0 && lateMs < 8_000, `${lateMs} ms late`)
    }),
  )
})

test('a stopped process is hung within 40 s, whatever the timeout', () => {
  fc.assert(
    fc.property(CIRCUMSTANCES, (given) => {
      const { hung } = verdictsOf(given, () => ({ activity: 'stopped', hasDependencies: true }))
      assert.ok(hung && hung.atMs < 40_000)
    }),
  )
})

test('a server that works through a queue of abandoned requests gets no verdict', () => {
  const activities = fc.constantFrom('locked', 'running', 'sleeping', 'waiting')
  fc.assert(
    fc.property(CIRCUMSTANCES, activities, fc.integer({ min: 1, max: 55_000 }), (given, activity, requestMs) => {
      const verdicts = verdictsOf(given, (atMs) => {
        const connections = [{ id: String(Math.floor(atMs / requestMs)), isAbandoned: true }]
        return { activity, connections, cpuMs: atMs }
      })
      assert.deepEqual(verdicts, {})
    }),
  )
})

test('a server that may be waiting is never hung, and is reported only if the other instances respond', () => {
  const servers = fc.constantFrom<Partial<InspectedServer> | undefined>(
    undefined,
    { activity: 'waiting' },
    { activity: 'running' },
    { activity: 'sleeping', hasDependencies: true },
    { activity: 'locked', hasDependencies: true, hasUnreadRequests: false },
  )
  fc.assert(
    fc.property(CIRCUMSTANCES, servers, (given, server) => {
      assert.deepEqual(Object.keys(verdictsOf(given, () => server)), given.doOthersRespond ? ['unresponsive'] : [])
    }),
  )
})

test('an app that is busy for a moment during a long outage is not hung', () => {
  fc.assert(
    fc.property(CIRCUMSTANCES, fc.nat(400_000), (given, busyMs) => {
      const { hung } = verdictsOf(given, (atMs) => {
        return { activity: Math.abs(atMs - busyMs) < 5_000 ? 'running' : 'waiting', cpuMs: atMs }
      })
      assert.equal(hung, undefined)
    }),
  )
})

test('the time for which the whole machine stood still does not count', () => {
  const given = { gapsMs: [600_000, 4_000, 600_000, 4_000], timeoutMs: 60_000, doOthersRespond: true }
  assert.deepEqual(
    verdictsOf(given, () => BLOCKED),
    {},
  )
})

test('an app with nothing to wait for is hung if it drops its requests, although it closes their connections', () => {
  fc.assert(
    fc.property(CIRCUMSTANCES, (given) => {
      const { hung } = verdictsOf(given, (atMs) => {
        const connections = [{ id: String(atMs), isAbandoned: false }]
        return { activity: 'sleeping', hasUnreadRequests: false, connections }
      })
      assert.ok(hung)
    }),
  )
})

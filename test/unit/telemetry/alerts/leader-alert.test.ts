import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { ownerOfKey } from '../../../../src/base/store/cluster-keys.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { AlertMessage } from '../../../../src/telemetry/alerts/alert-message.ts'
import { LeaderAlert, type LeaderOutage } from '../../../../src/telemetry/coordinator/index.ts'
import { SimulatedClock, SimulatedRandom } from '../../../../src/testing/index.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const OUTAGE = { title: 'No quorum', detail: 'c3 cannot reach c1, c2.', remedy: 'p2p coordinators recover' }
const ROUND_MS = 3_000

async function start(t: TestContext) {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const target = { isDown: false, got: [] as string[] }
  const send = async ({ text }: AlertMessage): Promise<void> => {
    if (target.isDown) throw new Error('connection refused')
    target.got.push(text)
  }
  const needs = { clock, store, random: new SimulatedRandom(1), log: silentLogger, senders: [{ name: 'hook', send }] }
  let alert: LeaderAlert | undefined
  const restart = async (): Promise<void> => {
    await alert?.stop()
    alert = new LeaderAlert(needs, { cluster: 'blue' })
    await alert.start()
  }
  await restart()
  t.after(() => alert?.stop())
  const pass = async (seconds: number, outage?: LeaderOutage): Promise<void> => {
    for (let ms = 0; ms < seconds * 1_000; ms += ROUND_MS) {
      await alert?.evaluate(outage)
      await clock.run(ROUND_MS)
    }
  }
  return { store, target, restart, pass, state: () => alert?.state }
}

test('an election raises no alert', async (t) => {
  const { target, pass } = await start(t)
  await pass(15, OUTAGE)
  await pass(60)
  assert.deepEqual(target.got, [])
})

test('an outage is reported once and resolved once, across restarts', async (t) => {
  const { store, target, restart, pass, state } = await start(t)
  await pass(30, OUTAGE)
  await restart()
  assert.equal(state(), 'firing')
  await pass(600, OUTAGE)
  await restart()
  await pass(30)
  assert.deepEqual(target.got, ['ALERT: No quorum', 'RESOLVED: No quorum'])
  assert.equal(state(), 'ready')
  assert.deepEqual([...new Set((await store.range('')).map(({ key }) => ownerOfKey(key)))], ['node'])
})

test('a target that was down gets the alert after a restart', async (t) => {
  const { target, restart, pass } = await start(t)
  target.isDown = true
  await pass(30, OUTAGE)
  target.isDown = false
  await restart()
  await pass(30, OUTAGE)
  assert.deepEqual(target.got, ['ALERT: No quorum'])
})

test('a full disk does not hold back the alert', async (t) => {
  const { store, target, pass } = await start(t)
  store.failure = new Error('The disk is full')
  await pass(60, OUTAGE)
  assert.deepEqual(target.got, ['ALERT: No quorum'])
})

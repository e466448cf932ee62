import assert from 'node:assert/strict'
import { test } from 'node:test'
import { WaitingRequests } from '../../../src/gateway/process/waiting-requests.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'

test('waiting requests take turns, until they end, are slow, leave or reach their deadline', async () => {
  const clock = new SimulatedClock()
  const waiting = new WaitingRequests(clock)
  const ends: (() => void)[] = []
  const ask = (count: number, limitMs: number, signal = new AbortController().signal, service = 'shop'): void => {
    for (let i = 0; i < count; i++) {
      waiting.enter(service, 0)
      void waiting.turn(service, limitMs, signal).then((turn) => {
        turn?.limit()
        if (!signal.aborted) ends.push(() => turn?.end())
      })
    }
  }
  const admittedAfter = (ms: number): Promise<number> => clock.run(ms).then(() => ends.length)
  const leaving = new AbortController()
  ask(32, 60_000)
  ask(50, 60_000, leaving.signal)
  ask(100, 60_000)
  ask(1, 500)
  ask(1, 60_000, undefined, 'blog')
  leaving.abort()
  assert.equal(await admittedAfter(1), 33)
  for (const end of [...ends.slice(0, 5), ...ends.slice(0, 5)]) end()
  assert.equal(await admittedAfter(1), 38)
  assert.equal(await admittedAfter(1_000), 39)
  assert.equal(await admittedAfter(1_100), 71)
  assert.equal(await admittedAfter(10_000), 134)
})

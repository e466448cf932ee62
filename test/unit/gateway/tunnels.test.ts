import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PAUSE_WAIT_MS_MAX } from '../../../src/base/services/planned-stop.ts'
import type { GatewaySettings } from '../../../src/gateway/contract/gateway-settings.ts'
import { failureOf } from '../../../src/gateway/process/refusals.ts'
import { Tunnels } from '../../../src/gateway/process/tunnels.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'

/** Creates a gateway whose services run nowhere. */
function gateway(paused: string[]) {
  const clock = new SimulatedClock()
  const callBack = () => Promise.reject(new Error('no nodes'))
  const tunnels = new Tunnels({ clock, random: new SimulatedRandom(1), callBack })
  const update = (updating: string[]): void =>
    tunnels.applySettings({ plan: { identity: {} }, services: {}, paused, updating } as unknown as GatewaySettings)
  update([])
  const refused: string[] = []
  const ask = (service: string, bodyBytes = 0, signal = new AbortController().signal): void =>
    void tunnels.take(service, signal, { bodyBytes }).catch((error: unknown) => {
      const { status, headers } = failureOf(error)
      if (!signal.aborted) refused.push(`${service} ${status} ${String(headers?.['retry-after'])}`)
    })
  return { clock, refused, ask, update }
}

test('a request waits longer for a paused service, and is then told when to retry', async () => {
  const { clock, refused, ask } = gateway(['shop'])
  ask('shop')
  ask('blog')
  await clock.run(PAUSE_WAIT_MS_MAX - 1_000)
  assert.deepEqual(refused, ['blog 503 5'])
  await clock.run(2_000)
  assert.deepEqual(refused, ['blog 503 5', 'shop 503 5'])
})

test('requests wait for as long as their service is being updated', async () => {
  const { clock, refused, ask, update } = gateway(['shop'])
  update(['shop'])
  for (let i = 0; i < 40; i++) ask('shop')
  await clock.run(5 * PAUSE_WAIT_MS_MAX)
  assert.deepEqual(refused, [])

  update([])
  await clock.run(PAUSE_WAIT_MS_MAX + 1_000)
  assert.equal(refused.length, 40)
})

test('waiting requests are limited by count and by memory, and those that leave make room', async () => {
  const { clock, refused, ask } = gateway(['shop', 'uploads'])
  const leaving = new AbortController()
  for (let i = 0; i <= 1_000; i++) ask('shop', 0, leaving.signal)
  for (let i = 0; i < 228; i++) ask('uploads', Infinity, leaving.signal)
  await clock.run(1)
  assert.deepEqual(refused.splice(0), ['shop 503 5', 'uploads 503 5'])
  leaving.abort()
  await clock.run(1)
  ask('shop')
  ask('uploads', Infinity)
  await clock.run(1)
  assert.deepEqual(refused, [])
})

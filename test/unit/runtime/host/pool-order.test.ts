import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { type OrderedPool, PoolOrder } from '../../../../src/runtime/host/pool-order.ts'
import type { RunLease, ServiceSpec } from '../../../../src/runtime/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

/** Creates pools that each take 1 s to exit. */
function world(specs: Record<string, Partial<ServiceSpec>>) {
  const clock = new ManualClock()
  const events: string[] = []
  const pools = Object.entries(specs).map(
    ([name, spec]): OrderedPool => ({
      name,
      spec: { manifest: {}, ...spec } as ServiceSpec,
      stopMsMax: 1_000,
      async end() {
        events.push(`stop ${name}`)
        await new Promise<void>((resolve) => clock.after(1_000, resolve))
        events.push(`exit ${name}`)
      },
    }),
  )
  const order = new PoolOrder(clock, () => pools)
  const run = async (ms: number): Promise<void> => {
    for (let passedMs = 0; passedMs < ms; passedMs += 50) {
      clock.advance(50)
      await turn()
    }
  }
  const end = (...names: string[]) => void order.end(pools.filter(({ name }) => names.includes(name)))
  return { order, events, run, end }
}

const CHAIN = { db: {}, api: { uses: { db: 'db:sql' } }, web: { dependsOn: [{ service: 'api' }] } }

test('clients exit before what they need, within the announced time', async () => {
  const { order, events, run, end } = world(CHAIN)
  end('db', 'api', 'web')
  await run(order.stopMsMax())
  assert.deepEqual(events, ['stop web', 'exit web', 'stop api', 'exit api', 'stop db', 'exit db'])
})

test('a removal waits for a client that is removed with it, but not for one that stays', async () => {
  const { events, run, end } = world(CHAIN)
  end('db')
  await turn()
  end('api')
  await run(3_000)
  assert.deepEqual(events, ['stop api', 'exit api', 'stop db', 'exit db'])
})

test('the services of a cycle stop together', () => {
  const { events, end } = world({ a: { uses: { b: 'b:http' } }, b: { uses: { a: 'a:http' } } })
  end('a', 'b')
  assert.deepEqual(events, ['stop a', 'stop b'])
})

test('a singleton waits only while it holds its lease', async () => {
  let isHeld = true
  const { events, run, end } = world({ db: { lease: { isHeld: () => isHeld } as RunLease }, api: CHAIN.api })
  end('db', 'api')
  await run(300)
  assert.deepEqual(events, ['stop api'])
  isHeld = false
  await run(200)
  assert.deepEqual(events, ['stop api', 'stop db'])
})

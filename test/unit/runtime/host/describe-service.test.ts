import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeService } from '../../../../src/runtime/host/describe-service.ts'
import type { RunEvents, RunSpec, InstanceRun } from '../../../../src/runtime/drivers/instance-run.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { SimulatedClock } from '../../../../src/testing/simulated-clock.ts'

const SPEC: ServiceSpec = {
  name: 'shop',
  version: '1.0.0',
  folder: '/shop',
  kind: 'inline',
  instances: 3,
  manifest: {},
  permissions: { net: true, childProcess: true, read: ['/etc'], write: ['/srv'] },
  config: {},
  secrets: { key: 'hunter2' },
}

test('kills code that loops during loading once the time limit passes', async () => {
  const clock = new SimulatedClock()
  const orders: RunSpec[] = []
  let wasKilled = false
  const driver = {
    start(order: RunSpec, events: RunEvents): InstanceRun {
      orders.push(order)
      const kill = (): void => {
        wasKilled = true
        events.ended({ cause: 'killed', reason: 'it was killed' })
      }
      return { kill } as InstanceRun
    },
  }
  const described = describeService({ driver, clock }, SPEC)
  const refused = assert.rejects(described, {
    code: 'P2P_SERVICE_START_FAILED',
    message: /did not load within 10000 ms/,
  })
  await clock.run(10_000)
  await refused
  assert.equal(wasKilled, true)
  const [{ spec, isOnlyDescribed } = { spec: SPEC, isOnlyDescribed: false }] = orders
  assert.equal(isOnlyDescribed, true)
  const { kind, instances, secrets, permissions } = spec
  assert.deepEqual([kind, instances, secrets], ['process', 1, {}])
  assert.deepEqual(permissions, { net: false, childProcess: false, read: [], write: [] })
})

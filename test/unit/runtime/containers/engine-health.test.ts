import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { EngineOutage } from '../../../../src/base/cluster/member.ts'
import { EngineHealth } from '../../../../src/runtime/containers/engine-health.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'

test('reports an engine that hangs, and ignores a timeout once the engine has responded again', async () => {
  const clock = new SimulatedClock()
  let isHanging = true
  const ping = () =>
    new Promise<void>((resolve, reject) =>
      isHanging ? clock.after(10_000, () => reject(new Error('late'))) : resolve(),
    )
  const health = new EngineHealth({ clock, log: silentLogger, ping, haveContainersExited: async () => false })
  const seen: (EngineOutage | undefined)[] = []
  const stop = health.watch((outage) => seen.push(outage))
  await clock.run(11_000)
  assert.deepEqual(seen.splice(0), [{ reason: 'late' }])
  isHanging = false
  assert.equal(await health.check(), undefined)
  await clock.run(20_000)
  assert.deepEqual(new Set(seen), new Set([undefined]))
  stop()
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DiskCheck } from '../../../../src/node/coordinators/disk-check.ts'
import { SimulatedClock, SimulatedDisk, SimulatedRandom } from '../../../../src/testing/index.ts'

function setUp() {
  const needs = { files: new SimulatedDisk(new SimulatedRandom(1)), clock: new SimulatedClock() }
  return { ...needs, check: new DiskCheck(needs, '/state') }
}

test('reports a full or failing disk until it accepts writes again, and leaves no file', async () => {
  const { files, check } = setUp()
  const problemWith = async (faults: Partial<SimulatedDisk>) => {
    Object.assign(files, faults)
    await check.run()
    return check.problem ?? 'none'
  }
  assert.equal(await problemWith({}), 'none')
  assert.match(await problemWith({ capacityBytes: 100 }), /\/state is full/)
  assert.match(await problemWith({ capacityBytes: Infinity, failsSync: true }), /Cannot write to \/state: .*EIO/)
  assert.equal(await problemWith({ failsSync: false }), 'none')
  assert.deepEqual(await files.list('/state'), [])
})

test('tolerates a stall of 10 s, reports a longer one, and starts no second check meanwhile', async (t) => {
  const { files, clock, check } = setUp()
  const stall = Promise.withResolvers<void>()
  const stalled = t.mock.method(files, 'removeTree', () => stall.promise)
  void check.run()
  await clock.run(10_000)
  assert.equal(check.problem, undefined)
  const running = check.run()
  await clock.run(10_000)
  assert.match(check.problem ?? '', /does not respond/)
  stall.resolve()
  await running
  assert.deepEqual([check.problem, stalled.mock.callCount()], [undefined, 1])
})

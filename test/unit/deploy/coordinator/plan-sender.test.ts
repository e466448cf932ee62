import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { DesiredState } from '../../../../src/deploy/coordinator/desired-state.ts'
import { PlanSender } from '../../../../src/deploy/coordinator/plan-sender.ts'
import { planOf } from '../../../../src/deploy/signed-plan.ts'
import { SimulatedClock } from '../../../../src/testing/simulated-clock.ts'
import { simulatedSigner } from '../../../../src/testing/simulated-signature.ts'
import { openVault, world } from '../../storage/support.ts'
import { deployment } from '../plan/fixture.ts'

const NONE = { number: 0 }
const CONTENT = { cluster: 'test', nodeId: 'w1', assignments: [], isDraining: true }

test('sends an oversized plan without its new services, logs its size and the limit once, and recovers when it shrinks', async (t) => {
  const clock = new SimulatedClock()
  const made = world()
  const vault = await openVault({ needs: { ...made.needs, clock } })
  t.after(() => vault.stop())
  let failures = 0
  const sent: string[][] = []
  const giver = new PlanSender({
    clock,
    random: made.random,
    log: silentLogger,
    state: new DesiredState(vault.store),
    signer: simulatedSigner({ cluster: 'test', role: 'coordinator', nodeId: 'c1' }),
    recovery: NONE,
    servicesOn: () => ['running'],
    isHeard: () => true,
    give: async (_nodeId, signed) => void sent.push(planOf(signed).assignments.map(({ service }) => service)),
    onFailure: () => failures++,
  })
  const large = deployment({ config: { text: 'x'.repeat(1_999_700) } })
  const assignments = ['new', 'running'].map((service) => ({ service, generation: 1, instances: 1, deployment: large }))
  const huge = { ...CONTENT, assignments }
  await giver.set(huge)
  await giver.set(huge)
  assert.match(giver.failure('w1') ?? '', /would be 4000\d{3} bytes, and the limit is 3670016/)
  assert.equal(failures, 1)
  await clock.run(0)
  assert.deepEqual(sent, [['running']])
  await giver.set(CONTENT)
  assert.equal(giver.failure('w1'), undefined)
  await giver.stop()
})

test('sends the plan to a node that reported before the plan existed or was offline', async (t) => {
  const clock = new SimulatedClock()
  const made = world()
  const vault = await openVault({ needs: { ...made.needs, clock } })
  t.after(() => vault.stop())
  const state = new DesiredState(vault.store)
  const given: number[] = []
  const present = new Set<string>()
  const giverOf = (): PlanSender =>
    new PlanSender({
      clock,
      random: made.random,
      log: silentLogger,
      state,
      signer: simulatedSigner({ cluster: 'test', role: 'coordinator', nodeId: 'c1' }),
      recovery: NONE,
      servicesOn: () => ['running'],
      isHeard: (nodeId) => present.has(nodeId),
      give: async (_nodeId, signed) => void given.push(planOf(signed).revision),
      onFailure: () => {},
    })

  const first = giverOf()
  await first.set(CONTENT)
  await clock.run(0)
  assert.deepEqual(given, [], 'the node is offline')
  await first.set(CONTENT)
  await clock.run(0)
  assert.deepEqual(given, [], 'the node is still offline')
  present.add('w1')
  await first.set(CONTENT)
  await clock.run(0)
  assert.deepEqual(given, [1])
  await first.set(CONTENT)
  await clock.run(60_000)
  assert.deepEqual(given, [1], 'once is enough')
  await first.stop()

  const restarted = giverOf()
  await restarted.onReportedRevision('w1', 0)
  await clock.run(0)
  assert.deepEqual(given, [1], 'there is no plan yet')
  await restarted.set(CONTENT)
  await clock.run(0)
  assert.deepEqual(given, [1, 1])
  await restarted.stop()
})

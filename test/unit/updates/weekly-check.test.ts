import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { DAY_MS, HOUR_MS } from '../../../src/base/time.ts'
import { BUNDLED_NODE } from '../../../src/builds/contract/build.ts'
import { ClusterUpdates, type UpdateNeeds } from '../../../src/updates/coordinator/cluster-updates.ts'
import { UpdateChecks } from '../../../src/updates/coordinator/update-checks.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { RecordingLogger } from '../../support/recording-logger.ts'

/** A review yields to the event loop each time it has looked at a service. */
const TURNS_PER_REVIEW = 5

/** @param env the variables in the bundle of the only service */
function createLeader(env: object = { [BUNDLED_NODE]: '22.1.0 22' }) {
  const clock = new ManualClock()
  const registry = { requests: 0, isUp: true }
  const respond = async (found: unknown) => {
    registry.requests++
    return registry.isUp ? { found } : { failure: 'offline' }
  }
  const needs = {
    clock,
    store: new MemoryStore(),
    log: new RecordingLogger(),
    deployments: { list: () => [{ deployment: { project: 'shop', service: 'shop-web' } }] },
    bundles: { get: () => ({ manifest: { exec: { env } } }) },
    projects: { sourceOf: () => 'source' },
    isPreviewService: () => false,
    loginsOf: (project: string) => (project === 'private' ? '{}' : undefined),
    askRegistry: () => respond({ id: 'new' }),
    lookUpNodejsVersions: () => respond([]),
  } as unknown as UpdateNeeds

  /** @returns the number of requests so far */
  const pass = async (hours: number): Promise<number> => {
    for (let hour = 0; hour < hours; hour++) {
      clock.advance(HOUR_MS)
      for (let turn = 0; turn < TURNS_PER_REVIEW; turn++) await nextTurn()
    }
    return registry.requests
  }
  return { needs, clock, registry, pass }
}

test('the check begins hours after the start, repeats weekly across leaders, and retries a failure daily', async () => {
  const { needs, registry, pass } = createLeader()
  const first = new ClusterUpdates(needs, { isWeekly: true })
  await first.start()
  assert.deepEqual([await pass(5), await pass(3)], [0, 1])

  await first.stop()
  await new ClusterUpdates(needs, { isWeekly: true }).start()
  registry.isUp = false
  assert.deepEqual([await pass(160), await pass(12), await pass(24)], [1, 2, 3])
})

test('nothing is asked if the weekly check is off', async () => {
  const { needs, pass } = createLeader()
  await new ClusterUpdates(needs, { isWeekly: false }).start()
  assert.equal(await pass(200), 0)
})

test('npm is not asked unless a build has downloaded Node.js', async () => {
  const { needs, pass } = createLeader({})
  await new ClusterUpdates(needs, { isWeekly: true }).start()
  assert.equal(await pass(200), 0)
})

test('projects with the same logins share a request, and unused or old answers are dropped', async (t) => {
  const { needs, clock, registry } = createLeader()
  const checks = new UpdateChecks(needs)
  const images = ['shop', 'blog', 'private'].map((project) => ({ project, name: 'app', platform: 'linux/amd64' }))
  const known = () => images.filter((image) => 'found' in checks.image(image)).map(({ project }) => project)
  await checks.checkImages(images, false, t.signal)
  assert.equal(registry.requests, 2)

  clock.advance(DAY_MS)
  await checks.keepOnly(images.slice(1), clock.wallMs())
  assert.deepEqual(known(), ['blog', 'private'])

  clock.advance(14 * DAY_MS)
  assert.deepEqual(known(), [])
})

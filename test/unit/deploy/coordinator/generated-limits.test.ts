/*
 * Sends histories of changes to a limited project and its preview. The use is added up here, from the deployments, and compared with the
 * simulated workers' instances. No accepted change may increase an excess, and no deploy that fits may be refused.
 * The one exception is a deploy of several services that fails halfway, and that must not add up.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeOf, messageOf } from '../../../../src/base/errors.ts'
import { fc } from '../../../support/fast-check.ts'
import { LimitedShop, type Size } from './limited-shop.ts'

const RESOURCES = ['memoryMb', 'cpus', 'instances'] as const
type Use = Record<(typeof RESOURCES)[number], number>
const WORKERS = 2

const COUNT = fc.constantFrom<number | 'every'>(1, 1, 2, 3, 'every')
const SIZE = fc.record({
  count: COUNT,
  memoryMb: fc.constantFrom(0, 100, 300, 500),
  cpus: fc.constantFrom(0, 0.25, 0.5),
})
const SIZES = fc.record(
  { a: SIZE, b: SIZE, job: SIZE.map((size) => ({ ...size, isJob: true })) },
  { requiredKeys: ['a'] },
)
const LIMITS = fc.record(
  {
    memoryMb: fc.constantFrom(null, 300, 800, 1_500),
    cpus: fc.constantFrom(null, 0.5, 1.5),
    instances: fc.constantFrom(null, 2, 4, 6),
  },
  { requiredKeys: [] },
)
const COMMANDS = [
  'deploy',
  'preview',
  'rollback',
  'scale',
  'resize',
  'service rollback',
  'stop',
  'start',
  'limit',
] as const
const EVENT = fc.record({
  command: fc.constantFrom('deploy', ...COMMANDS),
  service: fc.constantFrom('shop-a', 'shop-a', 'shop-b', 'shop-job', 'shop-preview-cart-a'),
  sizes: SIZES,
  limits: LIMITS,
  /** Whether the next start of the service fails. */
  isFailing: fc.constantFrom(false, false, false, true),
  /** Whether the next command comes while this one is still rolling out. */
  overlaps: fc.constantFrom(false, false, true),
  changesLeader: fc.constantFrom(false, false, false, false, false, true),
})
type Event = typeof EVENT extends fc.Arbitrary<infer Value> ? Value : never

function sumOf(sizes: readonly Size[]): Use {
  const use = { memoryMb: 0, cpus: 0, instances: 0 }
  for (const { count = 1, memoryMb = 0, cpus = 0 } of sizes) {
    const instances = count === 'every' ? WORKERS : count
    use.instances += instances
    use.memoryMb += instances * (memoryMb || 32)
    use.cpus += instances * cpus
  }
  return use
}

function sizesIn(shop: LimitedShop, project?: string): Size[] {
  const deployments = shop.cluster.orchestrator.list().map(({ deployment }) => deployment)
  return deployments
    .filter((each) => !each.isStopped && (project ?? each.project) === each.project)
    .map(({ count, reserve }) => ({ count, ...reserve }))
}

function send(shop: LimitedShop, { command, service, sizes }: Event): Promise<unknown> {
  const { orchestrator } = shop.cluster
  const { count, ...reserve } = sizes.a
  const { rights } = shop.sized({})
  return {
    deploy: () => shop.send(shop.sized(sizes)),
    preview: () => shop.send(shop.preview({ a: sizes.a })),
    rollback: () => shop.send(shop.leader.projects.rollbackRequest({ project: 'shop', actor: 'user', rights })),
    scale: () => orchestrator.scale(service, count, 'bo'),
    resize: () => orchestrator.deploy({ service, reserve, force: true }, 'bo'),
    'service rollback': () => orchestrator.rollback(service, 'bo'),
    stop: () => orchestrator.stop(service, 'bo'),
    start: () => shop.leader.projects.control('shop', 'start', 'bo'),
    limit: () => assert.fail(),
  }[command]()
}

async function settle(shop: LimitedShop): Promise<void> {
  for (const { id } of shop.leader.operations.list()) await shop.ended(id)
  await shop.ended(undefined)
}

test('no accepted change of a limited project increases an excess', async (t) => {
  const seen = new Map<string, number>()
  const note = (what: string): unknown => seen.set(what, (seen.get(what) ?? 0) + 1)
  const history = fc.array(EVENT, { minLength: 25, maxLength: 25 })
  const property = fc.asyncProperty(history, async (events) => {
    const shop = new LimitedShop()
    await shop.start()
    try {
      await shop.allowPreviews()
      await shop.succeeds(shop.sized({ a: { memoryMb: 300 }, b: { memoryMb: 300 } }))
      let { limits } = await shop.limits.change('shop', { memoryMb: 800, instances: 4 }, 'ada')
      let before = sumOf(sizesIn(shop))
      let isQuiet = true
      let whenLimited = before
      let lastOperation = 0
      const tolerated = (key: keyof Use): number =>
        key === 'memoryMb' && whenLimited[key] > (limits[key] ?? 0)
          ? Math.ceil(whenLimited[key] * 1.25)
          : whenLimited[key]
      const hasOwnExcess = (): boolean =>
        RESOURCES.some((key) => before[key] > Math.max(limits[key] ?? Infinity, tolerated(key)))
      const fits = (use: Use): boolean =>
        RESOURCES.every((key) => use[key] <= Math.max(limits[key] ?? Infinity, before[key]))
      const check = async (): Promise<void> => {
        await settle(shop)
        const after = sumOf(sizesIn(shop))
        const operations = shop.leader.operations.list().filter(({ id }) => id > lastOperation)
        lastOperation = Math.max(lastOperation, ...operations.map(({ id }) => id))
        if (!fits(after)) {
          const isHalfway = operations.some(
            ({ state, steps }) => state === 'failed' && steps.some((step) => step.state === 'succeeded'),
          )
          assert.ok(isHalfway && !hasOwnExcess(), JSON.stringify({ limits, before, after, operations }))
          note('failed halfway')
        }
        assert.deepEqual((await shop.cluster.awaited(shop.limits.status('shop'))).use, after)
        assert.ok(shop.specs().reduce((sum, { instances }) => sum + instances, 0) <= after.instances)
        const over = RESOURCES.filter((key) => after[key] > (limits[key] ?? Infinity))
        assert.deepEqual(
          shop.limits.excesses().map(({ resource }) => resource),
          over,
        )
        before = after
        isQuiet = true
      }
      for (const event of events) {
        const { command } = event
        if (command === 'limit') {
          await check()
          const calls = shop.calls('').length
          limits = (await shop.limits.change('shop', event.limits, 'ada')).limits
          whenLimited = { ...whenLimited }
          for (const key of RESOURCES) if (key in event.limits) whenLimited[key] = before[key]
          await shop.cluster.pass(11_000)
          assert.equal(shop.calls('').length, calls, 'a limit must not start or stop anything')
          continue
        }
        let mayFail = event.isFailing
        shop.fails = (service) => service === event.service && mayFail && !(mayFail = false)
        const wouldFit = isQuiet && fits(sumOf([...Object.values(event.sizes), ...sizesIn(shop, 'shop-preview-cart')]))
        const isOver = shop.limits.excesses().length > 0
        const error = await shop.cluster.awaited(
          (async () => send(shop, event))().then(
            () => undefined,
            (thrown: unknown) => thrown,
          ),
        )
        if (error !== undefined) assert.match(codeOf(error) ?? '', /^P2P_(DEPLOY|RPC|SERVICE)/, messageOf(error))
        const isLimited = error !== undefined && messageOf(error).includes('limit of the project shop')
        if (command === 'deploy' && wouldFit && !hasOwnExcess()) assert.ok(!isLimited, messageOf(error))
        if (isLimited) note(`refused ${command}`)
        else if (error === undefined) note(isOver ? 'accepted while over' : `accepted ${command}`)
        isQuiet = false
        if (event.changesLeader) {
          await shop.cluster.killCoordinator()
          await shop.cluster.startCoordinator()
        }
        if (!event.overlaps) await check()
      }
      await check()
    } finally {
      await shop.cluster.stop()
    }
  })
  await fc.assert(property, { numRuns: 12, endOnFailure: true })
  t.diagnostic(JSON.stringify(Object.fromEntries([...seen].sort())))
  for (const what of ['refused deploy', 'refused scale', 'refused preview', 'accepted deploy', 'accepted while over'])
    assert.ok(seen.has(what), `no history had: ${what}`)
})

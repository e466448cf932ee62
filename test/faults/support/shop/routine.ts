/*
 * Visitors place numbered orders, download a file and keep a WebSocket open during routine operations. P2P_TEST_SEED chooses another order of
 * operations and other kills, P2P_TEST_ROUNDS the number of operations with kills, and P2P_TEST_MEGABYTES the size of the uploads.
 */
import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { randomInt, shuffle } from '../../../../src/base/random.ts'
import { SimulatedRandom } from '../../../../src/testing/simulated-random.ts'
import { type Cleanup, eventually } from '../../../e2e/support/node-process.ts'
import { SEED } from '../../../support/seed.ts'
import { nodeOperations, serviceOperations } from './operations.ts'
import { type NodeName, openShop, type Shop, type ShopOptions } from './shop.ts'

const MEGABYTES = Number(process.env['P2P_TEST_MEGABYTES'] ?? 16)
const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 3)
/** A kill comes within this time of an operation's start, and a second one within this time of the adoption. */
const KILL_MS_MAX = { first: 4_000, second: 100 }
/** Requests wait at least this long for a crashed node, which a slow machine can exceed. */
const WAIT_MS_MIN = 15_000
/** The coordinator's first sign of an operation. A slow CLI would otherwise use up the time before the kill. */
const BEGUN = /Orchestrator|GET \/download/
const LOG_CHARACTERS = 8_000

type Variant = Omit<ShopOptions, 'megabytes'>
type Step = (name: string, operation: () => Promise<unknown>) => Promise<void>

/** Runs every operation once. No order fails, and every log line arrives once. */
export function runEveryOperation(cleanup: Cleanup, variant: Variant): Promise<string> {
  return underVisitors(cleanup, variant, async (shop, step) => {
    const keeping = nodeOperations(shop)
    const all = Object.entries({ ...keeping, ...serviceOperations(shop) })
    for (const [name, operation] of shuffle(new SimulatedRandom(SEED), all)) {
      // The worker keeps its connection unless the database is on another node.
      const isNear = shop.isCompose || shop.places.db === 'w1'
      const kept = isNear ? (['start', 'exit', 'disconnect'] as const) : (['start', 'exit'] as const)
      const before = shop.journal.entries(...kept)
      await step(name, operation)
      if (name in keeping) assert.deepEqual(shop.journal.entries(...kept), before)
    }
    assert.deepEqual(shop.visitors.failures, [])
    return { mayRepeatLines: false }
  })
}

/** Kills a node process during each of some operations, and again while its successor adopts the services. Only orders in flight may fail. */
export function runWithKills(cleanup: Cleanup, variant: Variant): Promise<string> {
  return underVisitors(cleanup, variant, async (shop, step) => {
    const random = new SimulatedRandom(SEED)
    const { 'update and roll back': _, ...repeatable } = serviceOperations(shop)
    const { 'change the secret and the grant': withdraw, ...others } = repeatable
    const sequence = [
      ['change the secret and the grant', withdraw] as const,
      ...shuffle(random, Object.entries(others)),
    ]
    const outages: { killsMs: number[]; readyMs: number }[] = []
    shop.isPersistent = true
    for (let round = 0; round < ROUNDS; round++) {
      const [name, operation] = sequence[round % sequence.length] as (typeof sequence)[number]
      const victims: NodeName[] = name === 'move' ? ['c1', 'w1', 'w2'] : ['c1', shop.places.web, shop.places.db]
      const victim = victims[randomInt(random, victims.length)] as NodeName
      const firstMs = randomInt(random, KILL_MS_MAX.first)
      const secondMs = randomInt(random, KILL_MS_MAX.second)
      const kill = async (): Promise<void> => {
        const node = shop.nodes[victim]
        const { length } = shop.nodes.c1.log()
        await eventually(async () => BEGUN.test(shop.nodes.c1.log().slice(length)), Boolean)
        const killsMs = [await pause(firstMs).then(() => node.kill())]
        await node.adopting()
        killsMs.push(await pause(secondMs).then(() => node.kill()))
        await node.ready()
        outages.push({ killsMs, readyMs: performance.now() })
      }
      await step(`${name}, ${victim} killed after ${firstMs} ms`, () => Promise.all([operation(), kill()]))
    }
    const isExplained = ({ sentMs, failedMs }: (typeof shop.visitors.failures)[number]): boolean =>
      outages.some(
        ({ killsMs, readyMs }) =>
          killsMs.some((killedMs) => sentMs < killedMs && killedMs < failedMs) ||
          (sentMs < readyMs && Math.min(...killsMs) < failedMs && failedMs - sentMs >= WAIT_MS_MIN),
      )
    const unexplained = shop.visitors.failures.filter((failure) => !isExplained(failure))
    assert.deepEqual(unexplained, [], JSON.stringify({ unexplained, outages }))
    return { mayRepeatLines: true }
  })
}

async function underVisitors(
  cleanup: Cleanup,
  variant: Variant,
  work: (shop: Shop, step: Step) => Promise<{ mayRepeatLines: boolean }>,
): Promise<string> {
  const shop = await openShop(cleanup, { ...variant, megabytes: MEGABYTES })
  const { visitors, places } = shop
  const report = [`Seed ${SEED}, ${MEGABYTES} MB`]
  try {
    const { mayRepeatLines } = await work(shop, async (name, operation) => {
      report.push(`${new Date().toISOString()} ${name} (site on ${places.web}, database on ${places.db})`)
      const { failed, gapMs } = await visitors.during(() => operation().then(shop.settled))
      report.push(`  ${failed} failed orders, longest gap ${(gapMs / 1_000).toFixed(1)} s`)
    })
    await visitors.leave()
    assert.equal((await visitors.ask('/uploads')).body, String(MEGABYTES))
    await checkRows(shop)
    await shop.run(['stop', 'shop'])
    await eventually(
      async () => [...shop.journal.running(), variant.engine?.docker('ps', '--quiet')].filter(Boolean),
      (orphans) => orphans.length === 0,
    )
    await checkLines(shop, mayRepeatLines)
    return [...report, ...visitors.failures.map(({ number, reason }) => `Order ${number}: ${reason}`)].join('\n')
  } catch (error) {
    for (const [name, node] of Object.entries(shop.nodes))
      console.log(`# ${name}\n${node.log().slice(-LOG_CHARACTERS)}`)
    console.log(report.join('\n'))
    throw error
  }
}

/** Every order that succeeded is stored once, one that failed at most once, and every job that a worker began is finished. */
async function checkRows({ visitors, journal }: Shop): Promise<void> {
  const jobs = journal.entries('job').map(({ job }) => job)
  const list = async (): Promise<string[]> => (await visitors.ask('/list')).body.split('\n')
  await eventually(
    async () => [...new Set(jobs).difference(new Set(await list()))],
    (lost) => lost.length === 0,
  )
  const stored = Map.groupBy(await list(), Number)
  const wrong = upTo(visitors.placed).filter((order) => {
    const times = stored.get(order)?.length ?? 0
    return times > 1 || (times === 0 && !visitors.failures.some(({ number }) => number === order))
  })
  assert.deepEqual(wrong, [], 'orders were lost or applied twice')
}

/** @param mayRepeat a crash repeats the lines that its node had stored but not yet committed */
async function checkLines({ run, journal }: Shop, mayRepeat: boolean): Promise<void> {
  const read = async () => {
    const text = await run(['logs', 'shop', '--grep', 'line', '--limit', '100000'])
    const byProcess = Map.groupBy(text.matchAll(/\bline (\w+) (\d+)/g), ([, id]) => id)
    return journal.entries('exit').flatMap(({ id, lines }) => {
      const times = Map.groupBy(byProcess.get(id) ?? [], ([, , number]) => Number(number))
      const missing = upTo(lines).filter((number) => !times.has(number))
      const repeated = upTo(lines).filter((number) => !mayRepeat && (times.get(number)?.length ?? 0) > 1)
      return missing.length + repeated.length > 0
        ? { id, lines, missing: missing.join(), repeated: repeated.join() }
        : []
    })
  }
  assert.deepEqual(await eventually(read, (wrong) => wrong.every(({ missing }) => missing === '')), [])
}

function upTo(last: number): number[] {
  return Array.from({ length: last }, (_, index) => index + 1)
}

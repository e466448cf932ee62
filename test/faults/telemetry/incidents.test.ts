/*
 * Causes each incident alone, and the pairs that the seed picks, each in a project of its own. P2P_TEST_INCIDENTS=all runs every pair,
 * and a pattern such as `lock.crawler` runs the cases that match. Both also print each case's history.
 *
 * A full disk would affect all projects, and a blocked migration fails its deploy instead of raising a problem. They are tested in
 * database-fills-disk.test.ts and blocked-rollouts.test.ts.
 */
import assert from 'node:assert/strict'
import { messageOf } from '../../../src/base/errors.ts'
import { randomInt, shuffle } from '../../../src/base/random.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { signIn } from '../../e2e/support/node-api.ts'
import { type Cleanup, eventually } from '../../e2e/support/node-process.ts'
import { startVisitedNode } from '../../e2e/support/visited-node.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { SEED } from '../../support/seed.ts'
import { keepVisiting } from '../support/impatient-visitors.ts'
import { CRAWLER, type Incident, INCIDENTS, SITE_INCIDENTS } from '../support/incidents/incidents.ts'
import { OnCall, type OnCallNeeds, pollProblems } from '../support/incidents/on-call.ts'
import { openShop, type Shop, type VisitedNode } from '../support/incidents/shop.ts'
import { scenario } from '../support/scenario.ts'

const WANTED = process.env['P2P_TEST_INCIDENTS']?.replace(/^all$/, '')
const SEEDED_PAIRS = 3
const PROJECTS_AT_ONCE = 13
const DEPLOYS_AT_ONCE = 4
/** These give the route a past, and show that the first deploy has worked. */
const EARLIER_VISITORS = 30

interface Case {
  title: string
  project: string
  incidents: ReadonlyMap<string, Incident>
  instances: number
  /** Visitors who give up turn a slow route into a failing one. */
  timeoutMs: number
  /** A late repair gives the incident time to cause other problems. */
  reactionMs: number
}

/** A case's circumstances depend only on the seed, so it can be replayed alone. */
function chooseCases(): Case[] {
  const random = new SimulatedRandom(SEED)
  const either = (first: number, second: number): number => (randomInt(random, 2) === 0 ? first : second)
  const singles = Object.entries(INCIDENTS).map((single) => [single])
  const pairs = Object.entries(SITE_INCIDENTS).flatMap((first, index, all) =>
    all.slice(index + 1).map((second) => [first, second]),
  )

  const cases = [...singles, ...shuffle(random, pairs)].map((entries, index) => ({
    title: entries.map(([name]) => name).join('+'),
    project: `shop${index}`,
    incidents: new Map(entries),
    instances: either(1, 2),
    timeoutMs: either(11_000, 30_000),
    reactionMs: either(0, 75_000),
  }))
  if (WANTED === undefined) return cases.slice(0, singles.length + SEEDED_PAIRS)
  return cases.filter(({ title }) => new RegExp(WANTED).test(title))
}

function batchesOf<T>(items: readonly T[], size: number): T[][] {
  return [...Map.groupBy(items, (_, index) => Math.floor(index / size)).values()]
}

/** Prints the outcome, so that one failure does not hide the others. */
async function runCase(cleanup: Cleanup, needs: Omit<OnCallNeeds, 'areVisitorsServed'>, given: Case) {
  const { node, shop } = needs
  const { title, incidents, instances, timeoutMs, reactionMs } = given
  const headers = { accept: 'text/html' }
  const { areServed } = keepVisiting(cleanup, { ...shop.page, headers, timeoutMs })
  await eventually(() => areServed(EARLIER_VISITORS), Boolean)

  for (const incident of incidents.values()) await incident.cause(shop)
  const onCall = new OnCall({ ...needs, areVisitorsServed: areServed }, incidents)

  let failure: string | undefined
  try {
    await onCall.resolve(reactionMs)
    if (!incidents.values().some(({ restartedBy }) => restartedBy === 'node')) assertNoTermination(node, shop)
  } catch (error) {
    failure = `FAILED: ${messageOf(error)}`
  }

  const circumstances = `count ${instances}, timeout ${timeoutMs / 1_000} s, reaction ${reactionMs / 1_000} s`
  const times = [...onCall.times].map(([step, seconds]) => `${step} ${seconds} s`).join(', ')
  const history = failure !== undefined || WANTED !== undefined ? onCall.history : []
  console.log([`${title} (${circumstances}): ${failure ?? times}`, ...history].join('\n    '))
  return { title, times, hasPassed: failure === undefined }
}

function assertNoTermination({ cluster }: VisitedNode, { name }: Shop): void {
  const termination = new RegExp(`Terminating service.*${name}-.*`).exec(cluster.coordinator.output())
  assert.equal(termination?.[0], undefined)
}

async function runTogether(cleanup: Cleanup, cases: readonly Case[]) {
  // Linux divides the CPU between sessions. Each service has its own, so the node must not share one with the visitors.
  const start = { prefix: ['setsid', 'setpriv', '--pdeathsig', 'TERM'] }
  const node = await startVisitedNode(cleanup, { start })
  await node.run('gateways', 'add', 'c1', '--trust-proxy', CRAWLER.proxy)
  const { url, operatorFile } = node.cluster
  const nextProblems = pollProblems({ ...(await signIn(url, operatorFile)), url })

  // The visitors come only after the last deploy, whose load would otherwise become part of their routes' past.
  const shops: Shop[] = []
  const open = ({ project, instances, incidents: [first] }: Case) =>
    openShop(cleanup, node, { name: project, instances, ...first?.[1].needs })
  for (const batch of batchesOf(cases, DEPLOYS_AT_ONCE)) shops.push(...(await Promise.all(batch.map(open))))

  return Promise.all(shops.map((shop, index) => runCase(cleanup, { node, nextProblems, shop }, cases[index] as Case)))
}

scenario('incidents', 'the first problem names the cause or calls it unknown, and its remedy ends it', async () => {
  const cases = chooseCases()
  assert.notEqual(cases.length, 0, 'P2P_TEST_INCIDENTS matches no case')

  const results = []
  for (const batch of batchesOf(cases, PROJECTS_AT_ONCE))
    results.push(...(await withCleanup((cleanup) => runTogether(cleanup, batch))))

  const failed = results.filter(({ hasPassed }) => !hasPassed).map(({ title }) => title)
  assert.deepEqual(failed, [], `With seed ${SEED}, these cases failed: ${failed.join(', ')}`)
  return results.map(({ title, times }) => `${title}: ${times}`).join('; ')
})

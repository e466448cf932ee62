import assert from 'node:assert/strict'
import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { test } from 'node:test'
import type { Host } from '../../../../src/gateway/contract/gateway-admin.ts'
import { collectMissStreaks } from '../../../../src/gateway/coordinator/collect-routes.ts'
import { TrialWorld } from './trial-world.ts'

const SHOP = { name: 'shop.example', path: '/', service: 'web' } as Host
const OWN_PAGE = { host: 'shop.example', referer: 'http://shop.example/' }

interface Visit {
  url: string
  method?: string
  headers?: object
  /** With 499, the client leaves without a response. */
  status?: number
  waitS?: number
  client?: number
}
type Visits = Visit | ((turn: number) => Visit)

/** Sends 30 requests from five clients, each beside one that succeeds. */
async function browse(world: TrialWorld, visits: Visits): Promise<void> {
  for (let turn = 0; turn < 30; turn++) {
    const visit = typeof visits === 'function' ? visits(turn) : visits
    await send(world, { client: turn % 5, ...visit })
    await send(world, { url: '/other' })
    await world.run(2)
  }
}

async function send(world: TrialWorld, { status = 200, waitS = 0, client = 0, ...fields }: Visit): Promise<void> {
  const request = Object.assign(new IncomingMessage(new Socket()), { method: 'GET', ...fields })
  const response = new ServerResponse(request)
  world.traffic.began(SHOP, request, response, `203.0.113.${client}`)
  world.traffic.forwarded(response, 'w1', [])
  await world.run(waitS)
  if (status !== 499) response.writeHead(status).end()
  response.emit('close')
}

async function deployBetween(before: Visits, after: Visits): Promise<TrialWorld> {
  const world = await TrialWorld.open()
  await browse(world, before)
  await world.run(5)
  await world.change()
  await browse(world, after)
  assert.deepEqual([world.blamed, world.undone, world.sites.regressions()], [[], [], []])
  return world
}

function problemOf({ sites }: TrialWorld): string {
  return sites
    .findings()
    .map(({ severity, cause, detail, remedy }) => `${severity} ${cause}: ${detail} ${remedy}`)
    .join()
}

test('a route that hangs after ten views is an error until it responds again', async () => {
  const world = await deployBetween({ url: '/' }, (turn) => ({
    url: '/',
    ...(turn >= 10 && { status: 499, waitS: 5 }),
  }))
  await world.electLeader()
  await world.run(600)
  assert.match(problemOf(world), /^error route-regressed: Since revision 2, .*GET \/,.*20 of 20.*p2p rollback shop$/)

  await browse(world, { url: '/' })
  assert.equal(problemOf(world), '')
})

test('a route that now returns 4xx is a warning that ends with the trial', async () => {
  for (const visit of [
    { url: '/about', status: 404 },
    { method: 'POST', url: '/checkout', status: 422 },
  ]) {
    const world = await deployBetween({ ...visit, status: 200 }, visit)
    assert.match(
      problemOf(world),
      RegExp(`^warning.*revision 2.*${visit.url} returns ${visit.status}.*intended.*rollback`),
    )

    await world.run(510)
    await browse(world, visit)
    assert.equal(problemOf(world), '')
  }
})

test('a script or a fetch that is newly missing is a warning until the next change ends that', async () => {
  for (const url of ['/assets/home-C2Z9WVP0.js', '/undefined/items.json']) {
    const world = await deployBetween({ url: '/' }, { url: `${url}?key=secret`, status: 404, headers: OWN_PAGE })
    assert.match(problemOf(world), RegExp(`^warning.*revision 2.*own pages request GET ${url}, which`))

    await world.change()
    await world.run(6)
    assert.equal(problemOf(world), '')
  }
})

const PAGE = { url: '/page' }
const MISSING = { url: '/a-B3x.js', status: 404, headers: OWN_PAGE }
const HARMLESS: Record<string, [before: Visits, after: Visits]> = {
  'a long poll': [
    { ...PAGE, waitS: 5 },
    { ...PAGE, status: 499, waitS: 5 },
  ],
  'leaving at once': [PAGE, { ...PAGE, status: 499 }],
  'a login': [PAGE, { ...PAGE, status: 401 }],
  'a rate limit': [PAGE, { ...PAGE, status: 429 }],
  'one client': [PAGE, { ...PAGE, status: 404, client: 1 }],
  'a form that is often invalid': [PAGE, (turn) => ({ ...PAGE, status: turn % 4 ? 422 : 200 })],
  'a scanner': [{ url: '/app.js' }, (turn) => ({ url: turn % 2 ? '/.env' : '/config.js', status: 404 })],
  'an old tab of each client': [PAGE, (client) => ({ ...MISSING, client })],
  'a script that was always missing': [MISSING, MISSING],
  'a page that vanished earlier': [(turn) => ({ ...PAGE, status: turn < 20 ? 200 : 404 }), { ...PAGE, status: 404 }],
}
for (const [name, [before, after]] of Object.entries(HARMLESS))
  test(`${name} raises no problem`, async () => assert.equal(problemOf(await deployBetween(before, after)), ''))

test('the leader adds up the streaks of its gateways, and leaves out an older gateway', async () => {
  const streak = { route: 'GET /', status: 404, count: 4, successes: 0, sinceMs: -9, lastMs: -1, watchedSinceMs: -99 }
  const ask = async (id: string) =>
    id === 'old' ? { routes: [] } : { streaks: [{ ...streak, failedClients: [[id, 1]] }] }
  const [sum] = await collectMissStreaks(['a', 'b', 'old'], ask, () => 100)
  assert.deepEqual([sum?.count, sum?.sinceMs, sum?.failedClients?.length], [8, 91, 2])
})

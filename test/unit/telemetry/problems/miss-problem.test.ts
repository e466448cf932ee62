import assert from 'node:assert/strict'
import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { test } from 'node:test'
import { collectMisses } from '../../../../src/gateway/coordinator/collect-routes.ts'
import { paragraphOf } from '../../../../src/telemetry/problems/finding-text.ts'
import { SHOP, TrialWorld } from './trial-world.ts'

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
  world.traffic.forwarded(response, 'w1')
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
    .map((each) => `${each.severity} ${each.cause}: ${paragraphOf(each)} ${each.remedy}`)
    .join()
}

const HANGS_LATER: Visits = (turn) => ({ url: '/', ...(turn >= 10 && { status: 499, waitS: 5 }) })

test('a route that hangs after ten views is an error until it responds again', async () => {
  const world = await deployBetween({ url: '/' }, HANGS_LATER)
  await world.electLeader()
  await world.run(600)
  assert.match(problemOf(world), /^error route-regressed: Since revision 2, .*GET \/,.*20 of 20.*p2p rollback shop$/)

  await browse(world, { url: '/' })
  assert.equal(problemOf(world), '')
})

test('a route that hangs long after its deploy says that the revision worked at first', async () => {
  const world = await deployBetween({ url: '/' }, { url: '/' })
  await browse(world, HANGS_LATER)
  assert.match(problemOf(world), /Since revision 2, .*worked at first, so the cause may be elsewhere/)
})

test('a first revision is not blamed for a route that begins to hang', async () => {
  const world = await TrialWorld.open(0)
  await browse(world, { url: '/' })
  await browse(world, HANGS_LATER)
  assert.doesNotMatch(problemOf(world), /revision/)
})

test('a route that now returns 4xx is a warning that ends with the trial', async () => {
  for (const visit of [
    { url: '/about', status: 404 },
    { method: 'POST', url: '/checkout', status: 422 },
    { url: '/account', status: 401 },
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
const OFTEN_INVALID: Visits = (turn) => ({ ...PAGE, status: turn % 4 ? 422 : 200 })
const SOME_SIGNED_IN: Visits = (turn) => ({ ...PAGE, status: turn % 2 ? 401 : 200 })
const HARMLESS: Record<string, [before: Visits, after: Visits]> = {
  'a long poll': [
    { ...PAGE, waitS: 5 },
    { ...PAGE, status: 499, waitS: 5 },
  ],
  'leaving at once': [PAGE, { ...PAGE, status: 499 }],
  'a login that was always needed': [SOME_SIGNED_IN, SOME_SIGNED_IN],
  'a rate limit': [PAGE, { ...PAGE, status: 429 }],
  'one client': [PAGE, { ...PAGE, status: 404, client: 1 }],
  'a form that is often invalid': [OFTEN_INVALID, OFTEN_INVALID],
  'a scanner': [{ url: '/app.js' }, (turn) => ({ url: turn % 2 ? '/.env' : '/config.js', status: 404 })],
  'an old tab of each client': [PAGE, (client) => ({ ...MISSING, client })],
  'a script that was always missing': [MISSING, MISSING],
  'a page that vanished earlier': [(turn) => ({ ...PAGE, status: turn < 20 ? 200 : 404 }), { ...PAGE, status: 404 }],
}
for (const [name, [before, after]] of Object.entries(HARMLESS))
  test(`${name} raises no problem`, async () => assert.equal(problemOf(await deployBetween(before, after)), ''))

/** Deploys between two minutes of page views. @param after what a page requests in the new version */
async function viewPages(after: Visit[], clients = 5, revision = {}): Promise<string> {
  const world = await TrialWorld.open()
  const view = (requests: Visit[]): Promise<void> =>
    world.run(80, (passedS) => {
      const client = `203.0.113.${passedS % clients}`
      world.visit('/', 200, client, { headers: { accept: 'text/html' } })
      for (const { url, headers = OWN_PAGE } of [{ url: '/app.js' }, ...requests])
        world.visit(url, 200, client, { headers })
    })

  await view([{ url: '/api/products' }])
  await world.change(revision)
  await view(after)
  assert.deepEqual(world.blamed, [])
  return problemOf(world)
}

test('a page whose scripts no longer request anything is a warning', async () => {
  const blank = /^warning.*revision 2, browsers load GET \/, but no longer.*console.*before, 0 of.*rollback/
  assert.match(await viewPages([]), blank)
  assert.match(await viewPages([{ url: '/manifest.json', headers: { 'sec-fetch-dest': 'manifest' } }]), blank)
})

test("a page whose API has moved, one client's views, and a rollback raise no problem", async () => {
  assert.equal(await viewPages([{ url: '/v2/items' }]), '')
  assert.equal(await viewPages([{ url: '/items', headers: { ...OWN_PAGE, host: 'api.shop.example' } }]), '')
  assert.equal(await viewPages([], 1), '')
  assert.equal(await viewPages([], 5, { kind: 'rollback', rollbackTo: 1 }), '')
})

test('the leader merges the misses of its gateways, and leaves out one whose response is invalid', async () => {
  const series = (toMs: number) => ({
    route: 'GET /',
    status: 404,
    slots: [{ fromMs: -9, toMs, requests: 4, failures: 4 }],
  })
  const ask = async (id: string) => (id === 'bad' ? {} : { misses: [series(id === 'a' ? -1 : -2)] })
  const merged = await collectMisses(['a', 'b', 'bad'], ask, () => 100)
  assert.deepEqual(
    merged.map(({ slots }) => slots.map(({ toMs }) => toMs)),
    [[98, 99]],
  )
})

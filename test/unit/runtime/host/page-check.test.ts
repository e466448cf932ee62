import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pagesOf } from '../../../../src/base/services/pages.ts'
import { checkPage } from '../../../../src/runtime/host/pages/check-page.ts'
import { pageResult } from '../../../../src/runtime/host/pages/page-result.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { visitOf } from '../../../support/visited-site.ts'

type StatusAt = (atMs: number) => number | undefined

/** @returns the new version's last status, and the previous one's if that works */
async function outcomeOf(fresh: StatusAt, old: StatusAt) {
  const clock = new SimulatedClock()
  const beganMs = clock.nowMs()
  const outcome = checkPage(clock, {
    isListed: false,
    visit: async () => visitOf({ status: fresh(clock.nowMs() - beganMs) }),
    previous: async () => visitOf({ status: old(clock.nowMs() - beganMs) }),
    limits: { errorMs: 8_000, startMs: 45_000 },
    signal: new AbortController().signal,
  })
  await clock.run(60_000)
  const { visit, before } = await outcome
  return [visit.status, before?.status]
}

const works: StatusAt = () => 200
const fails: StatusAt = () => 500

test('a slow start passes, and so does an outage that begins during the check', async () => {
  const slow: StatusAt = (atMs) => (atMs < 20_000 ? undefined : atMs < 30_000 ? 503 : atMs < 35_000 ? 500 : 200)
  assert.deepEqual(await outcomeOf(slow, works), [200, undefined])
  assert.deepEqual(await outcomeOf(fails, (atMs) => (atMs < 7_900 ? 200 : 500)), [500, undefined])
})

test('a version that fails or hangs is found, even if the previous one fails once', async () => {
  assert.deepEqual(await outcomeOf(fails, (atMs) => (atMs === 0 ? 500 : 200)), [500, 200])
  assert.deepEqual(await outcomeOf(() => undefined, works), [undefined, 200])
})

test('a rate limit that the retries run into does not count as a recovery', async () => {
  assert.deepEqual(await outcomeOf((atMs) => (atMs < 1_000 ? 500 : 429), works), [500, 200])
})

test('pages are requested as the gateway would pass them on', () => {
  const hosts = [{ host: 'a.example' }, { host: 'a.example/api', port: 'api', stripPrefix: true }]
  const requests = (site: Parameters<typeof pagesOf>[0]) =>
    pagesOf(site).map(({ url, port, path }) => `${url} ${port ?? 'web'} ${path}`)
  assert.deepEqual(requests({ hosts }), ['a.example/ web /', 'a.example/api api /'])
  assert.deepEqual(requests({ hosts, check: ['/apiary', '/api?x'] }), [
    'a.example/apiary web /apiary',
    'a.example/api?x api /?x',
  ])
  assert.deepEqual(requests({ hosts: [], check: ['/up'] }), ['localhost/up web /up'])
  const routes = [...hosts, { host: 'a.example/blog', service: 'blog' }]
  assert.deepEqual(requests({ hosts, routes, check: ['/', '/blog/1'] }), ['a.example/ web /'])
  assert.deepEqual(requests({ hosts, check: false }), [])
})

test('a result says what the check could not see', () => {
  const [page] = pagesOf({ hosts: [{ host: 'a.example', hasLogin: true }] })
  const evidence = { lines: [], mask: (text: string) => text }
  assert.match(pageResult(page!, visitOf({ status: 500 }), evidence).text, /sends no X-P2P-User/)
  assert.equal(
    pageResult(page!, visitOf({ status: 400, contentType: 'application/json' }), evidence).verdict,
    'warning',
  )
})

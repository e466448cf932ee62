import assert from 'node:assert/strict'
import type { RequestListener } from 'node:http'
import { test } from 'node:test'
import { brotliCompressSync, deflateRawSync, gzipSync } from 'node:zlib'
import { ASSETS_MAX, isWorse } from '../../../../src/base/services/page-state.ts'
import { pageResult } from '../../../../src/runtime/host/pages/page-result.ts'
import { type Answer, type Answers, HOME, startSite } from '../../../support/visited-site.ts'

const HTML = { 'content-type': 'text/html' }
const SCRIPT: Answer = [200, { 'content-type': 'text/javascript' }, 'void 0']
const tags = (...paths: string[]): string => paths.map((path) => `<script src="${path}"></script>`).join('')
const page = (...paths: string[]): Answer => [200, HTML, `<!doctype html>${tags(...paths)}`]
const redirect = (location: string): Answer => [302, { location }]
const cutOff: RequestListener = (_request, response) =>
  response.writeHead(200).write('The start', () => response.destroy())

test('a page or a script that answers 503 with Retry-After is paused, and not broken', async (t) => {
  const { visit } = await startSite(t)
  const before = await visit({ '/': page('a.js'), '/a.js': SCRIPT })
  const paused: Answer = [503, { 'retry-after': '3600' }]

  assert.equal(isWorse(await visit({ '/': paused }), before, true), false)
  assert.equal(isWorse(await visit({ '/': page('a.js'), '/a.js': paused }), before, true), false)
  assert.equal(isWorse(await visit({ '/': [503] }), before, true), true)
})

test('each breakage of a first view is found and named, but only if it is new', async (t) => {
  const { visit } = await startSite(t)
  const before = await visit({ '/': page('a.js'), '/a.js': SCRIPT })
  const breakages: [Answers, RegExp][] = [
    [{ '/': redirect('/login?token=1'), '/login': [500] }, /^responds with 500 after a redirect to \/login,/],
    [{ '/': redirect('/login') }, /404 after a redirect/],
    [{ '/': redirect('/a'), '/a': redirect('/') }, /in a loop/],
    [{ '/': ({ url }, response) => response.writeHead(302, { location: `/?next=${url}` }).end() }, /in a loop/],
    [{ '/': redirect('http://localhost:1/') }, /visitors cannot reach/],
    [
      { '/': ({ headers }, response) => response.writeHead(302, { location: `http://${headers.host}:5000/` }).end() },
      /cannot reach/,
    ],
    [{ '/': redirect('https://undefined/login') }, /visitors cannot reach/],
    [{ '/': [200, HTML, '\n'] }, /empty body/],
    [{ '/': [200, { ...HTML, 'content-encoding': 'gzip' }, '<p>Not compressed'] }, /Content-Encoding is gzip/],
    [{ '/': cutOff }, /closed in the middle of the body/],
    [{ '/': page('a.js'), '/a.js': cutOff }, /a\.js does not respond \(the connection closed/],
    [{}, /404; the previous version sent 200/],
    [{ '/': page('a.js'), '/a.js': page() }, /script \/a\.js responds with an HTML page/],
    [{ '/': page('a.js'), '/a.js': redirect('/a.js') }, /a\.js redirects in a loop/],
    [{ '/': [200, { ...HTML, 'content-encoding': 'gzip' }, gzipSync(tags('a.js'))] }, /a\.js responds with 404/],
    [{ '/': [200, { 'content-encoding': 'br' }, brotliCompressSync(tags('a.js'))] }, /a\.js responds with 404/],
  ]

  for (const [answers, expected] of breakages) {
    const now = await visit(answers)
    assert.match(pageResult(HOME, now, { lines: [], mask: (text) => text, before }).text, expected)
    assert.deepEqual([isWorse(now, before, false), isWorse(now, now, false)], [true, false], String(expected))
  }
})

test('healthy changes pass, however unusual', async (t) => {
  const { visit, port } = await startSite(t)
  const before = await visit({ '/': page() })
  const changes: Answers[] = [
    { '/': [204] },
    { '/': [401] },
    { '/': [200, { refresh: '0; url=/start' }] },
    { '/': redirect('https://accounts.example/') },
    { '/': [200, { ...HTML, 'content-encoding': 'deflate' }, deflateRawSync('<p>Shop')] },
    { '/': [200, { ...HTML, 'content-encoding': 'gzip' }, gzipSync('<p>Shop').subarray(0, -4)] },
    { '/': redirect(`http://localhost:${port}/start`), '/start': page() },
    { '/': page('a.js'), '/a.js': [429] },
    { '/': page('a.php'), '/a.php': [200, HTML, 'void 0'] },
    { '/': page('a.js'), '/a.js': redirect('https://cdn.example/a.js') },
    Object.fromEntries(['', 1, 2, 3, 4, 5, 6].map((name, index) => [`/${name}`, redirect(`/${index + 1}`)])),
    {
      '/': ({ headers }, response) =>
        response.writeHead(headers.cookie === 'a=%20' ? 200 : 302, { location: '/in' }).end('ok'),
      '/in': [
        302,
        { location: '/', 'set-cookie': ['a=%20; Secure', 'b=1; Path=/in', 'c=1; Max-Age=0', 'd=1; Domain=b.example'] },
      ],
    },
  ]

  for (const answers of changes)
    assert.equal(isWorse(await visit(answers), before, true), false, JSON.stringify(answers))
})

test('an asset that was broken before may change its hash, and hides no other', async (t) => {
  const { visit } = await startSite(t)
  const before = await visit({ '/': page('old-Bx3_k9aQ.js?v=1', 'app.js'), '/app.js': SCRIPT })
  const isRefused = async (...paths: string[]) => isWorse(await visit({ '/': page(...paths) }), before, false)

  assert.equal(await isRefused('old-4f5a6b7c.js?v=2'), false)
  assert.equal(await isRefused('old-4f5a6b7c.js', 'old-8d9e0f1a.js'), true)
  assert.equal(await isRefused('app.js'), true)
})

test('each path is asked of its own service, and other sites are not asked', async (t) => {
  const { visit, asked } = await startSite(t)
  const routes = [{ host: 'shop.example/api', service: 'api', stripPrefix: true }, { host: 'shop.example/foreign' }]
  const elsewhere = ['/foreign/c.js', '//cdn.example/d.js', '//shop.example:81/e.js', 'data:,1', 'http://[']
  const now = await visit(
    { '/': page('/api/a.js', '/apiary.js', ...elsewhere), '/a.js': SCRIPT, '/apiary.js': SCRIPT },
    routes,
  )

  assert.deepEqual(asked, ['web /', 'api /a.js', 'web /apiary.js'])
  assert.deepEqual(now.brokenAssets, [])
})

test('a visit is bounded, whatever the page holds', async (t) => {
  const { visit, asked } = await startSite(t)
  const many = await visit({ '/': page(...Array.from({ length: 10_000 }, (_, index) => `${index}.js`)) })
  assert.deepEqual([asked.length, many.hasUncheckedAssets], [1 + ASSETS_MAX, true])

  await visit({ '/': redirect('/') })
  assert.equal(asked.length, 6)

  const compressed = { ...HTML, 'content-encoding': 'gzip' }
  const huge = await visit({ '/': [200, compressed, gzipSync('<div>'.repeat(4_000_000))] })
  assert.ok(String(huge.response.body).length < 3_000_000)
})

import assert from 'node:assert/strict'
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer, request as ask } from 'node:http'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { brotliDecompressSync, gunzipSync } from 'node:zlib'
import { isNamedByContent } from '../../../../src/base/services/hashed-name.ts'
import { openSite, type SiteOptions } from '../../../../src/service/web/site-files.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

interface Answer {
  status: number | undefined
  headers: NodeJS.Dict<string | string[]>
  body: Buffer
}
type Ask = (path: string, headers?: Record<string, string>, method?: string) => Promise<Answer>

/** Serves a folder with these files. */
async function serve(
  t: TestContext,
  files: Record<string, string>,
  options: Partial<SiteOptions> = {},
): Promise<{ folder: string; get: Ask }> {
  const folder = temporaryDirectory(t, 'p2p-site-')
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text)
  }
  symlinkSync('/etc/hostname', join(folder, 'link.txt'))
  const site = await openSite({ folder, serviceFolder: folder, fallback: undefined, ...options })
  const server = createServer((request, response) => {
    if (!site.answer(request, response)) site.answerMissing(request, response)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close())
  const { port } = server.address() as AddressInfo
  return {
    folder,
    // Avoid fetch, which normalises paths before sending them.
    async get(path, headers = {}, method = 'GET') {
      const [answer] = await once(ask({ port, path, headers, method, agent: false }).end(), 'response')
      return { status: answer.statusCode, headers: answer.headers, body: await buffer(answer) }
    },
  }
}

const text = ({ body }: Answer): string => body.toString()

test('serves a folder as a site, including files with unusual names', async (t) => {
  const { get } = await serve(t, {
    'index.html': 'home',
    'about.html': 'about us',
    'docs/index.html': 'the docs',
    ['Über uns.html'.normalize('NFD')]: 'umlauts',
    'img/Logo.PNG': 'a picture',
    'Preise & Größen.pdf': 'a price list',
    '.well-known/security.txt': 'Contact: mailto:security@shop.example',
  })
  assert.equal(text(await get('/')), 'home')
  assert.equal(text(await get('/?from=mail')), 'home')
  assert.equal(text(await get('/about')), 'about us')
  assert.equal(text(await get('/docs/')), 'the docs')
  assert.equal(text(await get(`/${encodeURIComponent('Über uns.html')}`)), 'umlauts')
  assert.equal(text(await get(`/${encodeURIComponent('Über uns'.normalize('NFD'))}`)), 'umlauts')
  assert.equal(text(await get(`/${encodeURIComponent('Preise & Größen.pdf')}`)), 'a price list')
  const contact = await get('/.well-known/security.txt')
  assert.deepEqual([contact.status, contact.headers['content-type']], [200, 'text/plain; charset=utf-8'])

  // Other spellings redirect to the canonical path.
  for (const [asked, address] of [
    ['/docs?a=1', '/docs/?a=1'],
    ['/About', '/about'],
    ['/about/', '/about'],
    ['/IMG/logo.png', '/img/Logo.PNG'],
    ['/%C3%BCber%20uns', '/%C3%9Cber%20uns'],
  ] as const) {
    const { status, headers } = await get(asked)
    assert.deepEqual([status, headers['location']], [308, address])
  }
})

test('serves nothing but the public files', async (t) => {
  const { get, folder } = await serve(t, {
    'index.html': 'home',
    '.env': 'SECRET=1',
    '.git/config': 'x',
    'manifest.json': '{"name":"docs","version":"1.0.0"}',
    'p2p-bundle.json': '{"files":[]}',
    'package.json': '{}',
    'docs/package.json': 'a file like others',
  })
  writeFileSync(`${folder}-beside.txt`, 'not of the site')
  t.after(() => rmSync(`${folder}-beside.txt`))
  const outside = `${folder.slice(folder.lastIndexOf('/') + 1)}-beside.txt`
  for (const path of [
    '/.env',
    '/%2eenv',
    '/.git/config',
    '/manifest.json',
    '/p2p-bundle.json',
    '/package.json',
    '/link.txt',
    `/../${outside}`,
    `/%2e%2e/${outside}`,
    `/..%2f${outside}`,
    `/docs/../../${outside}`,
    '//etc/hostname',
    '/%00',
    '/%',
    '/%ff',
  ]) {
    assert.equal((await get(path)).status, 404, path)
  }
  assert.equal(text(await get('/docs/package.json')), 'a file like others')
})

test('serves the site under the path of a host that has one', async (t) => {
  const { get } = await serve(t, { 'index.html': 'the docs', 'install/index.html': 'how to install' })
  const headers = { 'x-forwarded-prefix': '/docs' }
  assert.equal(text(await get('/docs/', headers)), 'the docs')
  assert.equal(text(await get('/docs/install/', headers)), 'how to install')
  assert.equal((await get('/docs?a=1', headers)).headers['location'], '/docs/?a=1')
  assert.equal((await get('/docs/Install', headers)).headers['location'], '/docs/install/')
})

test("serves the previous version's scripts to open pages", async (t) => {
  const before = await serve(t, { 'index.html': 'old', 'gone.html': 'old', 'app.4f5a6b7c.js': 'the old script' })
  const { get } = await serve(t, { 'index.html': 'new', 'app.9d8e7f6a.js': 'new' }, { earlierFolder: before.folder })
  assert.equal(text(await get('/app.4f5a6b7c.js')), 'the old script')
  assert.equal(text(await get('/')), 'new')
  assert.equal((await get('/gone')).status, 404)
})

test("serves a web app's manifest.json", async (t) => {
  const { get } = await serve(t, { 'index.html': 'home', 'manifest.json': '{"name":"My shop","start_url":"/"}' })
  assert.equal((await get('/manifest.json')).status, 200)
})

test('supports caching and range requests', async (t) => {
  const script = 'console.log("hello")\n'.repeat(200)
  const { get } = await serve(t, { 'app.4f5a6b7c.js': script, 'index.html': script, 'film.mp4': '0123456789' })
  const plain = await get('/')
  assert.deepEqual([plain.headers['cache-control'], text(plain)], ['no-cache', script])
  const known = await get('/', { 'if-none-match': String(plain.headers['etag']) })
  assert.deepEqual([known.status, known.body.length], [304, 0])
  const hashed = await get('/app.4f5a6b7c.js')
  assert.equal(hashed.headers['cache-control'], 'public, max-age=31536000, immutable')

  for (const [encoding, unpack] of [
    ['br', brotliDecompressSync],
    ['gzip', gunzipSync],
  ] as const) {
    const packed = await get('/', { 'accept-encoding': encoding })
    assert.deepEqual([packed.headers['content-encoding'], packed.headers['vary']], [encoding, 'accept-encoding'])
    assert.equal(unpack(packed.body).toString(), script)
    assert.notEqual(packed.headers['etag'], plain.headers['etag'])
    const again = { 'accept-encoding': encoding, 'if-none-match': String(packed.headers['etag']) }
    assert.equal((await get('/', again)).status, 304)
    const head = await get('/', { 'accept-encoding': encoding }, 'HEAD')
    assert.deepEqual([head.headers['content-length'], head.body.length], [String(packed.body.length), 0])
  }

  const part = await get('/film.mp4', { range: 'bytes=2-4' })
  assert.deepEqual([part.status, part.headers['content-range'], text(part)], [206, 'bytes 2-4/10', '234'])
  const stale = await get('/film.mp4', { range: 'bytes=2-4', 'if-range': '"of-an-earlier-version"' })
  assert.deepEqual([stale.status, text(stale)], [200, '0123456789'])
  assert.equal((await get('/film.mp4', { range: 'bytes=20-' })).status, 416)
})

test('serves a precompressed file if there is one', async (t) => {
  const { get } = await serve(t, { 'app.js': 'x'.repeat(2_000), 'app.js.br': 'packed by the build' })
  assert.equal(text(await get('/app.js', { 'accept-encoding': 'gzip, br' })), 'packed by the build')
  assert.equal((await get('/app.js')).body.length, 2_000)
})

test("responds to a missing file with 404.html or the app's fallback page", async (t) => {
  const site = await serve(t, { 'index.html': 'home', '404.html': 'lost?' })
  const lost = await site.get('/nowhere', { range: 'bytes=0-1' })
  assert.deepEqual([lost.status, text(lost), lost.headers['cache-control']], [404, 'lost?', 'no-cache'])
  assert.equal((await site.get('/', {}, 'POST')).status, 405)

  const app = await serve(t, { 'index.html': 'the app' }, { fallback: 'index.html' })
  assert.equal(text(await app.get('/users/jane.doe')), 'the app')
  assert.equal(text(await app.get('/files/plan.pdf', { accept: 'text/html,*/*' })), 'the app')
  // A missing script from an earlier version must not get the fallback page.
  assert.equal((await app.get('/assets/app.4f5a6b7c.js', { accept: '*/*' })).status, 404)
  await assert.rejects(serve(t, { 'index.html': '' }, { fallback: 'app.html' }), /app\.html not found/)
})

test('marks only content-hashed names as immutable', () => {
  const forever = [
    'main.4f5a6b7c.chunk.js',
    'assets/index-BxK3a9Zq.js',
    'main-5ZQX7K2T.js',
    '_next/static/x/_buildManifest.js',
    'logo.6ce24c58023cc2f8fd88.svg',
  ]
  const asked = [
    'index.html',
    'jquery-3.7.1.min.js',
    'report-20240115.pdf',
    'scan-2024dec1.jpg',
    'team-Summer24.jpg',
    'app-version2.js',
    'my-document.pdf',
    'style-original.css',
  ]
  assert.deepEqual([forever.filter((name) => !isNamedByContent(name)), asked.filter(isNamedByContent)], [[], []])
})

test('credentials and bundle manifests are not served, even if they were deployed', async (t) => {
  const hidden = ['id_rsa', 'prod.env', 'keys/service-account.json', 'old/p2p-bundle.json', 'admin/.htpasswd']
  const { get } = await serve(t, Object.fromEntries(hidden.map((path) => [path, 'secret'])))
  for (const path of hidden) {
    for (const spelling of [path, path.toUpperCase(), encodeURIComponent(path), `${path}/`]) {
      assert.equal((await get(`/${spelling}`)).status, 404, spelling)
    }
  }
})

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer, get, type IncomingMessage } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Duplex, duplexPair } from 'node:stream'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import send from 'send'
import { comparableStart, isServedPath } from '../../../../src/base/services/served-paths.ts'
import { connectToVolumeFiles } from '../../../../src/runtime/drivers/volume-files.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { fc } from '../../../support/fast-check.ts'

async function request(connection: Duplex, path: string, headers = {}) {
  const sent = get({ path, headers, createConnection: () => connection })
  const [response] = (await once(sent, 'response')) as [IncomingMessage]
  const body = await text(response)
  connection.destroy()
  return { status: response.statusCode, headers: response.headers, body }
}

/** Serves the folder `public` of a volume under /media. */
function servedVolume(t: TestContext) {
  const stateDirectory = mkdtempSync(join(tmpdir(), 'p2p-served-'))
  t.after(() => rmSync(stateDirectory, { recursive: true }))
  const folder = join(stateDirectory, 'services/web/data/files/public')
  mkdirSync(join(folder, 'sub'), { recursive: true })

  const spec = { name: 'web', manifest: { serve: { '/media': 'files/public' } } } as unknown as ServiceSpec
  const connect = () => connectToVolumeFiles({ stateDirectory, spec, onUnreadable: assert.fail })
  return { folder, fetch: (path: string, headers = {}) => request(connect(), `/media/${path}`, headers) }
}

test('no spelling of a path reaches a file that is hidden, linked or outside the folder', async (t) => {
  const { folder, fetch } = servedVolume(t)
  for (const path of ['file', 'sub/file']) writeFileSync(join(folder, path), 'public')
  for (const path of ['../file', '../../file', '.env']) writeFileSync(join(folder, path), 'private')
  symlinkSync('..', join(folder, 'up'))
  symlinkSync('../file', join(folder, 'link'))
  symlinkSync('loop', join(folder, 'loop'))
  execFileSync('mkfifo', [join(folder, 'pipe')])

  const names = ['file', 'sub', 'up', 'link', 'loop', 'pipe', '.env', '%2eenv', '..', '%2e%2e', '', '%', '%00']
  const pairs = names.flatMap((first) => names.map((second) => [first, second]))
  const paths = ['/', '%2f', '%5c'].flatMap((separator) => pairs.map((pair) => pair.join(separator)))
  for (const path of [...names, ...paths, 'x'.repeat(5_000)]) {
    const { status, body } = await fetch(path)
    assert.deepEqual([status, body], /^(sub\/)?file$/.test(path) ? [200, 'public'] : [404, 'Not Found\n'], path)
  }
})

test('a served folder that has become a link serves nothing', async (t) => {
  const { folder, fetch } = servedVolume(t)
  writeFileSync(join(folder, '../file'), 'private')
  rmSync(folder, { recursive: true })
  symlinkSync('.', folder)

  assert.equal((await fetch('file')).status, 404)
})

test('an uploaded page is a download that cannot run scripts', async (t) => {
  const { folder, fetch } = servedVolume(t)
  for (const name of ['a.html', 'b.HTM', 'c.svg', 'd.xhtml', 'Grüße 1.xml']) {
    writeFileSync(join(folder, name), '<script>alert(1)</script>')

    const { headers } = await fetch(`${encodeURIComponent(name)}?version=1`)
    assert.equal(headers['content-security-policy'], 'sandbox', name)
    assert.equal(headers['content-disposition'], 'attachment', name)
    assert.equal(headers['x-content-type-options'], 'nosniff', name)
  }
})

test('a browser keeps its copy until the file changes', async (t) => {
  const { folder, fetch } = servedVolume(t)
  writeFileSync(join(folder, 'a.png'), '')
  const { etag } = (await fetch('a.png')).headers
  assert.equal((await fetch('a.png', { 'if-none-match': etag })).status, 304)

  writeFileSync(join(folder, 'a.png'), 'second')
  assert.equal((await fetch('a.png', { 'if-none-match': etag })).body, 'second')
  assert.equal((await fetch('a.png', { 'if-range': etag, range: 'bytes=1-' })).body, 'second')
})

test('answers ranges as the file server of Express does', async (t) => {
  const { folder, fetch } = servedVolume(t)
  writeFileSync(join(folder, 'film'), '0123456789')
  const peer = createServer((incoming, response) => send(incoming, '/film', { root: folder }).pipe(response))
  const ranges = fc.oneof(
    fc.tuple(fc.nat(12), fc.nat(12)).map((ends) => ends.join('-')),
    fc.nat(12).map((start) => `${start}-`),
    fc.nat(10).map((length) => `-${length}`),
  )

  await fc.assert(
    fc.asyncProperty(ranges, async (range) => {
      const [client, accepted] = duplexPair()
      peer.emit('connection', accepted)
      const expected = await request(client, '/', { range: `bytes=${range}` })

      const actual = await fetch('film', { range: `bytes=${range}` })
      assert.equal(actual.status, expected.status)
      assert.equal(actual.headers['content-range'], expected.headers['content-range'])
      if (actual.status === 206) assert.equal(actual.body, expected.body)
    }),
  )
})

test('a gateway and a node agree on which paths are served', () => {
  const prefixes = ['/media/', `/${'a'.repeat(127)}/`]
  const parts = fc.array(fc.constantFrom(...prefixes, '/media', '/', '%2f', '?', 'é', 'a'), { maxLength: 4 })
  fc.assert(
    fc.property(parts, (each) => {
      const path = each.join('')
      assert.equal(isServedPath(prefixes, comparableStart(path)), isServedPath(prefixes, path))
    }),
  )
})

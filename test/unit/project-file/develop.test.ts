import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { join } from 'node:path'
import { suite, test, type TestContext } from 'node:test'
import { parseHost } from '../../../src/gateway/host-name.ts'
import { localFile, parseLocalFile } from '../../../src/project-file/develop/local-file.ts'
import { localHost, mainHostname } from '../../../src/project-file/develop/local-hosts.ts'
import { sourceService } from '../../../src/project-file/develop/source-service.ts'
import type { ServiceKeys } from '../../../src/project-file/project/service-keys.ts'
import { fc } from '../../support/fast-check.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

suite('local hosts', () => {
  const localHosts = (hosts: string[]): string[] => {
    const main = mainHostname({ web: { hosts } })
    return hosts.map((host) => localHost(host, main))
  }

  test('keep their subdomains and paths', () => {
    assert.deepEqual(
      localHosts(['www.Shop.example', 'shop.example./api', '*.shop.example', 'blog.example', '10.0.0.1']),
      ['www.localhost', 'localhost/api', '*.localhost', 'blog.example.localhost', 'ip-10-0-0-1-0.localhost'],
    )
  })

  test('are valid for a gateway, below localhost, and as distinct as the originals', () => {
    const name = fc.oneof(
      fc
        .tuple(
          fc.constantFrom('', '*.', 'www.', 'a.b.'),
          fc.constantFrom('shop.example', 'shop.test', 'bücher.example'),
        )
        .map((parts) => parts.join('')),
      fc.constantFrom('192.0.2.1', '[2001:db8::]', '[2001:db8::1]'),
    )
    const host = fc.tuple(name, fc.constantFrom('', '/api', '/api/v1')).map((parts) => parts.join(''))

    fc.assert(
      fc.property(fc.uniqueArray(host, { minLength: 1, maxLength: 8 }), (hosts) => {
        const parsed = localHosts(hosts).map(parseHost)
        for (const each of parsed) assert.match(each.name, /(^|\.)localhost$/)
        assert.equal(new Set(parsed.map((each) => JSON.stringify(each))).size, hosts.length)
      }),
    )
  })
})

suite('the local file', () => {
  const read = (text: string, machine = {}) =>
    localFile(parseLocalFile(text, 'p2p.yaml'), { sitePort: 3000, hasEngine: false, servers: [], ...machine })

  test('names every key that it drops', () => {
    const { file, notes } = read(`name: shop
undo: auto
services:
  web: { path: ., count: 3, label: { disk: ssd }, env: { URL: "https://{host:web}/a" } }
  off: { path: ., count: 0, env-file: live.env }
environments:
  local: { services: { off: { env-file: own.env } } }`)

    assert.equal(file.name, 'shop')
    assert.deepEqual(file.services, {
      web: { path: '.', env: { URL: 'http://{host:web}:3000/a' }, 'healthy-for': '0s' },
      off: { path: '.', count: 0, 'env-file': 'own.env', 'healthy-for': '0s' },
    })
    assert.deepEqual(notes, ['These keys apply only to a cluster: undo, count, label'])
  })

  test('uses another version of a database only if the requested one cannot run', () => {
    const versionWith = (machine: object) =>
      read('name: shop\nservices: { db: { database: "postgres:16" } }', machine).file.services['db']?.database

    assert.equal(versionWith({ servers: ['postgres:9.6', 'postgres:15.2', 'redis:7.0.1'] }), 'postgres:15')
    assert.equal(versionWith({ servers: ['postgres:16.1', 'postgres:17.2'] }), 'postgres:16')
    assert.equal(versionWith({ servers: ['postgres:15.2'], hasEngine: true }), 'postgres:16')
    assert.equal(versionWith({ servers: ['redis:7.0.1'] }), 'postgres:16')
  })
})

suite('a service in its source folder', () => {
  async function sourceOf(t: TestContext, files: Record<string, string>, keys: ServiceKeys = {}) {
    const root = realpathSync(temporaryDirectory(t))
    await writeFolder(root, files)
    return { root, source: sourceService(root, 'web', { path: '.', ...keys }, false) }
  }
  const script = (dev: string) => ({ 'package.json': JSON.stringify({ scripts: { dev } }) })

  const CASES: [files: Record<string, string>, keys: ServiceKeys, line: string | undefined, watch: unknown][] = [
    [script('next dev --turbo'), {}, 'npm run dev -- --hostname 127.0.0.1 --port {port}', false],
    [
      { ...script('vite'), 'pnpm-lock.yaml': '' },
      {},
      'pnpm run dev --host 127.0.0.1 --port {port} --strictPort',
      false,
    ],
    [script('nodemon app.js'), { command: 'npm start' }, 'npm run dev', false],
    [script('tsx app.ts'), {}, 'npm run dev', true],
    [script('vite'), { command: 'node worker.js' }, undefined, true],
    [script('vite'), { cron: '* * * * *' }, undefined, true],
    [{ ...script('vite'), 'manage.py': '' }, {}, 'python3 manage.py runserver 127.0.0.1:{port}', false],
    [{ 'go.mod': '', 'cmd/api/main.go': '' }, {}, 'go run ./cmd/api', true],
    [{ Dockerfile: '' }, { dev: 'air' }, 'air', false],
    [{}, { dev: { command: 'make run', watch: 'src' } }, 'make run', ['src']],
  ]
  for (const [files, keys, line, watch] of CASES) {
    test(`runs ${line ?? 'as in production'} for ${JSON.stringify([files, keys])}`, async (t) => {
      const { source } = await sourceOf(t, files, keys)
      assert.deepEqual([source?.line, source?.watch], [line, watch])
    })
  }

  test('stays a container if its app is unknown, or depends on the paths in its image', async (t) => {
    const known = { Dockerfile: '', ...script('vite') }
    assert.equal((await sourceOf(t, { Dockerfile: '' })).source, undefined)
    assert.equal((await sourceOf(t, known, { volumes: 'data:/data' })).source, undefined)
    assert.match((await sourceOf(t, known)).source?.notes.join('\n') ?? '', /runs without its image/)
  })

  test('finds the nearest packages first, and says where a volume cannot be mounted', async (t) => {
    const files = { 'api/.venv/pyvenv.cfg': '', 'venv/pyvenv.cfg': '', 'node_modules/.bin/x': '' }
    const { root, source } = await sourceOf(t, files, { path: 'api', volumes: 'media:public/media' })

    const expected = ['api/.venv/bin', 'venv/bin', 'node_modules/.bin'].map((path) => join(root, path))
    assert.deepEqual(source?.path, expected)
    assert.deepEqual(source.keys.volumes, ['media'])
    assert.match(source.notes.join('\n'), /writes to public\/media itself/)
  })
})

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { packFolder } from '../../../../dashboard/src/live/pack-folder.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import type { PackedBundle } from '../../../../src/bundles/archive/write-bundle.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** Packs a folder with these files. */
function pack(t: TestContext, path: string, files: Record<string, string>): Promise<PackedBundle> {
  const top = temporaryDirectory(t, 'p2p-pack-site-')
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(top, path, name)), { recursive: true })
    writeFileSync(join(top, path, name), text)
  }
  return packBundle(join(top, path), join(top, 'bundle'))
}

const PAGE = '<script type="module" src="./main.js"></script>'

test('treats a folder with a page and no manifest as a static site, including its main.js', async (t) => {
  const files = {
    'index.html': PAGE,
    'main.js': 'document.title = 1',
    // A web app manifest, which is meant for browsers.
    'manifest.json': '{"name":"My shop","start_url":"/"}',
    'package.json': '{"dependencies":{"not-installed":"1"}}',
    '.well-known/security.txt': 'Contact: mailto:a@shop.example',
  }
  const { manifest, digest } = await pack(t, 'Jürgens Seite', files)
  const { service, version, kind } = manifest
  assert.deepEqual(
    [service, version, kind, manifest.manifest.web],
    ['Jurgens-Seite', '0.0.0', 'process', { files: '.' }],
  )
  assert.deepEqual(manifest.files.map(({ path }) => path).sort(), Object.keys(files).sort())

  const chosen = Object.entries(files).map(([path, text]) => ({ path, file: new File([text], path) }))
  assert.equal((await packFolder('Jürgens Seite', chosen)).digest, digest, 'the dashboard produces the same bundle')
})

test('names a build output folder after its project', async (t) => {
  assert.equal((await pack(t, 'shop/dist', { 'index.html': '' })).manifest.service, 'shop')
  assert.equal((await pack(t, 'shop/site', { 'index.html': '' })).manifest.service, 'site')
})

test('packs only the site folder that the manifest specifies', async (t) => {
  const manifest = '{"name":"shop","version":"1.2.0","web":{"files":"dist","fallback":"index.html"}}'
  const source = { 'index.html': '<script src="/src/app.tsx"></script>', 'src/app.tsx': '', 'manifest.json': manifest }
  const { manifest: packed } = await pack(t, 'shop', { ...source, 'dist/index.html': '' })
  assert.deepEqual(
    packed.files.map(({ path }) => path),
    ['dist/index.html', 'manifest.json'],
  )
  await assert.rejects(pack(t, 'shop', source), /"dist" is listed under "web" .* does not exist.*Build the site first/)
})

test('rejects a site that has not been built', async (t) => {
  const source = { 'index.html': '<script type="module" src="/src/main.tsx"></script>', 'src/main.tsx': '' }
  await assert.rejects(pack(t, 'shop', source), /"index\.html" loads \/src\/main\.tsx, which browsers cannot run.*dist/)
})

test("keeps a service's main.js as the entry point when there is also a page", async (t) => {
  const files = { 'index.html': '', 'main.js': 'export class Run {}', 'package.json': '{"version":"1.0.0"}' }
  assert.equal((await pack(t, 'shop', files)).manifest.manifest.web, undefined)
})

test('a main.js for browsers is not a service, even if index.html does not name it', async (t) => {
  const files = {
    'index.html': '<script type="module" src="app.js"></script>',
    'app.js': "import { start } from './main.js'",
    'main.js': 'export function start() { document.title = 1 }',
    'package.json': '{"version":"1.0.0"}',
  }
  const { manifest, digest } = await pack(t, 'shop', files)
  assert.deepEqual(manifest.manifest.web, { files: '.' })
  assert.equal((await inDashboard(files)).digest, digest)

  const php = await pack(t, 'shop', { 'index.php': '<?php echo 1;', 'main.js': 'document.title = 1' })
  assert.equal(php.manifest.manifest.exec?.command, 'php')
  const bot = { ...files, 'main.js': "import { Client } from 'discord.js'" }
  await assert.rejects(pack(t, 'shop', bot), /discord\.js/)
})

test('a single-page app gets a hint about its routes, and its project is pointed to the build', async (t) => {
  const page = '<div id="root"></div>'
  assert.match(String((await pack(t, 'shop', { 'index.html': page })).notes), /"fallback":"index\.html"/)
  assert.doesNotMatch(String((await pack(t, 'shop', { 'index.html': '<h1>Shop</h1>' })).notes), /fallback/)
  const project = { 'index.html': '<script src="/src/main.jsx"></script>', 'dist/index.html': page }
  await assert.rejects(pack(t, 'shop', project), /Its built pages are in dist\. Deploy that folder/)
})

test('leaves configuration files out of a static site', async (t) => {
  const files = { 'index.html': '', 'config.yml': '', 'docker-compose.yml': '', 'admin/config.yml': '' }
  assert.match(
    String((await pack(t, 'shop', files)).notes),
    /left out of the site.*: config\.yml, docker-compose\.yml\./,
  )
})

test("runs a folder's only JAR unless the folder is a site", async (t) => {
  const { manifest } = await pack(t, 'shop', { 'shop.jar': 'PK', 'application.properties': '' })
  assert.deepEqual(manifest.manifest.exec?.args, ['-jar', 'shop.jar'])
  assert.equal(manifest.files.length, 2)
  assert.equal((await pack(t, 'shop', { 'shop.jar': 'PK', 'index.html': '' })).runs, 'files')
})

const inDashboard = (files: Record<string, string>) =>
  packFolder(
    'shop',
    Object.entries(files).map(([path, text]) => ({ path, file: new File([text], path) })),
  )

test('never publishes a page next to server code as a static site', async (t) => {
  const servers: Record<string, string>[] = [
    { 'server.js': '' },
    { 'api/v1/index.mjs': "import Fastify from 'fastify'\nFastify().listen()" },
    { 'chat.js': "require('node:http').createServer(handle).listen(80)" },
    { 'api/mail.js': 'export default function handler(req, res) {}' },
    { 'backend/shop.py': '\ufefffrom flask import Flask\r\n' },
    { 'run.py': 'class Handler(BaseHTTPRequestHandler):\n  def do_POST(self): pass' },
    { 'shop.rb': "require 'sinatra'" },
    { 'go.mod': 'module shop', 'cmd/shop/main.go': 'import "net/http"' },
    { 'lib/db.inc': '<?php', 'server.js': '' },
  ]
  for (const server of servers) {
    const files = { 'index.html': '', ...server }
    await assert.rejects(
      pack(t, 'shop', files),
      /has both index\.html and server code: .*set "exec"/,
      JSON.stringify(server),
    )
    await assert.rejects(inDashboard(files), /server code/)
  }
})

test('a static site may have tools, examples and scripts that mention servers', async (t) => {
  const example = "import express from 'express'\nexpress().listen(80)"
  const extras: Record<string, string>[] = [
    { 'package.json': '{"scripts":{"start":"http-server"}}', 'gulpfile.js': example },
    { 'package.json': '{"scripts":{"start":"node server.js"}}' },
    { 'assets/guide.4f5a6b7c.js': example, 'vendor.js': `${example}${' '.repeat(6_000)}` },
    { '_downloads/1/app.py': 'import flask' },
    { 'index.html': '<script type="py" src="./app.py"></script>', 'app.py': 'print(1)' },
    { 'api/client.js': "fetch('/books').then((res) => res.json())", 'sky.env': '\u0086\u0016\nSIZE=1' },
  ]
  for (const extra of extras) {
    const files = { 'index.html': '', ...extra }
    const { manifest, notes = [] } = await pack(t, 'shop', files)
    assert.deepEqual(
      manifest.files.map(({ path }) => path),
      Object.keys(files).sort(),
    )
    assert.match(notes[0] ?? '', /^shop is a static site, because it has index\.html and no server code/)
  }
})

test('a site that a manifest declares publishes server code only if "files" names it', async (t) => {
  const code = { 'index.html': '<form action="a.php">', 'a.php': '<?php', 'b.php': '<?php', 'server.js': '' }
  const { manifest } = await pack(t, 'shop', {
    'manifest.json': '{"web":{"files":"."},"files":[".","b.php"]}',
    ...code,
  })

  assert.deepEqual(
    manifest.files.map(({ path }) => path),
    ['b.php', 'index.html', 'manifest.json'],
  )
})

const PRIVATE_KEY = `-----BEGIN PRIVATE KEY-----\n${'A'.repeat(64)}\n`

test('excludes credentials from a static site', async (t) => {
  const secrets = {
    'db.env': 'PASSWORD=1\r\n',
    'gcp.json': JSON.stringify({ private_key: PRIVATE_KEY }),
    id_rsa: '',
    'prod.env': '',
    'service-account.json': '',
    'tls/site.pem': PRIVATE_KEY,
  }
  const { manifest, leftOut } = await pack(t, 'shop', { 'index.html': PRIVATE_KEY, 'id_rsa.pub': '', ...secrets })
  assert.deepEqual(
    manifest.files.map(({ path }) => path),
    ['id_rsa.pub', 'index.html'],
  )
  assert.deepEqual(leftOut, Object.keys(secrets))
  await assert.rejects(inDashboard({ 'index.html': '', ...secrets }), /db\.env appears to contain/)
})

test('packs a key that a program may need, with a warning unless "files" lists it', async (t) => {
  const program = (files?: string[]) =>
    pack(t, 'shop', {
      'tls.key': PRIVATE_KEY,
      id_rsa: '',
      'manifest.json': JSON.stringify({ exec: { command: 'a' }, files }),
    })
  assert.match(String((await program()).notes), /^Warning: tls\.key appears to contain a private key/)
  const { notes, manifest } = await program(['.', 'tls.key', 'id_rsa'])
  assert.deepEqual([notes, manifest.files.map(({ path }) => path)], [[], ['id_rsa', 'manifest.json', 'tls.key']])
})

test('excludes a .txt file that is only a key, but not one that quotes a key', async (t) => {
  const key = `${PRIVATE_KEY}-----END PRIVATE KEY-----\n`
  const secrets = {
    'chain.txt': key.replaceAll('PRIVATE KEY', 'CERTIFICATE') + key,
    'key.txt': key,
    'notepad.TXT': `\uFEFF${key.replaceAll('\n', '\r\n')}`,
  }
  const { leftOut } = await pack(t, 'shop', {
    'index.html': '',
    'before.txt': `For example:\n${key}`,
    'between.txt': `${key}or\n${key}`,
    'public.txt': key.replaceAll('PRIVATE', 'PUBLIC'),
    ...secrets,
  })
  assert.deepEqual(leftOut, Object.keys(secrets))
})

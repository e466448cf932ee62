import assert from 'node:assert/strict'
import { chmod } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { DeployError } from '../../../../src/base/errors.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { writeFolder } from '../../bundles/archive/support.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

type Folder = Readonly<Record<string, string>>

const scripts = (start: string, more: object = {}): string => JSON.stringify({ scripts: { start }, ...more })
const PROJECT = scripts('tool start', { dependencies: { kit: '1' } })
const KIT = {
  'node_modules/kit/package.json': JSON.stringify({ name: 'kit', version: '1.0.0', bin: { tool: 'cli.js' } }),
  'node_modules/kit/cli.js': '#!/usr/bin/env node\n',
}

const GUNICORN = 'gunicorn --bind 127.0.0.1:{port}'
const UVICORN = 'uvicorn --host 127.0.0.1 --port {port}'
const php = (root: string): string =>
  `php -S 127.0.0.1:{port} -t ${root} -d upload_max_filesize=1G -d post_max_size=1G {folder}/.p2p/router.php`
const shell = (line: string): string => `sh -c PATH="$PWD/node_modules/.bin:$PATH"; ${line}`
const SERVE = JSON.stringify({ scripts: { prestart: 'tool migrate', start: 'tool dev', serve: 'node a.js' } })
const EXPRESS = "const app = require('express')()\napp.listen(process.env.PORT)\n"
const VITE_PAGE = '<script type="module" src="/src/main.jsx"></script>'
const DJANGO = { 'manage.py': 'setdefault("DJANGO_SETTINGS_MODULE", "config.settings.local")', 'config/wsgi.py': '' }
const TWO_JARS = { 'target/a-1.9.jar': '', 'target/a-1.10.jar': '', 'target/a-1.10-sources.jar': '' }

/** Packs the folder `shop`. A `!` before a path makes the file executable. */
async function packed(t: TestContext, files: Folder, folder = 'shop') {
  const top = temporaryDirectory(t)
  const isProgram = (path: string): boolean => path.startsWith('!')
  const named = Object.entries(files).map(([path, text]) => [path.replace('!', ''), text])
  await writeFolder(join(top, folder), Object.fromEntries(named) as Folder)
  for (const path of Object.keys(files).filter(isProgram)) await chmod(join(top, folder, path.slice(1)), 0o755)
  const { manifest, notes = [] } = await packBundle(join(top, folder), join(top, 'bundle'))
  const { exec, web, ports, permissions } = manifest.manifest
  const command = exec && [exec.command, ...exec.args].join(' ')
  const paths = manifest.files.map(({ path }) => path)
  return { manifest, notes, command, env: exec?.env, paths, web, ports, permissions }
}

test('runs framework projects and their build output without a manifest', async (t) => {
  const cases: [files: Folder, command: string][] = [
    [{ '.output/server/index.mjs': '' }, 'node .output/server/index.mjs'],
    [{ 'build/handler.js': '' }, 'node build'],
    [{ 'dist/server/entry.mjs': '' }, 'node dist/server/entry.mjs'],
    [
      { 'server.js': '', 'package.json': scripts('NODE_ENV=production node server.js --fast') },
      'node server.js --fast',
    ],
    [
      {
        'dist/main.js': '',
        'package.json': '{ "scripts": { "start": "nest start", "start:prod": "node dist/main" } }',
      },
      'node dist/main',
    ],
    [{ 'build/index.html': '', 'server.js': '', 'package.json': scripts('node server.js') }, 'node server.js'],
    [{ ...KIT, 'package.json': PROJECT }, './node_modules/.bin/tool start'],
    [
      { 'manage.py': "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'site1.settings')" },
      'gunicorn --bind 127.0.0.1:{port} site1.wsgi',
    ],
    [{ 'app.py': 'from flask import Flask\nweb = Flask(__name__)\n' }, 'gunicorn --bind 127.0.0.1:{port} app:web'],
    [{ 'app.py': 'from shop import app\n' }, `${GUNICORN} app:app`],
    [
      { 'app.py': 'import flask\ndef create_app(config=None):\n    app = flask.Flask(__name__)\n' },
      `${GUNICORN} app:create_app()`,
    ],
    [{ 'blog/__init__.py': 'from flask import Flask\ndef create_app():\n' }, `${GUNICORN} blog:create_app()`],
    [
      { 'blog.py': 'from app import create_app, db\napp = create_app()\n', 'app/__init__.py': 'import flask' },
      `${GUNICORN} blog:app`,
    ],
    [{ 'app.py': 'import dash\napp = dash.Dash()\nserver = app.server\n' }, `${GUNICORN} app:server`],
    [{ 'app.py': '\ufeffapp = Flask(__name__)\r\n' }, `${GUNICORN} app:app`],
    [{ 'requirements.txt': '', 'app/main.py': 'api = fastapi.FastAPI()' }, `${UVICORN} app.main:api`],
    [{ 'main.py': 'import fastapi\ndef create_app() -> FastAPI:\n' }, `${UVICORN} --factory main:create_app`],
    [
      { 'app.py': 'import streamlit as st\n' },
      'streamlit run app.py --server.address 127.0.0.1 --server.port {port} --server.headless true',
    ],
    [{ ...DJANGO, 'build/index.html': '', 'package.json': scripts('react-scripts start') }, `${GUNICORN} config.wsgi`],
    [{ Procfile: 'web: gunicorn "shop:make(1)" -w 2\r\nworker: celery\r\n' }, `${GUNICORN} shop:make(1) -w 2`],
    [
      { Procfile: 'web: uvicorn a:b --host 0.0.0.0 --port ${PORT:-8000}' },
      'uvicorn a:b --host 127.0.0.1 --port {port}',
    ],
    [{ Procfile: 'web: gunicorn -b :$PORT a:b' }, 'gunicorn -b 127.0.0.1:{port} a:b'],
    [{ Procfile: 'web: vendor/bin/heroku-php-apache2 site/', 'site/index.php': '' }, php('site')],
    [
      { ...DJANGO, Procfile: 'web: python manage.py migrate && gunicorn x' },
      shell('python3 manage.py migrate && gunicorn --bind 127.0.0.1:$PORT x'),
    ],
    [
      { Procfile: 'web: a; gunicorn x -b 0.0.0.0:$PORT ${port}' },
      shell('a; gunicorn x -b 127.0.0.1:$PORT ${brace}port}'),
    ],
    [
      { Procfile: 'web: npm run serve', 'package.json': SERVE, 'a.js': '', 'main.js': '', 'index.html': '' },
      'node a.js',
    ],
    [
      { Procfile: 'web: npm start', 'package.json': SERVE, 'build/handler.js': '' },
      shell('(tool migrate) && (tool dev)'),
    ],
    [{ Procfile: 'web: npm start', 'package.json': scripts('nodemon app.js'), 'app.js': '' }, 'node app.js'],
    [
      { ...KIT, Procfile: 'web: cross-env A=1 tool -H 0.0.0.0', 'package.json': PROJECT },
      './node_modules/.bin/tool -H 127.0.0.1',
    ],
    [{ Procfile: 'web: npm run other', 'package.json': SERVE }, shell('npm run other')],
    [{ 'package.json': `\ufeff${scripts('nodemon app.js')}`, 'app.js': '' }, 'node app.js'],
    [{ 'package.json': scripts('node main.js'), 'main.js': EXPRESS }, 'node main.js'],
    [{ 'package.json': scripts('node app.js'), 'app.js': EXPRESS, 'index.html': '' }, 'node app.js'],
    [
      { 'package.json': '{}', 'server.js': EXPRESS, 'index.html': VITE_PAGE, 'dist/client/index.html': '' },
      'node server.js',
    ],
    [{ 'index.html': '', 'forms/mail.php': '<?php' }, php('.')],
    [{ 'index.html': '', 'app.py': 'app = Flask(__name__)' }, `${GUNICORN} app:app`],
    [
      { ...TWO_JARS, 'pom.xml': '<parent><version>1.9</version></parent><version>1.10</version>' },
      'java -jar target/a-1.10.jar',
    ],
    [{ ...TWO_JARS, 'pom.xml': '<version>1.9</version>' }, 'java -jar target/a-1.9.jar'],
    [
      { 'build/libs/a.jar': '', 'build/libs/a-all.jar': '', 'build/libs/a-plain.jar': '' },
      'java -jar build/libs/a-all.jar',
    ],
    [{ 'main.py': 'app: FastAPI = FastAPI()\n' }, 'uvicorn --host 127.0.0.1 --port {port} main:app'],
    [{ 'index.php': '' }, php('.')],
    [{ 'public/index.php': '', 'index.php': '' }, php('public')],
    [{ 'go.mod': 'module example.com/front/v2\n', '!front': '' }, './front'],
    [{ 'target/shop-1.0.jar': '', 'target/original-shop-1.0.jar': '' }, 'java -jar target/shop-1.0.jar'],
  ]
  for (const [files, command] of cases) {
    const found = await packed(t, files)
    assert.equal(found.command, command)
    assert.deepEqual(
      [found.manifest.service, found.ports, found.web?.port, found.permissions?.net],
      ['shop', { http: 0 }, 'http', true],
    )
    assert.match(
      found.notes[0] ?? '',
      /^shop is an? .+, because .+\. Start command: ".+" \(override with "exec" in manifest\.json\)$/,
    )
  }
})

test("copies a Next.js app's static files next to its server, including in a monorepo", async (t) => {
  const built = { '.next/static/a.js': 'a', 'public/logo.svg': 'b', 'app/page.tsx': '' }
  for (const place of ['.next/standalone', '.next/standalone/apps/shop']) {
    const { command, env, paths } = await packed(t, { ...built, [`${place}/server.js`]: '' }, 'apps/shop')
    assert.equal(command, `node ${place}/server.js`)
    assert.equal(env?.['HOSTNAME'], '127.0.0.1')
    assert.deepEqual(paths, [`${place}/.next/static/a.js`, `${place}/public/logo.svg`, `${place}/server.js`])
  }
})

test('prefers the manifest over detection', async (t) => {
  const manifest = { name: 'front', version: '2.0.0', ports: { web: 8080 }, web: { login: 'viewer' } }
  const found = await packed(t, { 'index.php': '', 'manifest.json': JSON.stringify(manifest) })
  assert.deepEqual([found.manifest.service, found.manifest.version, found.ports], ['front', '2.0.0', { web: 8080 }])
  assert.deepEqual(found.web, { port: 'web', login: 'viewer' })
})

test('rejects an unbuilt project and explains how to build it', async (t) => {
  const cases: [files: Folder, remedy: RegExp][] = [
    [{ ...KIT, 'package.json': PROJECT.replace('tool start', 'tool dev') }, /npm run build/],
    [{ 'package.json': scripts('node dist/main') }, /npm run build/],
    [{ 'next.config.ts': '', 'package.json': scripts('next start') }, /a Next\.js app\. Build it \(npm run build\)/],
    [{ 'package.json': scripts('x'), 'dist/index.html': '' }, /Its built pages are in dist\. Deploy that folder/],
    [{ 'go.mod': 'module example.com/front\n' }, /go build -o front \./],
    [{ 'pom.xml': '', 'build/index.html': '' }, /mvn package/],
    [TWO_JARS, /several JARs \(target\/a-1\.10\.jar, target\/a-1\.9\.jar\)/],
    [{ 'app.py': 'print(1)' }, /defines no recognised web application/],
    [{ 'next.config.js': "module.exports = { output: 'export' }", '.next/BUILD_ID': '' }, /deploy the "out" folder/],
    [{ 'dist/shop/browser/index.html': '' }, /Its built pages are in dist\/shop\/browser/],
    [{ 'package.json': '{}', 'server.js': EXPRESS, 'index.html': VITE_PAGE }, /npm run build/],
    [
      { ...DJANGO, 'package.json': scripts('node a.js'), 'a.js': '' },
      /could be a Node\.js program .* or a Django site/,
    ],
    [{ ...DJANGO, Procfile: 'web: node gone.js' }, /Procfile's "web" line needs gone\.js/],
    [{ ...DJANGO, Procfile: 'web: python -m http.server $PORT' }, /would publish the whole folder/],
    [{ 'build.gradle.kts': '' }, /gradlew build/],
  ]
  for (const [files, remedy] of cases) {
    await assert.rejects(packed(t, files), (error: DeployError) => {
      assert.deepEqual([error.code, error.details['reason']], ['P2P_BUNDLE_FOLDER_INVALID', 'not-built'])
      assert.match(error.message, remedy)
      return true
    })
  }
})

test('does not guess at a start script that needs a shell', async (t) => {
  for (const start of ['node server.js && true', 'node $MAIN', 'unknown']) {
    await assert.rejects(
      packed(t, { 'package.json': scripts(start) }),
      /contains no main\.ts, manifest\.json, index\.html/,
    )
  }
})

test('rejects a monorepo root and lists the deployable folders', async (t) => {
  const files = { 'apps/web/index.html': '', 'backend/app.py': 'app = Flask(__name__)', 'docs/a.md': '' }
  await assert.rejects(packed(t, files), /These subfolders look deployable: backend, apps\/web\./)
})

test("uses a Procfile's release line unless the manifest overrides it or describes the program", async (t) => {
  const app = { ...DJANGO, Procfile: 'release: python manage.py migrate && python seed.py\r\nweb: gunicorn a:b\r\n' }
  const cases: [manifest: object | undefined, release: string | undefined, note: RegExp][] = [
    [undefined, 'python3 manage.py migrate && python3 seed.py', /^Release command from the Procfile: "python3 manage/],
    [{ release: 'make db' }, 'make db', /^Ignored Procfile entry: "release: .* overrides it$/],
    [{ exec: { command: 'gunicorn' } }, undefined, /^Ignored Procfile entry: "release: .* set "release" in manifest/],
  ]
  for (const [own, release, note] of cases) {
    const { manifest, notes } = await packed(t, { ...app, ...(own && { 'manifest.json': JSON.stringify(own) }) })
    assert.equal(manifest.manifest.release, release)
    assert.match(notes.filter((line) => /release/i.test(line)).join('\n'), note)
  }
})

test('names the Procfile entries that do not run, and how to run them', async (t) => {
  const Procfile = 'web: gunicorn a:b\nworker: celery\n'
  const { notes } = await packed(t, { Procfile, 'manifest.json': '{"exec":{"command":"a"}}' })
  assert.match(
    notes.join('\n'),
    /"web: gunicorn a:b"\. .*overrides it\n.*"worker: celery"\. .*p2p init --from \S+shop$/m,
  )
  await assert.rejects(packed(t, { Procfile: 'worker: celery' }), /no "web" line.*p2p init --from/)
})

test("packs a release command's scripts and packages next to a standalone build", async (t) => {
  const server = '.next/standalone/server.js'
  const app = { ...KIT, [server]: '', '.next/static/a.js': '', 'migrations/1.sql': '', 'node_modules/pg/index.js': '' }
  const files = { ...app, 'package.json': '{"dependencies":{"pg":"1"},"devDependencies":{"kit":"1"}}' }
  const needed = [server, '.next/standalone/.next/static/a.js']
  const forRelease = ['migrations/1.sql', 'node_modules/pg/index.js', 'node_modules/.bin/tool']
  for (const Procfile of [
    `web: node ${server}`,
    `web: node ${server}\nrelease: tool migrate`,
    'release: tool migrate',
  ]) {
    const { paths } = await packed(t, { ...files, Procfile })
    const found = [...needed, ...forRelease].filter((path) => paths.includes(path))
    assert.deepEqual(found, Procfile.includes('release') ? [...needed, ...forRelease] : needed)
  }
})

test('a JAR is packed with the pages that Spring Boot reads from its folder, and without its source', async (t) => {
  const sources = { 'pom.xml': '', 'src/main/java/Shop.java': '', 'src/main/webapp/views/cart.jsp': '' }
  const { paths } = await packed(t, { ...sources, 'target/shop-1.0.jar': '' })
  assert.deepEqual(paths.toSorted(), ['src/main/webapp/views/cart.jsp', 'target/shop-1.0.jar'])
})

import assert from 'node:assert/strict'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { test, type TestContext } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { buildCommands } from '../../../src/builds/tool/commands.ts'
import {
  checkLimits,
  type LayerFileEntry,
  packLayers,
  STAMPS_NAME,
  unpackLayers,
} from '../../../src/builds/tool/layers.ts'
import { innerTarget } from '../../../src/builds/tool/links.ts'
import { packOutput } from '../../../src/builds/tool/pack-output.ts'
import { packSource } from '../../../src/builds/tool/pack-source.ts'
import { findSource, installationInputs } from '../../../src/builds/tool/source-files.ts'
import { folderProcesses } from '../../../src/builds/detect/folder-processes.ts'
import { NO_PERMISSIONS } from '../../../src/bundles/permissions.ts'
import { pruneCaches } from '../../../src/builds/build-caches.ts'
import { commitFolder } from '../../support/git-repository.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { checkRuntimes, wantedNode } from '../../../src/builds/tool/runtimes.ts'
import { sourceRuntimeFindings } from '../../../src/builds/packing/runtime-versions.ts'

async function folderOf(t: TestContext, files: Record<string, string> = {}): Promise<string> {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-build-')))
  t.after(() => rmSync(folder, { recursive: true, force: true }))
  await writeFolder(folder, files)
  return folder
}

async function commandsOf(folder: string): Promise<string> {
  const { install, build, notes } = buildCommands(await findSource(folder))
  return [...install, ...build]
    .map(({ line, folder: within }) => `${within}$ ${line}`)
    .concat(notes)
    .join('\n')
}

test('chooses the commands from the files', async (t) => {
  const app = { 'package.json': '{"scripts":{"build":"vite build"}}' }
  const django = {
    'manage.py': "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')",
    'shop/settings.py': 'STATIC_ROOT = "staticfiles"',
  }
  const dependencies = `dependencies = [\n  "fastapi[standard]>=1", # or "flask"\n  "a; os_name == 'nt'",\n]`
  const rails = { Gemfile: '', 'Gemfile.lock': 'sprockets', 'bin/rails': '' }
  const go = (...mains: string[]) => ({
    'go.mod': 'module example.com/shop/v2',
    ...Object.fromEntries(mains.map((path) => [path, 'func main() {}'])),
  })
  const cases: [files: Record<string, string>, expected: RegExp][] = [
    [app, /^\$ npm install --include=dev.*\n\$ npm run build$/],
    [{ ...app, 'package-lock.json': '' }, /^\$ npm ci /],
    [{ ...app, 'pnpm-lock.yaml': "lockfileVersion: '6.0'" }, /pnpm@8\n.*--frozen-lockfile\n\$ pnpm run build$/],
    [{ ...app, 'yarn.lock': '', '.npmrc': '' }, /--userconfig \.npmrc .* yarn@1\n/],
    [{ ...app, 'yarn.lock': '' }, /yarn@1\n.*--frozen-lockfile\n\$ yarn run build$/],
    [
      { 'package.json': '{"packageManager":"yarn@4.9.1+sha1.00"}', 'yarn.lock': '' },
      /dist@4\.9\.1\n.*\n.*--immutable$/,
    ],
    [{ ...app, 'yarn.lock': '__metadata:\n  version: 6' }, /dist@3\n\$ yarn config set nodeLinker node-modules\n/],
    [{ 'package.json': '{"devEngines":{"packageManager":{"name":"pnpm","version":"^11.2.0"}}}' }, /pnpm@11\.2\.0\n/],
    [{ ...django, 'requirements.txt': 'Django' }, /-r requirements.txt\n.* gunicorn\n.*collectstatic --noinput$/],
    [{ 'pyproject.toml': '[project]', 'uv.lock': '' }, / uv sync --frozen .*\n\$ uv sync --locked /],
    [{ 'pyproject.toml': `[project]\n${dependencies}` }, /install 'fastapi\[standard\]>=1' 'a; os_name == "nt"'$/],
    [{ 'pyproject.toml': `[build-system]\n[project]\n${dependencies}` }, /\n\$ pip install \.$/],
    [
      { ...app, 'bun.lock': '', '.bun-version': '1.2.3' },
      /bun@1\.2\.3\n\$ bun install .*--frozen-lockfile\n\$ bun run build$/,
    ],
    [{ ...app, 'bun.lockb': '', 'package-lock.json': '' }, /^\$ npm ci .*bun\.lockb is not used/s],
    [{ 'package.json': '{"scripts":{"start":"bun a.ts"}}' }, /bun@1\n.*cp .* \.p2p\/bin$/],
    [{ 'package.json': '{"engines":{"pnpm":"12.x"}}', 'pnpm-lock.yaml': '' }, /pnpm@12\n.* --no-prod /],
    [{ 'pyproject.toml': '[tool.poetry]\nname = "a"\n[build-system]', 'poetry.lock': '' }, /poetry export .*stdin$/],
    [
      { 'pyproject.toml': '[tool.poetry]\nname = "a"\n[build-system]', 'poetry.lock': '', 'src/a/b.py': '' },
      /stdin\n\$ pip install --no-deps \.$/,
    ],
    [{ 'pyproject.toml': '[project]', 'pdm.lock': '' }, /pdm export /],
    [{ Pipfile: '', 'Pipfile.lock': '' }, /pipenv verify .*pipenv requirements\)/],
    [{ 'requirements.txt': '', 'poetry.lock': '' }, /poetry\.lock is not used/],
    [{ ...app, 'composer.json': '{}' }, /^\$ \S+ composer install --no-dev.*\n\$ npm install/],
    [rails, /deployment true.*\n.*assets:precompile$/],
    [{ ...rails, 'config/application.rb': '# require "sprockets/railtie"' }, /bundle install$/],
    [go('cmd/other/main.go'), /^[^\n]*-o bin\/shop \.\/cmd\/other$/],
    [go('cmd/main.go'), /^[^\n]*-o bin\/shop \.\/cmd$/],
    [go('server.go', 'cmd/migrate/main.go'), /-o bin\/shop \.\n.*-o bin\/migrate \.\/cmd\/migrate$/],
    [go('cmd/api/main.go', 'cmd/worker/main.go'), /-o bin\/shop \.\/cmd\/api\n.*-o bin\/worker \.\/cmd\/worker$/],
    [{ 'index.html': '' }, /^$/],
  ]
  for (const [files, expected] of cases) assert.match(await commandsOf(await folderOf(t, files)), expected)
})

test("installs a workspace at its root, and builds a package's dependencies first", async (t) => {
  const own = (name: string, needs?: string): string =>
    JSON.stringify({ name, scripts: { build: 'tsc' }, dependencies: needs && { [needs]: '*' } })
  const root = await folderOf(t, {
    'package.json': '{"workspaces":["apps/*","lib/**"]}',
    'apps/web/package.json': own('web', 'ui'),
    'apps/other/package.json': own('other'),
    'lib/a/ui/package.json': own('ui', 'web'),
    'tools/package.json': own('tools', 'ui'),
  })
  assert.match(
    await commandsOf(join(root, 'apps/web')),
    /^\$ npm install.*\nlib\/a\/ui\$ npm run build\napps\/web\$ npm run build$/,
  )
  assert.equal((await findSource(join(root, 'tools'))).root, join(root, 'tools'))
})

test('detects what a built folder runs', async (t) => {
  const notesOf = async (packageJson: object, files: Record<string, string>): Promise<string> => {
    const root = await folderOf(t, { 'package.json': JSON.stringify(packageJson), ...files })
    const project = { manifest: {}, listens: true, hasHosts: true, permissions: NO_PERMISSIONS, volumes: [] }
    const settings = {
      service: 'web',
      version: '1.0.0',
      folder: '',
      project,
      secrets: [],
      release: undefined,
      reserved: [],
      links: {},
    }
    return packOutput(root, settings, await folderOf(t)).then((notes) => notes.join('\n'), String)
  }
  const page = { 'dist/index.html': '' }
  const cases: [packageJson: object, files: Record<string, string>, expected: RegExp][] = [
    [{ scripts: { start: 'prisma migrate deploy && npm run go', go: 'node a.js' } }, page, /runs the script "start"/],
    [{ scripts: { start: 'node a.js && vite' } }, page, /static site/],
    [
      { scripts: { start: 'sh run.sh' } },
      { ...page, 'run.sh': '# not for dev\nexec node a.js' },
      /runs the script "start"/,
    ],
    [{ scripts: { start: 'sh run.sh' } }, { ...page, 'run.sh': 'node a.js\nnpx http-server dist' }, /static site/],
    [{ scripts: { start: 'node -r dotenv/config dist/a.js' } }, { ...page, 'dist/a.js': '' }, /is a Node.js program/],
    [{ scripts: { start: 'launcher --all' } }, {}, /runs the script "start"/],
    [{ scripts: { start: 'docusaurus start' } }, page, /static site.*\nThe script "start" does not run/],
    [{ scripts: { start: 'launcher ./dist/a.js' } }, { ...page, 'dist/a.js': '' }, /server code: a\.js.*set "command"/],
    [{}, { ...page, 'dist/mail.php': '<?php' }, /server code: mail\.php/],
    [{}, { ...page, 'dist/index.cjs': `require("http");${'a;'.repeat(9_000)}b.listen(1)` }, /server code: index\.cjs/],
    [{ dependencies: { hexo: '7' } }, { 'public/index.html': '' }, /has written public\/index.html/],
    [{}, { ...page, 'dist/a.json': '', 'dist/b.sql': '' }, /offers them: dist\/b\.sql\. .*\["\.", "PATH"\]/],
    [{}, { 'docs/.vitepress/dist/index.html': '' }, /static site/],
    [{ scripts: { start: 'node dist/main' } }, { 'dist/src/main.js': '' }, /produced nothing to run/],
    [{ devDependencies: { '@sveltejs/adapter-auto': '6' } }, { '.svelte-kit/output/a': '' }, /with adapter-node/],
    [{}, { 'config.ru': '', 'Gemfile.lock': '    puma (6.4.2)' }, /"bundle exec puma /],
  ]
  for (const [packageJson, files, expected] of cases) assert.match(await notesOf(packageJson, files), expected)
})

test('a first project file builds sites with a build script, and the apps of a workspace', async (t) => {
  const built = '{"scripts":{"build":"true"}}'
  assert.ok((await folderProcesses(await folderOf(t, { 'package.json': built, 'index.html': '' }))).isBuilt)
  const root = await folderOf(t, {
    'package.json': '{"workspaces":["*"]}',
    'shop/package.json': built,
    'shop/nuxt.config.ts': '',
    'ui/package.json': '{"scripts":{"build":"true"},"exports":"./index.js"}',
    'ui/src/app.html': '',
  })
  assert.deepEqual((await folderProcesses(root)).apps, ['shop'])
})

test('the source has what git does not ignore, without credentials', async (t) => {
  const root = await folderOf(t, {
    '.gitignore': 'dist\n.env.local',
    '.env.production': 'API=public',
    '.npmrc': `//registry.example/:_authToken=\${NPM_TOKEN}`,
    'lib/.npmrc': '//registry.example/:_authToken=literal',
    'deleted.js': '',
    'p2p.yaml': '',
  })
  commitFolder(root)
  rmSync(join(root, 'deleted.js'))
  await writeFolder(root, { 'dist/old.js': '', '.env.local': '', '.env': '', 'new.js': '', 'node_modules/a/b.js': '' })
  const { paths, leftOut } = await findSource(root)
  assert.deepEqual(paths, ['.env.production', '.gitignore', '.npmrc', 'new.js'])
  assert.deepEqual(leftOut, ['lib/.npmrc', '.env'])
})

test('a link is rewritten if it stays inside, and refused otherwise', async (t) => {
  const root = await folderOf(t, { 'a/b/file': '' })
  const targets = ['../b/file', join(root, 'a/b/file'), './../b/../b/', '../../..', tmpdir(), 'missing/../../../..']
  const found = targets.map((target, index) => {
    symlinkSync(target, join(root, `a/b/${index}`))
    return innerTarget(root, `a/b/${index}`)
  })
  assert.deepEqual(found, ['../b/file', 'file', '.', undefined, undefined, undefined])
  const project = { manifest: {}, listens: false, hasHosts: false, permissions: {}, volumes: [] } as never
  await assert.rejects(
    packSource(root, join(await folderOf(t), 'bundle'), { name: 'web', project }, { command: 'true' }),
    /"a\/b\/3" is a symbolic link that leaves the folder.*"files": \["!a\/b\/3"\]/,
  )
})

test('an output may have 500,000 files and 4 GiB, and no more', () => {
  checkLimits(500_000, 4 * 2 ** 30)
  assert.throws(() => checkLimits(500_001, 0), /more than 500000 files\. Delete what the service does not need/)
  assert.throws(() => checkLimits(1, 4 * 2 ** 30 + 1), /more than 4(\.0)? GiB/)
})

test('layers restore files, links and empty folders, and a change rewrites one layer', async (t) => {
  const contents = Array.from(
    { length: 40 },
    (_, index) => [`lib/${index}`, String(index % 10).repeat(400_000)] as const,
  )
  const root = await folderOf(t, Object.fromEntries(contents))
  const directory = await folderOf(t)
  const entries: LayerFileEntry[] = [
    { type: 'link', path: 'bin/tool', target: '../lib/7' },
    { type: 'folder', path: 'empty' },
    ...contents.map(
      ([path, text]): LayerFileEntry => ({ type: 'file', path, sizeBytes: text.length, isExecutable: false }),
    ),
  ]
  const before = await packLayers(root, entries, directory, [])
  writeFileSync(join(root, 'lib/7'), 'x'.repeat(400_000))
  const { layers, hasNativeCode } = await packLayers(root, entries, directory, before.layers)
  assert.deepEqual([layers.filter((layer) => !before.layers.includes(layer)).length, hasNativeCode], [1, false])
  assert.ok(layers.length > 2)
  const earlier = await folderOf(t)
  const later = await folderOf(t)
  const stored = ({ digest }: { digest: string }) => ({
    digest,
    from: () => Readable.from([gunzipSync(readFileSync(join(directory, digest)))]),
  })
  await unpackLayers(before.layers.map(stored), earlier)
  const sources = layers.map((layer) => (before.layers.includes(layer) ? { ...layer, from: earlier } : stored(layer)))
  await unpackLayers(sources, later)
  const copy = join(later, 'app')
  assert.equal(statSync(join(copy, 'lib/39')).nlink, 2)
  utimesSync(join(copy, 'lib/39'), 2 ** 31, 2 ** 31)
  await assert.rejects(unpackLayers(sources, await folderOf(t)), /has changed/)
  for (const [path] of contents) assert.ok(readFileSync(join(copy, path)).equals(readFileSync(join(root, path))), path)
  assert.deepEqual([readlinkSync(join(copy, 'bin/tool')), readdirSync(join(copy, 'empty'))], ['../lib/7', []])
})

test('a later build keeps the facts of unchanged files, and notices a change that keeps size and time', async (t) => {
  const root = await folderOf(t, { 'node_modules/addon': '\x7fELF', page: 'one' })
  const directory = await folderOf(t)
  const page = join(root, 'page')
  const entries: LayerFileEntry[] = [
    { type: 'file', path: 'node_modules/addon', sizeBytes: 4, isExecutable: false },
    { type: 'file', path: 'page', sizeBytes: 3, isExecutable: false },
  ]
  utimesSync(page, 1, 1)
  const first = await packLayers(root, entries, directory, [])
  assert.equal(first.hasNativeCode, true)
  assert.deepEqual(await packLayers(root, entries, directory, first.layers), first)
  writeFileSync(join(directory, STAMPS_NAME), '{"cut')
  assert.deepEqual(await packLayers(root, entries, directory, first.layers), first)
  // The file system's clock advances in ticks.
  for (const { ctimeMs } = statSync(page); statSync(page).ctimeMs === ctimeMs; ) writeFileSync(page, 'two')
  utimesSync(page, 1, 1)
  const { layers } = await packLayers(root, entries, directory, first.layers)
  assert.equal(layers[0], first.layers[0])
  assert.match(String(gunzipSync(readFileSync(join(directory, layers[1]?.digest ?? '')))), /two$/)
})

test('no entry of a layer leaves its folder', async (t) => {
  const link = (path: string, target: string): LayerFileEntry => ({ type: 'link', path, target })
  const file = (path: string, sizeBytes = 0): LayerFileEntry => ({ type: 'file', path, sizeBytes, isExecutable: false })
  const cases: LayerFileEntry[][] = [
    [file('../escaped')],
    [file('/escaped')],
    [file('large', 5 * 2 ** 30)],
    [link('a', '..')],
    [link('a', '/')],
    [link('a', '.'), link('b', 'a/..')],
    [link('a', '.'), link('a/b', '..')],
  ]
  for (const entries of cases) {
    const parent = await folderOf(t)
    const content = entries.map((entry) => {
      const bytes = Buffer.from(`0000${JSON.stringify(entry)}`)
      bytes.writeUInt32BE(bytes.length - 4)
      return bytes
    })
    await assert.rejects(
      unpackLayers([{ digest: 'a', from: () => Readable.from(content) }], parent),
      /not allowed|more than|EEXIST/,
    )
    assert.deepEqual(readdirSync(parent), ['app', 'layers'])
  }
})

test('caches are pruned by size and age', async (t) => {
  const root = await folderOf(t, { 'small/size': '10', 'large/size': '101' })
  mkdirSync(join(root, 'interrupted'))
  await pruneCaches(root, Date.now(), 100)
  assert.deepEqual(readdirSync(root), ['small'])
  await pruneCaches(root, Date.now() + 15 * 86_400_000)
  assert.deepEqual(readdirSync(root), [])
})

test('node_modules is kept only while nothing that decides it has changed', async (t) => {
  const files = { 'package.json': '{}', 'package-lock.json': 'one', 'app.js': 'one' }
  const inputsOf = async (changes: Record<string, string>) =>
    installationInputs(await findSource(await folderOf(t, { ...files, ...changes })))
  const first = await inputsOf({})
  assert.ok(first)
  assert.equal(await inputsOf({ 'app.js': 'two' }), first)
  for (const changes of ['package-lock.json', '.npmrc', 'lib/package.json'].map((path) => ({ [path]: 'two' })))
    assert.notEqual(await inputsOf(changes), first)
  assert.equal(await inputsOf({ 'package.json': '{"scripts":{"postinstall":"node app.js"}}' }), undefined)
})

test('follows every way to pin Node.js', async (t) => {
  const open = { 'package.json': '{"engines":{"node":">=18"}}' }
  const cases: [files: Record<string, string>, range: string][] = [
    [{ '.nvmrc': '# for the shop\nlts/Iron\r\n' }, '20'],
    [{ ...open, '.node-version': 'v22.1.0' }, 'v22.1.0'],
    [{ ...open, '.tool-versions': 'ruby 3.3.0\nnodejs 22.2.0' }, '22.2.0'],
    [{ ...open, 'mise.toml': '[tools]\nnode = { version = "24" }' }, '24'],
    [{ ...open, '.nvmrc': 'node' }, '>=18'],
  ]
  for (const [files, range] of cases) assert.equal(wantedNode([await folderOf(t, files)])?.range, range)
})

test('refuses versions that are unknown, contradictory or not installed', async (t) => {
  const check = async (files: Record<string, string>) =>
    checkRuntimes(await folderOf(t, { 'requirements.txt': '', ...files }), () => '3.11.2')
  await check({
    '.python-version': '3.11.9',
    'pyproject.toml': '[project]\nrequires-python = ">3.11,!=3.12.*"',
    '.ruby-version': '2.0',
  })
  await assert.rejects(
    check({ '.tool-versions': 'python 3.13.1' }),
    /Python 3\.13, but this node has 3\.11\.2\. Correct \S+, install that version/,
  )
  await assert.rejects(check({ Gemfile: 'ruby "~> 2.7"' }), /Gemfile asks for Ruby ~> 2\.7, but this node/)
  await assert.rejects(check({ '.python-version': 'pypy3.11' }), /not a known version/)
  await assert.rejects(
    check({ '.nvmrc': '20', 'package.json': '{"engines":{"node":"22"}}' }),
    /20, but package\.json asks for 22/,
  )
  const nodes = async () => [{ nodeId: 'w1', runtimes: {} }]
  const [finding] = await sourceRuntimeFindings({ folder: await folderOf(t, { 'go.mod': '' }), variables: {}, nodes })
  assert.match(finding?.problem ?? '', /needs Go, which w1 did not report/)
})

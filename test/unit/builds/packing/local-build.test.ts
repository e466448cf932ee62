import assert from 'node:assert/strict'
import { chmodSync, symlinkSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import type { CliContext } from '../../../../src/client/context.ts'
import { checkLocalBuild, type LocalBuildSettings } from '../../../../src/project-file/service/check-local-build.ts'
import type { Session } from '../../../../src/client/session/connect.ts'
import { installedRuntimes } from '../../../../src/runtime/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

const LINUX = { platform: 'linux-x64', runtimes: { node: '26.1.0', python: '3.11', php: '8.2' } }
const MACH_O = Buffer.concat([Buffer.from('cffaedfe0c000001', 'hex'), Buffer.alloc(64)])
const ELF = Buffer.concat([Buffer.from('7f454c46', 'hex'), Buffer.alloc(14), Buffer.from([0x3e]), Buffer.alloc(64)])

type Files = Record<string, string | Buffer>
type Options = Partial<LocalBuildSettings> & { nodes?: object[]; changed?: string; path?: string }

/** Packs and checks a folder. @returns the warnings, or the refusal */
async function checked(
  t: TestContext,
  files: Files,
  { nodes = [LINUX], changed, path = '.', ...settings }: Options = {},
) {
  const top = temporaryDirectory(t)
  const folder = join(top, 'shop', path)
  await writeFolder(join(top, 'shop'), files)
  for (const file of Object.keys(files)) utimesSync(join(top, 'shop', file), 0, file === changed ? 2_000 : 1_000)
  const listed = nodes.map((metadata, index) => ({ node_id: `w${index + 1}`, status: 'alive', metadata }))
  const session = { call: async () => ({ nodes: listed }) } as unknown as Session
  const all = { folder, env: {}, labels: async () => ({}), force: false, isInProject: true, ...settings }
  return checkLocalBuild(
    { environment: {} } as CliContext,
    session,
    await packBundle(folder, join(top, 'bundle')),
    all,
  ).then(
    ({ notes = [] }) => notes.filter((note) => /^(Warning|Gemfile)/.test(note)).join('\n'),
    (error: Error) => `Refused: ${error.message}`,
  )
}

const app = (json: object, source = ''): Files => ({
  'package.json': JSON.stringify({ scripts: { start: 'node server.js' }, ...json }),
  'server.js': source,
})
const BUILT = {
  ...app({ scripts: { start: 'node server.js', build: 'vite build' } }),
  'src/api.ts': 'fetch(import.meta.env.VITE_API)',
  'src/api.test.ts': '',
  'dist/index.html': '<script>fetch("http://localhost:4000")</script>',
}

test('warns of a build that is older than its source', async (t) => {
  const stale = /^Warning: the build is older than src\/api\.ts.*"build: true" in p2p\.yaml.*"npm run build"/
  assert.match(await checked(t, BUILT, { changed: 'src/api.ts' }), stale)
  assert.match(await checked(t, BUILT, { changed: 'src/api.ts', path: 'dist' }), stale)
  for (const changed of ['dist/index.html', 'server.js', 'src/api.test.ts'])
    assert.equal(await checked(t, BUILT, { changed }), '', changed)
  const go = { 'go.mod': 'module shop', 'main.go': '', shop: ELF, 'manifest.json': '{"exec":{"command":"./shop"}}' }
  assert.match(await checked(t, go, { changed: 'main.go' }), /older than main\.go.*"go build"/)
})

test("warns of build-time variables that are not the service's", async (t) => {
  const local = { ...BUILT, '.env.local': 'VITE_API=http://localhost:4000\nVITE_UNUSED=fetch' }
  const env = { VITE_API: 'https://api.shop.example', VITE_OTHER: 'never read' }
  assert.match(await checked(t, BUILT, { env }), /this machine's value of VITE_API, not the service's/)
  assert.match(await checked(t, local), /value of VITE_API \(from \.env\.local\), not/)
  assert.equal(await checked(t, { ...local, 'dist/index.html': env.VITE_API }, { env }), '')
})

test('refuses native code for another platform only if the app cannot do without it', async (t) => {
  const family = (name: string): Files => ({
    [`node_modules/${name}/package.json`]: JSON.stringify({
      optionalDependencies: { [`${name}-darwin-arm64`]: '1', [`${name}-linux-x64`]: '1' },
    }),
    [`node_modules/${name}-darwin-arm64/package.json`]: '{}',
    [`node_modules/${name}-darwin-arm64/a.node`]: MACH_O,
  })
  const using = (name: string, key = 'dependencies') => ({
    ...app({ [key]: { [name]: '1' } }, `require('${name}')`),
    ...family(name),
  })
  const refusal =
    /^Refused: .*thumbs has native code for darwin-arm64 only, but w1 is linux-x64.*"build: true".*--os=linux --cpu=x64/
  assert.match(await checked(t, using('thumbs')), refusal)
  const indirect = {
    ...app({ dependencies: { album: '1' } }, "import 'album/a.js'"),
    'node_modules/album/package.json': '{"dependencies":{"thumbs":"1"}}',
  }
  assert.match(await checked(t, { ...indirect, ...family('thumbs') }), refusal)

  const warned: [Files, Options?][] = [
    [using('thumbs'), { force: true }],
    [using('thumbs'), { nodes: [LINUX, { platform: 'darwin-arm64' }] }],
    [using('thumbs', 'optionalDependencies')],
    [using('next')],
    [{ ...using('thumbs'), 'server.js': '' }],
  ]
  for (const [files, options] of warned) assert.match(await checked(t, files, options), /^Warning: \w+ has native code/)
  const both = { 'node_modules/thumbs-linux-x64/package.json': '{}', 'node_modules/thumbs-linux-x64/a.node': ELF }
  assert.equal(await checked(t, { ...using('thumbs'), ...both }), '')
  const onMac = { nodes: [LINUX, { platform: 'darwin-arm64' }], labels: async () => ({ node: 'w2' }) }
  assert.equal(await checked(t, using('thumbs'), onMac), '')
})

test('warns of a runtime version that a node lacks', async (t) => {
  assert.match(
    await checked(t, app({ engines: { node: '22.x' } })),
    /package\.json asks for Node\.js 22\.x, but w1 has 26\.1\.0/,
  )
  assert.match(await checked(t, { ...app({}), '.nvmrc': 'v22.11.0\n' }), /\.nvmrc asks for Node\.js 22,/)
  assert.equal(await checked(t, { ...app({ engines: { node: '>=22' } }), '.nvmrc': '26.0.0' }), '')
  assert.equal(await checked(t, app({ engines: { node: '22' } }), { nodes: [{}] }), '')
  const php = (version: string) => checked(t, { 'index.php': '', 'composer.json': `{"require":{"php":"${version}"}}` })
  assert.match(await php('^8.3'), /asks for PHP \^8\.3, but w1 has 8\.2\. To fix that, install/)
  assert.deepEqual([await php('~8.1'), await php('^7.4|>=8.2.5')], ['', ''])
})

test('warns of requirements that are not in the bundle', async (t) => {
  const python = { Procfile: 'web: python3 server.py', 'server.py': '' }
  const listed = { ...python, 'requirements.txt': '--no-index\n# Web\nDjango>=5\npython-dotenv[cli]\n' }
  assert.match(await checked(t, listed), /requirements\.txt needs .*: Django, python-dotenv\. Set "build: true"/)
  const vendored = { 'lib/django-5.1.dist-info/RECORD': '', 'lib/python_dotenv-1.0.dist-info/RECORD': '' }
  assert.equal(await checked(t, { ...listed, ...vendored }), '')
  const project = '[project]\nrequires-python = ">=3.12,<4"\ndependencies = [\n  "flask[async]>=3",\n  "redis",\n]\n'
  assert.match(
    await checked(t, { ...python, 'pyproject.toml': project }),
    /: flask, redis\..*\n.*Python >=3\.12,<4, but/,
  )
  const ruby = { Procfile: 'web: ruby app.rb', 'app.rb': '', Gemfile: "gem 'sinatra'\n" }
  assert.match(await checked(t, ruby), /^Gemfile needs .*: sinatra\./)
  const composer = { 'index.php': '', 'composer.json': '{"require":{"ext-gd":"*","slim/slim":"4"}}' }
  assert.match(await checked(t, composer), /composer\.json needs .*: slim\/slim\./)
  assert.match(await checked(t, app({ dependencies: { koa: '1', unused: '1' } }, "require('koa')")), /: koa\. /)
})

test('a node finds the versions of its runtimes', async (t) => {
  const folder = temporaryDirectory(t)
  symlinkSync(process.execPath, join(folder, 'node'))
  await writeFolder(folder, { 'python3.11': '', php: '' })
  for (const name of ['python3.11', 'php']) chmodSync(join(folder, name), 0o755)
  symlinkSync('python3.11', join(folder, 'python3'))
  assert.deepEqual(await installedRuntimes(folder), { node: process.versions.node, python: '3.11', php: 'unknown' })
})

test('warns if a Procfile starts Rails in development mode', async (t) => {
  const rails = { 'config.ru': '', 'config/application.rb': '', Procfile: 'web: bundle exec puma' }
  assert.match(await checked(t, rails), /development mode.*RAILS_ENV/)
  assert.equal(await checked(t, rails, { env: { RAILS_ENV: 'production' } }), '')
})

import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { test, type TestContext } from 'node:test'
import {
  buildVariables,
  missingVariableWarnings,
  splitVariables,
} from '../../../src/builds/coordinator/build-variables.ts'
import { buildCommands } from '../../../src/builds/tool/commands.ts'
import { readVariables } from '../../../src/builds/tool/read-variables.ts'
import { findSource } from '../../../src/builds/tool/source-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { looksLikeSecret } from '../../../src/base/text/variables.ts'
import { expectedVariables } from '../../../src/builds/tool/expected-variables.ts'

type Files = Record<string, string>

async function sourceOf(t: TestContext, files: Files) {
  const folder = realpathSync(temporaryDirectory(t))
  await writeFolder(folder, { 'server.js': 'process.env.BANNER', ...files })
  return findSource(folder)
}

function readOf(reads: string[]): string {
  return Object.keys(splitVariables({ SHOP_TITLE: '', BANNER: '', UNNAMED: '' }, { reads }).read).join()
}

const scripts = (all: Files): Files => ({ 'package.json': JSON.stringify({ scripts: all }) })

test('a variable that really reaches the output counts as read', { skip: process.platform === 'win32' }, async (t) => {
  const printing = (code: string, files: Files = {}): [string, Files] => [
    'node build.js',
    { 'build.js': `console.log(${code})`, ...files },
  ]
  const inner = { 'lib/title.js': 'console.log(process.env.SHOP_TITLE)' }
  const builds: [command: string, Files][] = [
    ['echo "$SHOP_TITLE"', {}],
    ['node build.js', { 'build.js': 'require("tool")', 'node_modules/tool.js': inner['lib/title.js'] }],
    ['env | grep -i shop', {}],
    ['sh build.sh', { 'build.sh': 'cd lib\nnode title.js', ...inner }],
    ['echo $(node lib/title.js)', inner],
    ['cat lib/title.js | node', inner],
    ['NODE_OPTIONS=--require=./lib/title.js node build.js', { 'build.js': '', ...inner }],
    printing('require("./lib/title")', inner),
    printing('require("./lib/" + "title")', inner),
    printing('"" + require("child_process").execSync("node lib/title.js")', inner),
    printing('process.env["shop_title".toUpperCase()]'),
    printing('JSON.stringify(process.env)'),
    printing('require("fs").readFileSync("page", "utf8").replace(/__(.*)__/, (_, name) => process.env[name])', {
      page: '__SHOP_TITLE__',
    }),
  ]
  for (const [command, files] of builds) {
    const source = await sourceOf(t, files)
    const env = { PATH: process.env['PATH'], SHOP_TITLE: 'sale' }
    assert.match(execSync(command, { cwd: source.root, env, encoding: 'utf8' }), /sale/)
    assert.match(readOf(readVariables(source, { command })), /SHOP_TITLE/, JSON.stringify([command, files]))
  }
})

test("the app's own variables count only if the build may run the app", async (t) => {
  const title = 'process.env.SHOP_TITLE'
  const vite = scripts({ build: 'tsc -b && vite build' })
  const next = scripts({ build: 'next build' })
  const cases: [Files, string][] = [
    [scripts({}), ''],
    [{ 'go.mod': 'module shop', 'main.go': 'func main() { os.Getenv("BANNER") }' }, ''],
    [{ 'requirements.txt': 'flask', '.env.example': 'BANNER=' }, ''],
    [{ ...scripts({ postinstall: 'npm run a', a: 'node a.js' }), 'a.js': title }, 'SHOP_TITLE'],
    [{ ...vite, 'vite.config.ts': `import react from '@vitejs/plugin-react'\n${title}` }, 'SHOP_TITLE'],
    [{ ...vite, 'vite.config.ts': "export default { envPrefix: 'SHOP_' }" }, 'SHOP_TITLE'],
    [{ ...vite, 'vite.config.ts': "import { sveltekit } from '@sveltejs/kit/vite'" }, 'BANNER'],
    [{ ...next, 'app/page.tsx': title }, 'SHOP_TITLE,BANNER'],
    [{ ...next, 'app/page.tsx': `export const dynamic = 'force-dynamic'\n${title}` }, 'BANNER'],
  ]
  for (const [files, expected] of cases)
    assert.equal(readOf(readVariables(await sourceOf(t, files), {})), expected, JSON.stringify(files))
})

test("frameworks' variables and those of build.env always count, and all do for an earlier client", () => {
  const env = { NEXT_PUBLIC_API: '', VITE_API: '', NODE_ENV: '', GOFLAGS: '', OWN: '', GOOGLE_ID: '' }
  assert.deepEqual(splitVariables(env, { reads: [], env: { OWN: '' } }).unread, { GOOGLE_ID: '' })
  assert.deepEqual(splitVariables(env, {}).unread, {})
})

test('a lock file that contradicts package.json gives way to one that does not', async (t) => {
  const installer = async (version: string | undefined, ofBun: string): Promise<string | undefined> => {
    const source = await sourceOf(t, {
      'package.json': '{"dependencies":{"ms":"^2.0.0"}}',
      'package-lock.json': JSON.stringify({ packages: { 'node_modules/ms': version && { version } } }),
      'bun.lock': `{"packages": {"${ofBun}": [],},}`,
    })
    return buildCommands(source).install.at(-1)?.line.slice(0, 3)
  }
  assert.equal(await installer('2.1.3', 'ms'), 'npm')
  assert.equal(await installer('1.0.0', 'ms'), 'bun')
  assert.equal(await installer(undefined, 'ms'), 'bun')
  assert.equal(await installer(undefined, 'other'), 'npm')
})

test('a public name is not taken for a secret, unless its value is a credential', () => {
  for (const prefix of ['VITE', 'NEXT_PUBLIC', 'PUBLIC', 'REACT_APP', 'NUXT_PUBLIC', 'EXPO_PUBLIC', 'GATSBY'])
    assert.equal(looksLikeSecret(`${prefix}_MAPS_API_KEY`, 'abc'), false, prefix)

  assert.ok(looksLikeSecret('INVITE_TOKEN', 'abc'))
  assert.ok(looksLikeSecret('VITE_PAY', 'sk_live_12345678'))
})

test('a build expects what its scripts and pages read without a default', async (t) => {
  const source = await sourceOf(t, {
    ...scripts({ build: 'VITE_INLINE=1 vite build && node maps.js $UPLOAD_TOKEN', start: 'serve $RUNTIME_TOKEN' }),
    'maps.js': 'send(process.env.MAPS_TOKEN)',
    'api.js': 'use(process.env.PUBLIC_KEY, process.env.PAY_KEY)',
    '.env.production': 'VITE_COMMITTED=1\n# VITE_KEY=1',
    'src/a.test.ts': 'import.meta.env.VITE_TESTED',
    'src/a.ts': `use(import.meta.env.VITE_KEY, import.meta.env['PUBLIC_ID'], import.meta.env.VITE_OPTIONAL ?? '')
      // import.meta.env.VITE_OLD
      use(import.meta.env.VITE_INLINE, import.meta.env.VITE_COMMITTED, PUBLIC_ROUTES)`,
  })

  execSync('git init -q && git add -A', { cwd: source.root })

  assert.deepEqual(expectedVariables(await findSource(source.root), {}), [
    'MAPS_TOKEN',
    'PUBLIC_ID',
    'UPLOAD_TOKEN',
    'VITE_KEY',
  ])
})

test('a plan warns of the secrets and public variables that a build reads but does not get', () => {
  const own = {
    env: { VITE_SET: '1' },
    secrets: { MAPS_TOKEN: 'a', NPM_TOKEN: 'b', PAY_KEY: 'c' },
    projectVariables: { env: {}, secrets: { VITE_HIDDEN: 'd', VITE_SET: 'e' } },
  }
  const build = { expects: ['HOME', 'MAPS_TOKEN', 'NPM_TOKEN', 'VITE_SET', 'VITE_UNSET'], secrets: { NPM_TOKEN: 'b' } }
  const variables = buildVariables(own, {}, build, () => false)

  assert.match(
    missingVariableWarnings(own, build, variables).join('\n'),
    /^.* get MAPS_TOKEN, because.*"build.secrets"\n.* get VITE_UNSET, which.*\n.* get VITE_HIDDEN, because.*plain.*$/,
  )
})

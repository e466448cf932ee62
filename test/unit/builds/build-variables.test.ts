import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { test, type TestContext } from 'node:test'
import { buildVariables, missingVariableWarnings } from '../../../src/builds/coordinator/build-variables.ts'
import { buildCommands } from '../../../src/builds/tool/commands.ts'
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

const scripts = (all: Files): Files => ({ 'package.json': JSON.stringify({ scripts: all }) })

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

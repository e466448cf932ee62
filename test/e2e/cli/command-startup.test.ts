import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { basename, join } from 'node:path'
import { test } from 'node:test'
import type { Login } from '../../../src/client/session/sign-in/login-file.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { p2p } from '../support/node-process.ts'

/** A command's bundle has about 200 kB. The smallest of the large libraries would add 150 kB. */
const BUNDLE_BYTES_MAX = 300_000
/** This bundle has about 1.65 MB. The HTTP client and the Redis client would each add 0.9 MB. */
const DEPLOY_BUNDLE_BYTES_MAX = 2_200_000
/** Built-in modules that are slow to load, and that no command needs before its first request. */
const SLOW_BUILTINS = /^NativeModule (child_process|http2|readline|worker_threads|zlib|internal\/deps\/undici\/undici)$/

/** Writes a list of everything that the process has loaded when it exits. */
const LIST_MODULES = `process.on('exit', () => require('fs').writeFileSync('loaded.json',
  JSON.stringify({ files: Object.keys(require.cache), builtins: process.moduleLoadList })))`

const COMMANDS = [
  'nodes',
  'services',
  'projects',
  'history shop',
  'operations',
  'jobs',
  'alerts',
  'call shop/price',
  'logs --since 2026-01-02',
  'trace',
  'top --once',
  'metrics worker-1',
  'audit',
  'tasks',
  'exec shop -- true',
  'env list shop',
  'secrets list',
  'restart shop',
  'undo shop',
  'rollback shop',
  'backups',
]
/** These include code that they run only on demand, such as for reading a project's file. */
const LARGE_BUNDLES = ['exec', 'secrets']

for (const words of COMMANDS.map((command) => command.split(' '))) {
  test(`p2p ${words[0]} loads one small bundle before its first request`, async (t) => {
    const cwd = temporaryDirectory(t, 'p2p-startup-')
    const server = createServer((socket) => socket.on('error', () => {}).end()).listen(0, '127.0.0.1')
    await once(server, 'listening')
    t.after(() => server.close())
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
    const login: Login = {
      url,
      cluster: 'test',
      ca_certificate: '',
      access_token: 'token',
      expires_at_ms: Number.MAX_SAFE_INTEGER,
      role: 'admin',
      credential_file: '',
      credential_url: url,
    }
    mkdirSync(join(cwd, 'xdg/p2p'), { recursive: true })
    writeFileSync(join(cwd, 'xdg/p2p/login.json'), JSON.stringify({ profiles: { default: login } }))
    writeFileSync(join(cwd, 'list.cjs'), LIST_MODULES)

    const { stderr } = await p2p(words, { cwd, env: { NODE_OPTIONS: '--require ./list.cjs', P2P_URL: url } })

    assert.match(stderr, /P2P_CLI_UNREACHABLE/)
    const { files, builtins } = JSON.parse(readFileSync(join(cwd, 'loaded.json'), 'utf8')) as Record<
      'files' | 'builtins',
      string[]
    >
    assert.deepEqual(files.map((file) => basename(file)).sort(), [
      'code-cache.cjs',
      'list.cjs',
      'p2p.cjs',
      'package.json',
    ])
    assert.deepEqual(
      builtins.filter((name) => SLOW_BUILTINS.test(name)),
      [],
    )
    const loader = files.find((file) => file.endsWith('code-cache.cjs')) as string
    const bytesMax = BUNDLE_BYTES_MAX * (LARGE_BUNDLES.includes(words[0] ?? '') ? 2.5 : 1)
    assert.ok(statSync(join(loader, '..', `command-${words[0]}.cjs`)).size < bytesMax)
  })
}

test('p2p deploy starts without the HTTP and database client libraries', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-startup-')
  writeFileSync(join(cwd, 'list.cjs'), LIST_MODULES)

  await p2p(['deploy', '--help'], { cwd, env: { NODE_OPTIONS: '--require ./list.cjs' } })

  const { files } = JSON.parse(readFileSync(join(cwd, 'loaded.json'), 'utf8')) as { files: string[] }
  assert.doesNotMatch(files.join(), /package-\w+\.cjs/)
  const loader = files.find((file) => file.endsWith('code-cache.cjs')) as string
  assert.ok(statSync(join(loader, '..', 'command-deploy.cjs')).size < DEPLOY_BUNDLE_BYTES_MAX)
})

test('a command bundle loads the configuration parser and its libraries on demand', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-startup-')
  // Without a login, the command looks for the configuration of a coordinator on this machine.
  const { stderr } = await p2p(['nodes'], { cwd })
  assert.match(stderr, /P2P_CLI_NOT_LOGGED_IN/)
})

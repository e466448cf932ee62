import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { installedProgram, packProgram } from '../../../scripts/install-program.ts'
import { VERSION } from '../../../src/base/version.ts'
import { linksIn } from '../../support/markdown-links.ts'
import { send } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const run = promisify(execFile)
const root = resolve(import.meta.dirname, '../../..')

test('the tarball installed by npm is all that a new user needs', async (t) => {
  const prefix = temporaryDirectory(t, 'p2p-package-')
  const env = { ...process.env, npm_config_prefix: prefix, NODE_OPTIONS: '', npm_config_loglevel: 'error' }
  const tarball = packProgram(root, prefix)
  const { stdout: names } = await run('tar', ['-tzf', tarball])
  assert.doesNotMatch(
    names,
    /^package\/(data\/|dist\/services\/plot)|^package\/(?!examples\/|templates\/client\/fetch\.ts$).*(?<!\.d)\.ts$/m,
    'no key file, no state, no sources',
  )
  await run('npm', ['install', '--global', '--prefer-offline', tarball], { cwd: prefix, env })
  const command = join(prefix, 'bin/p2p')

  const home = makeHome(t, ['inventory'])
  const cwd = home.directory
  const succeeds = p2pRunner({ cwd, command })
  assert.equal(await succeeds('--version'), `${VERSION}\n`)

  const port = await freePort()
  const common = { bind_address: '127.0.0.1' }
  const coordinator = home.config('coordinator-1', { ...common, port, coordinator_mode: true })
  const node = startNode(t, coordinator, { command })
  const { url, operatorFile = '' } = await node.ready()
  const seeds = { port: await freePort(), coordinator_addresses: [`127.0.0.1:${port}`] }
  const worker = startNode(t, home.config('worker-1', { ...common, ...seeds }), { command })
  await worker.event('joined')
  await succeeds('login')

  // The bundled services respond.
  const ask = () => p2p(['call', 'inventory/summary', '--node', 'worker-1'], { cwd, command })
  const { stdout } = await eventually(ask, ({ code }) => code === 0)
  assert.equal(typeof JSON.parse(stdout), 'object')

  // The API pages can load the OpenAPI document.
  const api = { url, ...(await signIn(url, operatorFile)) }
  const { openapi, info } = await send<{ openapi: string; info: { version: string } }>(api, 'GET', '/openapi.json')
  assert.deepEqual([openapi, `${info.version}\n`], ['3.1.0', await succeeds('--version')])

  // Create, test, deploy and call a service.
  await succeeds('init', 'shop')
  assert.match(await succeeds('test', 'shop'), /pass 2/)
  await succeeds('deploy', './shop')
  assert.deepEqual(JSON.parse(await succeeds('call', 'shop/greet', '--param', 'name=Ada')), { greeting: 'Hello Ada' })

  assert.equal(await worker.stop(), 0)
  assert.equal(await node.stop(), 0)
})

test('every link in the packed documentation points to a packed file', () => {
  const folder = installedProgram()
  const pages = globSync('**/*.md', { cwd: folder })
  assert.ok(pages.includes(join('docs', 'README.md')), 'the documentation is packed')
  const dead = pages.flatMap((page) =>
    linksIn(readFileSync(join(folder, page), 'utf8'))
      .filter((link) => !existsSync(resolve(folder, dirname(page), link.replace(/#.*/, ''))))
      .map((link) => `${page}: ${link}`),
  )
  assert.deepEqual(dead, [])
})

test('the package has the licence of every package that is listed as bundled', () => {
  const notices = readFileSync(join(installedProgram(), 'dist/THIRD-PARTY-NOTICES.txt'), 'utf8')
  const page = readFileSync(join(root, 'docs/internals/dependencies.md'), 'utf8')
  const section = page.split('\n## ').find((text) => text.startsWith('Bundled')) ?? ''
  const bundled = [...section.matchAll(/^\| ([@a-z]\S*) \|/gm)].map(([, name]) => name)

  assert.ok(bundled.includes('fastify') && bundled.includes('react'), 'the page was understood')
  assert.deepEqual(
    bundled.filter((name) => !notices.includes(`\n${name} `)),
    ['valibot'],
    'only a peer dependency is missing, whose code nothing imports',
  )
  assert.match(notices, /Permission is hereby granted/)
})

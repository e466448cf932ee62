import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { commitFolder } from '../../support/git-repository.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

/** An npm workspace that needs no registry. */
const FILES = {
  '.gitignore': 'dist\nnode_modules\n',
  'package.json': '{"workspaces":["apps/*","money"]}',
  'money/package.json':
    '{"name":"money","version":"1.0.0","main":"dist/index.js","scripts":{"build":"mkdir dist && cp index.js dist"}}',
  'money/index.js': "module.exports = (amount) => amount + ' euros'",
  'apps/web/package.json': JSON.stringify({
    name: 'web',
    scripts: { build: 'node build.js', start: 'node dist/server.js' },
    dependencies: { money: '*' },
  }),
  'apps/web/build.js': `const fs = require('fs')
const { TITLE, TOKEN, PASSWORD } = process.env
console.log('\\x1b[31mtoken', TOKEN, 'password', PASSWORD, 'priority', require('os').getPriority())
fs.mkdirSync('dist')
fs.writeFileSync('dist/server.js', fs.readFileSync('server.js', 'utf8').replace('STAMP', TITLE + ' ' + Math.random()))`,
  'apps/web/server.js':
    "require('http').createServer((_, response) => response.end('STAMP ' + require('money')(3))).listen(process.env.PORT)",
  'stale/package.json': '{"dependencies":{"added":"file:added"}}',
  'stale/added/package.json': '{"name":"added","version":"1.0.0"}',
  'stale/package-lock.json': '{"lockfileVersion":3,"packages":{"":{}}}',
  'pinned/package.json': '{}',
  'pinned/.nvmrc': 'lts/unknown',
  'site/page.html': '<div id="root"></div>',
}

const WEB = {
  path: 'apps/web',
  build: { secrets: { TOKEN: 'token' }, label: { node: 'builder' } },
  label: { role: 'coordinator' },
  hosts: ['shop.example'],
  env: { TITLE: 'first' },
  secrets: { PASSWORD: 'password' },
  'healthy-for': '0s',
}
const SITE = {
  path: 'site',
  build: {
    command: 'mkdir dist && echo $API $COMMIT | cat page.html - >dist/index.html',
    env: { COMMIT: '{git:commit}' },
  },
  env: { API: 'api.example' },
  hosts: ['site.example'],
  'healthy-for': '0s',
}

const WITHOUT_REPEAT = { skip: process.env['P2P_TEST_REPEAT'] !== undefined && 'the sandbox plays no part in it' }

test('a node builds a project from its source', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: { builder: {} }, start: { cwd } })
  const folder = join(cwd, 'shop')
  await writeFolder(folder, FILES)
  commitFolder(folder)
  const run = p2pRunner({ cwd, includesStderr: true })
  const json = async (...args: string[]) => JSON.parse(await p2pRunner({ cwd })(...args, '-o', 'json'))
  const write = (services: object): void =>
    writeFileSync(
      join(folder, 'p2p.yaml'),
      stringify({ name: 'shop', services: { web: WEB, site: SITE, ...services } }),
    )
  const deploy = (services: object, ...flags: string[]): Promise<string> => {
    write(services)
    return run('deploy', 'shop', ...flags)
  }
  const port = await freePort()
  const page = async (host = 'shop.example', path = '/'): Promise<string> => {
    const request = get({ port, path, agent: false, headers: { host, accept: 'text/html' } })
    return text(((await once(request, 'response')) as [IncomingMessage])[0])
  }
  const shows = (pattern: RegExp, ...where: string[]) =>
    eventually(
      () => page(...where).catch(String),
      (body) => pattern.test(body),
    )
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  for (const name of ['shop/token', 'shop/password', 'other/key'])
    await p2p(['secrets', 'set', name], { cwd, input: `value-of-${name}` })
  let first = ''

  await t.test('a workspace runs on a node that did not build it, beside a static site', async () => {
    write({})
    assert.match(
      (await p2p(['plan', 'shop'], { cwd })).stdout,
      /will run: npm install.*in money: npm run build.*in apps\/web: npm run build/s,
    )
    const output = await deploy({
      worker: { ...WEB, hosts: [], command: 'node -e "require(\'money\'); setInterval(() => {}, 1e3)"' },
    })
    assert.match(output, /\| token \[redacted\] password undefined priority 10\n/i)
    assert.match(output, /Built shop-web .*Reusing the previous build.*Built shop-worker /s)
    first = await shows(/^first 0\.\d+ 3 euros$/)
    await shows(/id="root".*api\.example [\da-f]{40}/, 'site.example', '/any/route')
    assert.ok(!existsSync(join(folder, 'node_modules')))
  })

  await t.test(
    'an equal source builds nothing, other variables do, and a rollback does not',
    WITHOUT_REPEAT,
    async () => {
      assert.doesNotMatch(await deploy({}, '--prune'), /Building/)
      assert.doesNotMatch(await deploy({ web: { ...WEB, env: { TITLE: 'second' } } }), /Building shop-site/)
      await shows(/^second/)
      assert.doesNotMatch(await run('rollback', 'shop', '2', '--yes'), /Building/)
      assert.equal(await shows(/^first/), first)
    },
  )

  await t.test(
    'a variable that the source does not name causes a build, but a secret or a setting runs no command again',
    WITHOUT_REPEAT,
    async () => {
      const changed = { ...WEB, env: { TITLE: 'third' } }
      await deploy({ web: changed })
      const before = await shows(/^third/)
      const web = { ...changed, env: { ...changed.env, BANNER: 'sale' }, hosts: [...WEB.hosts, 'www.shop.example'] }
      const output = await deploy({ web })
      assert.match(output, /Building shop-web/)
      assert.doesNotMatch(output, /Reusing the previous build/)
      const built = await eventually(page, (text) => text.startsWith('third') && text !== before)
      const secrets = { ...WEB.secrets, ADDED: 'token' }
      assert.match(await deploy({ web: { ...web, secrets, limits: { memoryMb: 300 } } }), /Reusing the previous build/)
      assert.match(await run('exec', 'shop-web', '--', 'sh', '-c', 'echo $BANNER ${#ADDED}'), /^sale 19$/m)
      assert.equal(await page(), built)
      assert.doesNotMatch(await deploy({}), /Building/)
    },
  )

  await t.test('a failed build names its cause, keeps its log and changes nothing', async () => {
    const failures: [build: object, cause: RegExp][] = [
      [{ command: 'no-such-compiler' }, /no-such-compiler is not installed\. Install it on the node/],
      [{ command: 'node -e "a = {"' }, /exited with code 1: SyntaxError: Unexpected end of input/],
      [{ command: 'sleep 600', timeout: '1s' }, /timed out after 1 ?s.*"build\.timeout"/],
      [
        { command: 'node -e "a = Buffer.alloc(4e8, 1); setInterval(() => {}, 1e3)"', memory: 250 },
        /its limit is 250 MB/,
      ],
      [{ command: 'echo written; ln -s ../../.. out' }, /"out" is a symbolic link that leaves the folder/],
    ]
    const web = { ...WEB, count: 2 }
    await assert.rejects(
      deploy({ web, site: { ...SITE, path: 'stale', command: 'true', build: true, secrets: WEB.secrets } }),
      /"npm ci.*" exited with code 1: .*Missing: added.*If package-lock\.json is out of date, run "npm install"(?!.*PASSWORD)/,
    )
    await assert.rejects(
      deploy({ web, pinned: { path: 'pinned', build: true, grant: 'net' } }),
      /on \S+, \.nvmrc asks for Node\.js lts\/unknown/,
    )
    for (const [build, cause] of failures)
      await assert.rejects(deploy({ web, site: { ...SITE, command: 'true', build } }), cause)
    assert.match((await p2p(['why', 'shop'], { cwd })).stdout, /"out" is a symbolic link/)
    const [{ number }] = await json('history', 'shop', '--by', 'revision')
    assert.match(await run('history', 'shop', '--build', String(number)), /\| written\n.*shop-site: failed/s)
    assert.equal((await json('history', 'shop-web'))[0].deployment.count, 1)
    assert.equal(await page(), first)
  })

  // This build lasts until the test responds to its request.
  const gate = createServer().listen(0, '127.0.0.1')
  t.after(() => gate.close().closeAllConnections())
  await once(gate, 'listening')
  const wait = `node -e "fetch('http://127.0.0.1:${(gate.address() as AddressInfo).port}')"`
  const begin = async (): Promise<ServerResponse> => {
    const request = once(gate, 'request')
    const build = { command: `${wait} && mkdir dist && echo late >dist/index.html`, label: { node: 'builder' } }
    await deploy({ site: { ...SITE, build } }, '--detach')
    return (await request)[1] as ServerResponse
  }

  await t.test('cancelling the deploy kills its build', async () => {
    const closed = once(await begin(), 'close')
    await run('operations', 'cancel', String((await json('operations'))[0].id))
    await closed
  })

  await t.test("a preview's build gives way to another build, and then starts again", WITHOUT_REPEAT, async () => {
    const request = once(gate, 'request')
    const build = { command: `${wait} && mkdir dist && cp page.html dist/index.html`, label: { node: 'builder' } }
    const services = { site: { path: 'site', build, grant: ['net'], 'healthy-for': '0s' } }
    writeFileSync(join(folder, 'p2p.branch.yaml'), stringify({ name: 'shop', services, environments: { preview: {} } }))
    await run('previews', 'allow', 'shop', '--without-sandbox')
    const deployed = run('deploy', 'shop/p2p.branch.yaml', '--preview', 'slow')
    const interrupted = once((await request)[1] as ServerResponse, 'close')
    const ofProduction = await begin()
    await interrupted
    const repeated = once(gate, 'request')
    await run('operations', 'cancel', String((await json('operations'))[0].id))
    ofProduction.end()
    ;((await repeated)[1] as ServerResponse).end()
    await deployed
  })

  await t.test('a build outlives its leader', async () => {
    const response = await begin()
    await cluster.coordinator.stop()
    await cluster.launch('coordinator-1').ready()
    response.end()
    await shows(/^late/, 'site.example')
  })

  await t.test("a project's token cannot give its build another project's secret", WITHOUT_REPEAT, async () => {
    const P2P_TOKEN = (
      await p2pRunner({ cwd })('users', 'add', 'ci', '--program', 'deploy', '--project', 'shop')
    ).trim()
    const { ca_fingerprint: P2P_FINGERPRINT } = await json('ca', 'show')
    write({ site: { ...SITE, build: { command: 'env', secrets: { KEY: 'other/key' } } } })
    const { code, stderr } = await p2p(['deploy'], {
      cwd: folder,
      env: { P2P_URL: cluster.url, P2P_TOKEN, P2P_FINGERPRINT },
    })
    assert.equal(code, 1)
    assert.match(stderr, /cannot use the secret other\/key/)
  })
})

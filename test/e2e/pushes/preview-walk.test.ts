import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { delimiter, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { stringify } from 'yaml'
import { SANDBOX } from '../../../scripts/parts.ts'
import { PROJECT_FILE, SERVICE } from '../../../src/project-file/project/service-keys.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

/* Continues access-walk.test.ts into the file: every key of p2p.yaml is classified. previews.test.ts does that for the keys of `container`. */

/** These affect only the preview itself, how much of a node it uses, or what the client packs or runs. */
const CONFINED_KEYS =
  `services path command dev image port pull platform count every label spread-by per-node memory cpus env-file config strategy check sticky rate-limit deny
  batch watch healthy-for deadline release release-timeout once time-zone retries version description exec container files ports publish web health
  restart limits scratch data update singleton reload startTimeoutMs stopTimeoutMs stopSignal user volumes start-empty database settings
  bucket quota keep readOnly serve strip-prefix undo tasks test rehearse`.split(/\s+/)

const REFUSED = 1
const INVALID = 2
const ACCEPTED = 3

/** How each other key could reach production or the node, and what `p2p plan` does about it. */
const ATTEMPTS: Record<string, [keys: object, exitCode: number, output: RegExp][]> = {
  name: [[{ name: 'shop-web' }, ACCEPTED, /Left out of the preview: the name shop-web/]],
  hosts: [
    [{ hosts: ['shop.example', '*.shop.example'] }, REFUSED, /host shop.example does not match.*host \*\.shop/s],
    [{ hosts: ['www.shop.example/login'] }, REFUSED, /cannot take requests from www.shop.example/],
  ],
  login: [[{ login: 'none' }, ACCEPTED, /Left out of the preview: "login: none"/]],
  secrets: [[{ secrets: { KEY: 'shop/key' } }, REFUSED, /cannot use the secret shop\/key/]],
  env: [[{ env: { KEY: '{secret:key}' } }, REFUSED, /secret shop-preview\/key is not set/]],
  build: [[{ build: { command: 'true', secrets: { KEY: 'shop/key' } } }, REFUSED, /cannot use the secret shop\/key/]],
  uses: [[{ uses: { web: 'shop-web:http' } }, REFUSED, /cannot use shop-web:http/]],
  s3: [[{ s3: 'shop-files' }, INVALID, /shop-files is not a service with "bucket"/]],
  after: [[{ after: 'shop-web' }, REFUSED, /cannot depend on shop-web/]],
  dependsOn: [[{ dependsOn: ['shop-web'] }, REFUSED, /cannot depend on shop-web/]],
  grant: [[{ grant: ['read=/', 'write=/srv', 'subject'] }, REFUSED, /(cannot grant .*){3}/s]],
  permissions: [[{ permissions: { net: true, read: ['/srv'] } }, REFUSED, /not granted/]],
  kind: [
    [
      { path: 'calls', command: null, env: null, volumes: null, hosts: null, kind: 'thread' },
      REFUSED,
      /runs inside the node/,
    ],
  ],
  cron: [
    [{ cron: '* * * * *', hosts: null, 'healthy-for': null }, REFUSED, /Left out of the preview: .* on a schedule/],
  ],
  backup: [[{ backup: { to: '/srv/backups' } }, ACCEPTED, /Left out of the preview: the backups/]],
  copies: [[{ copies: 3 }, ACCEPTED, /Left out of the preview: the standbys/]],
}

/** Prints which of the paths in PATHS exist, at build time or as a web page. */
const LOOK = `const fs = require('fs')
const { PATHS = '', FILES, NAME, MAIL, PORT } = process.env
const seen = () => JSON.stringify(PATHS.split(':').filter((path) => fs.existsSync(path)))
if (!PORT) console.log('sees', seen())
else {
  fs.writeFileSync(FILES + '/' + NAME, '')
  require('http').createServer((_, response) => response.end([fs.readdirSync(FILES), MAIL, seen()].join(' '))).listen(PORT)
}`

const CALLS = `import { defineService, method, z } from 'p2p-core/service'
export default defineService({ name: 'calls', version: '1.0.0', methods: {
  attempt: method({ description: 'Calls a method', public: true, params: z.object({ target: z.string() }),
    handler: ({ target }, { service }) => service.proxy[target].ping({}).then(() => 'succeeded', (error) => error.code) }),
} })`

test('a branch gets a preview that reaches nothing of production, and leaves nothing behind', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const env = { PATH: [SANDBOX, process.env['PATH']].join(delimiter) }
  const cluster = await startCluster(t, home, {
    workers: {},
    config: { rate_limit_enabled: false },
    start: { cwd, env },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const json = async (...args: string[]) => JSON.parse(await p2pRunner({ cwd })(...args, '-o', 'json'))
  const port = await freePort()
  const page = async (host: string): Promise<string> => {
    const [response] = (await once(get({ port, agent: false, headers: { host } }), 'response')) as [IncomingMessage]
    return response.statusCode === 200 ? text(response) : String(response.resume().statusCode)
  }
  const shows = (host: string, pattern: RegExp) =>
    eventually(
      () => page(host).catch(String),
      (body) => pattern.test(body),
    )
  await writeFolder(cwd, { 'shop/app/look.js': LOOK, 'shop/calls/main.ts': CALLS })
  const web = {
    path: 'app',
    command: 'node look.js',
    hosts: ['shop.example', 'www.shop.example'],
    volumes: ['files'],
    env: { FILES: '{volume:files}', NAME: 'production' },
    secrets: { MAIL: 'mail' },
    'healthy-for': '0s',
  }
  const write = (keys: object, services: object = {}): void => {
    const own = { hosts: ['{preview}.shop.example'], env: { NAME: '{preview}' }, ...keys }
    const environments = { preview: { services: { web: own, ...services } } }
    writeFileSync(join(cwd, 'shop/p2p.yaml'), stringify({ name: 'shop', services: { web }, environments }))
  }
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  for (const name of ['shop/mail', 'shop/key', 'shop-preview/mail'])
    await p2p(['secrets', 'set', name], { cwd, input: `value-of-${name}` })
  await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--public')
  write({})
  await run('deploy', 'shop')
  const production = await shows('shop.example', /^production value-of-shop\/mail/)
  const ca = await json('ca', 'show')
  const variablesFor = async (name: string, rights: string) => ({
    P2P_URL: cluster.url,
    P2P_FINGERPRINT: ca.ca_fingerprint as string,
    P2P_TOKEN: (await json('users', 'add', name, '--program', rights, '--project', 'shop')).token as string,
  })
  const ofBranches = await variablesFor('branches', 'previews')
  const ofMain = await variablesFor('main', 'deploy')
  const asBranch = p2pRunner({ cwd, env: ofBranches, includesStderr: true })
  const state = dirname(dirname(globSync(join(cwd, '**/services/shop_volumes'))[0] as string))

  await t.test('a CI job downloads the command as the guide says', async () => {
    const guide = readFileSync(join(import.meta.dirname, '../../../docs/guides/ci.md'), 'utf8')
    const script = (/# ci\/get-p2p\.sh.*?(?=```)/s.exec(guide)?.[0] ?? '').replace('x64', process.arch)
    const directory = join(cwd, 'runner')
    mkdirSync(directory)
    const options = { env: { ...process.env, ...ofBranches, P2P_CA: ca.ca_certificate, no_proxy: '*' } }
    await promisify(execFile)('sh', ['-c', script, 'sh', directory], options)
    const { stderr } = await promisify(execFile)(join(directory, 'p2p-core/bin/p2p'), ['previews'], options)
    assert.match(stderr, /Previews of shop are allowed/)
  })

  await t.test('it has its own data and secrets, and its code sees no file of the node', async () => {
    const paths = [cluster.operatorFile, cluster.files['coordinator-1'], join(state, 'services/shop_volumes')]
    const keys = { build: 'node look.js', env: { NAME: '{preview}', PATHS: paths.join(':') } }
    write(keys, { calls: { path: 'calls', 'healthy-for': '0s' } })
    const output = await asBranch('deploy', 'shop', '--preview', 'cart')
    const body = await shows('cart.shop.example', /^cart value-of-shop-preview\/mail /)
    if (!isLeftOut('bubblewrap')) assert.deepEqual([/sees (.*)/.exec(output)?.[1], body.split(' ')[2]], ['[]', '[]'])
    const call = (target: string) => run('call', 'shop-preview-cart-calls/attempt', JSON.stringify({ target }))
    assert.match(await call('shop-preview-cart-calls'), /succeeded/)
    assert.match(await call('log_collector'), /P2P_RPC_ACCESS_DENIED/)
    await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--max', '2')
    await shows('cart.shop.example', /^[34]\d\d$/)
  })

  await t.test('no key of the file reaches production, even if an admin deploys it', async () => {
    const keys = new Set([...Object.keys(PROJECT_FILE.shape), ...Object.keys(SERVICE.shape)])
    assert.deepEqual([...CONFINED_KEYS, ...Object.keys(ATTEMPTS)].sort(), [...keys].sort())
    const wrong: string[] = []
    for (const [attempt, exitCode, output] of Object.values(ATTEMPTS).flat()) {
      write(attempt)
      const { code, stdout, stderr } = await p2p(['plan', 'shop', '--preview', 'other'], { cwd })
      if (code !== exitCode || !output.test(stdout + stderr))
        wrong.push(`${JSON.stringify(attempt)}: ${code} ${stdout}${stderr}`)
    }
    assert.deepEqual(wrong, [])
  })

  await t.test('the tokens of production and of previews cannot act for each other', async () => {
    write({})
    const denied = async (variables: Record<string, string>, ...args: string[]): Promise<void> => {
      const { code, stderr } = await p2p(args, { cwd, env: variables })
      assert.notEqual(code, 0)
      assert.match(stderr, /is limited to|can only deploy and remove previews/, args.join(' '))
    }
    await denied(ofMain, 'deploy', 'shop', '--preview', 'other')
    await denied(ofBranches, 'deploy', 'shop')
    await denied(ofBranches, 'deploy', 'shop', '--name', 'blog', '--preview', 'other')
    await denied(ofBranches, 'logs', 'shop-web')
    writeFileSync(
      join(cwd, 'shop/p2p.db.yaml'),
      'name: shop\nservices: { db: { database: "postgres:17", name: blog-db } }',
    )
    await denied(ofMain, 'plan', 'shop/p2p.db.yaml')
    assert.doesNotMatch(await asBranch('operations', '-o', 'json'), /"shop"/)
    assert.doesNotMatch(await asBranch('hosts', '-o', 'json'), /shop-web/)
  })

  await t.test('its removal deletes all of it, and nothing else', async () => {
    const files = (): string[] => globSync(['services/shop-preview-cart*', 'builds/*'], { cwd: state })
    assert.ok(files().some((file) => file.startsWith('builds')))
    assert.match(await asBranch('previews', 'remove', 'shop', 'cart'), /Removed: shop-preview-cart/)
    assert.deepEqual(files(), [])
    await shows('cart.shop.example', /^404$/)
    assert.doesNotMatch(await run('projects'), /preview/)
    assert.ok(existsSync(join(state, 'services/shop_volumes')))
    assert.equal(await page('shop.example'), production)
    assert.match(await run('audit'), /previews/)
  })
})

test("a preview never stands in production's way", async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start: { cwd } })
  const run = p2pRunner({ cwd, includesStderr: true })
  const json = async (...args: string[]) => JSON.parse(await p2pRunner({ cwd })(...args, '-o', 'json'))
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  const ports = ['--http-port', String(await freePort()), '--https-port', String(await freePort())]
  await run('gateways', 'add', 'coordinator-1', ...ports)
  await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--memory', '128', '--without-sandbox')
  const web = {
    path: 'app',
    command: 'node main.js',
    hosts: ['api.shop.example'],
    'env-file': 'live.env',
    'healthy-for': '0s',
  }
  const preview = {
    services: { web: { hosts: ['{preview}.shop.example'], count: 50, memory: 4_096, 'env-file': null } },
  }
  await writeFolder(join(cwd, 'shop'), {
    'p2p.yaml': stringify({ name: 'shop', services: { web }, environments: { preview } }),
    'live.env': 'MODE=live',
    'app/main.js': `const held = Buffer.alloc(Number(process.env.MB ?? 0) << 20, 1)
require('http').createServer((_, response) => response.end(String(held.length))).listen(process.env.PORT)`,
  })
  const service = 'shop-preview-api-web'
  assert.match(await run('deploy', 'shop', '--preview', 'api'), /count of \S+ to 1\n.*to 128 MB/s)
  assert.deepEqual(await json('env', 'list', service), [])
  assert.match((await p2p(['scale', service, '2', '--yes'], { cwd })).stderr, /limit of instances is 1/)

  await run('stop', service)
  const status = await eventually(
    () => json('status'),
    ({ notices }) => notices !== undefined,
  )
  assert.doesNotMatch(JSON.stringify([status.attention, status.problems]), /shop/)
  await run('start', service)
  // The rollout itself fails if the kernel enforces the limit.
  const { stderr } = await p2p(['env', 'set', service, 'MB=200'], { cwd })
  await eventually(
    () => run('why', service),
    (found) => /memoryMb is 128/.test(stderr + found),
  )

  const env = {
    P2P_URL: cluster.url,
    P2P_FINGERPRINT: (await json('ca', 'show')).ca_fingerprint as string,
    P2P_TOKEN: (await json('users', 'add', 'ci', '--program', 'deploy', '--project', 'shop')).token as string,
  }
  const taken = await p2p(['deploy', 'shop'], { cwd, env })
  assert.match(taken.stderr, /takes api\.shop\.example from the preview/)
  assert.match(await run('previews'), /Another project has taken api\.shop\.example/)
  await run('previews', 'remove', 'shop', 'api')
  const [host] = await json('hosts')
  assert.deepEqual([host.service, host.login, host.by], ['shop-web', undefined, 'person:ci'])
})

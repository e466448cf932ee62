import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { parse, stringify } from 'yaml'
import { commitFolder } from '../../support/git-repository.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'
import { fc } from '../../support/fast-check.ts'
import { SEED } from '../../support/seed.ts'

const FILES = {
  'package.json': '{"name":"shop","version":"1.0.0"}',
  'db.js': `require('net').createServer((socket) => socket.on('error', () => {}).end('rows of ' + process.env.PASSWORD)).listen(process.env.PORT, process.env.HOST)`,
  // A request for /NAME stores a file of that name.
  'web.js': `const fs = require('fs')
const { TITLE, UPLOADS, DB, PORT, HOST } = process.env
if (TITLE === 'broken') process.exit(3)
require('http').createServer(async ({ url }, response) => {
  if (url !== '/') fs.writeFileSync(UPLOADS + url, '')
  const rows = await require('stream/consumers').text(require('net').connect(DB.split(':')[1], DB.split(':')[0])).catch(String)
  response.end([TITLE, rows, fs.readdirSync(UPLOADS).sort()].join('|'))
}).listen(PORT, HOST)`,
  'worker.js': `require('fs').writeFileSync(process.env.UPLOADS + '/from-worker', ''); console.log('the worker is up'); setInterval(() => {}, 1e3)`,
}

const APP = { path: '.', 'healthy-for': '1s', volumes: ['uploads'], env: { UPLOADS: '{volume:uploads}' } }
const WEB = { ...APP, command: 'node web.js', hosts: ['shop.example'], uses: { db: 'db:sql' } }
const webWith = (TITLE: string, more: object = {}) => ({ ...WEB, env: { ...APP.env, DB: '{uses:db}', TITLE }, ...more })
const SERVICES = {
  db: { path: '.', 'healthy-for': '1s', command: 'node db.js', ports: { sql: 0 }, secrets: { PASSWORD: 'password' } },
  web: webWith('one'),
  worker: { ...APP, command: 'node worker.js && echo done' },
  nightly: { path: '.', command: 'echo reported', cron: '0 3 1 1 *' },
}

test('a project of a web process, a worker, a job and a database', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const config = home.config('coordinator-1', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  let node = startNode(t, config, { cwd })
  const { url } = await node.ready()
  const folder = join(cwd, 'shop')
  mkdirSync(folder)
  for (const [path, content] of Object.entries(FILES)) writeFileSync(join(folder, path), content)
  const write = (services: object): void =>
    writeFileSync(join(folder, 'p2p.yaml'), `\uFEFF${stringify({ name: 'shop', services }).replaceAll('\n', '\r\n')}`)
  write(SERVICES)
  commitFolder(folder)
  const run = p2pRunner({ cwd, includesStderr: true })
  const json = async (...args: string[]) => JSON.parse(await p2pRunner({ cwd })(...args, '-o', 'json'))
  const page = async (path = '/', host = 'shop.example'): Promise<string> => {
    const [response] = (await once(get({ port: httpPort, path, agent: false, headers: { host } }), 'response')) as [
      IncomingMessage,
    ]
    return text(response)
  }
  const shows = (start: string) =>
    eventually(
      () => page().catch(String),
      (body) => body.startsWith(start),
    )
  await run('login')
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(httpPort), '--https-port', String(httpsPort))

  await t.test('is refused with the line of a missing secret before anything changes', async () => {
    await assert.rejects(
      run('deploy', 'shop'),
      /shop\/p2p\.yaml:\d+:\d+: secret shop\/password is not set[^]*Nothing was changed/,
    )
    assert.deepEqual([await json('projects'), await json('hosts')], [[], []])
  })

  await t.test('is deployed for the first time from CI, with a token that can deploy nothing else', async () => {
    const { code } = await p2p(['secrets', 'set', 'shop/password'], { cwd, input: 'secret' })
    assert.equal(code, 0)
    const P2P_TOKEN = (
      await p2pRunner({ cwd })('users', 'add', 'ci', '--program', 'deploy', '--project', 'shop')
    ).trim()
    const { ca_fingerprint: P2P_FINGERPRINT } = await json('ca', 'show')
    const ci = p2pRunner({ cwd: folder, includesStderr: true, env: { P2P_URL: url, P2P_TOKEN, P2P_FINGERPRINT } })
    assert.match(await ci('deploy'), /The data of shop\S* is not backed up/)
    await shows('one|rows of secret|from-worker')
    await assert.rejects(ci('deploy', '--name', 'blog'), /limited to the project shop/)
    await assert.rejects(ci('remove', 'shop', '--yes'), /P2P_RPC_ACCESS_DENIED/)
    assert.match(await run('history', 'shop'), /1 +succeeded, current +[0-9a-f]{7} /)
    assert.match(await run('history', 'shop', '--by', 'generation'), /shop-web .* [0-9a-f]{7} /)
    await eventually(
      () => run('logs', 'shop'),
      (lines) => lines.includes('the worker is up'),
    )
    assert.match(await run('why', 'shop'), /shop-db[^]*shop-worker/)
  })

  await t.test('exports a file that changes nothing', async () => {
    const exported = await p2pRunner({ cwd })('export', 'shop')
    assert.ok(!exported.includes(': secret\n'))
    write(parse(exported).services)
    await run('plan', 'shop')
  })

  await t.test('is stopped and started without running its job, and rolled back', async () => {
    await run('stop', 'shop')
    assert.equal((await json('projects'))[0].status, 'stopped')
    await run('start', 'shop')
    await shows('one|')
    assert.ok(!(await run('logs', 'shop-nightly')).includes('reported'))
    write({ ...SERVICES, web: webWith('two') })
    await run('deploy', 'shop')
    await shows('two|')
    assert.match(await run('rollback', 'shop'), /Done: shop runs revision \d+, a rollback to \d+/)
    await shows('one|')
  })

  await t.test('keeps its host with the old service until a renamed one is healthy', async () => {
    const { web: _web, ...rest } = SERVICES
    write({ ...rest, site: webWith('broken', { deadline: '5s', volumes: [], env: { TITLE: 'broken' } }) })
    await assert.rejects(run('deploy', 'shop', '--prune'), /Not deployed: shop-site/)
    await shows('one|')
    write({ ...rest, site: webWith('renamed') })
    await run('deploy', 'shop', '--prune')
    await shows('renamed|rows of secret|from-worker')
    assert.deepEqual((await json('projects'))[0].services.toSorted(), [
      'shop-db',
      'shop-nightly',
      'shop-site',
      'shop-worker',
    ])
  })

  await t.test('converges after edits, manual changes and interrupted deploys, and loses no file', async () => {
    const disturbances: Record<string, (web: string) => Promise<unknown>> = {
      'manual changes': async (web) => {
        await run('scale', web, '3', '--yes')
        await run('hosts', 'set', 'extra.example', '--service', web)
        await run('stop', 'shop-worker')
      },
      removal: () => run('remove', 'shop', '--yes'),
      'killed coordinator': async () => {
        await run('deploy', 'shop', '--prune', '--detach')
        node.kill('SIGKILL')
        await node.exited
        node = startNode(t, config, { cwd })
        await node.ready()
        await eventually(
          () => p2p(['history', 'shop', '--follow'], { cwd }),
          ({ stderr }) => !stderr.includes('error:'),
        )
      },
    }
    const edit = fc.record({
      key: fc.constantFrom('web', 'site'),
      count: fc.integer({ min: 1, max: 2 }),
      hasJob: fc.boolean(),
    })
    const edits = fc.sample(edit, { numRuns: 3, seed: SEED + 37 })
    const stored = ['from-worker']
    let web = 'shop-site'
    for (const [index, [name, disturb]] of Object.entries(disturbances).entries()) {
      const { key, count, hasJob } = edits[index] as (typeof edits)[number]
      stored.push(`upload-${index}`)
      await eventually(
        () => page(`/upload-${index}`),
        (body) => body.endsWith(`upload-${index}`),
      )
      const { db, worker, nightly } = SERVICES
      write({ db, worker, [key]: webWith(name, { count }), ...(hasJob && { nightly }) })
      await disturb(web)
      await run('deploy', 'shop', '--prune')
      web = `shop-${key}`
      await shows(`${name}|rows of secret|${stored.join()}`)
      assert.doesNotMatch(await run('plan', 'shop', '--prune'), /warning/)
      assert.deepEqual(
        (await json('hosts')).map(({ host }: { host: string }) => host),
        ['shop.example'],
      )
    }
  })
})

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer, get } from 'node:http'
import { join } from 'node:path'
import { describe, type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { startCluster } from '../support/cluster.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const WORKS = 'response.end("ok")'
const BROKEN = 'console.error(new TypeError("no price list")); response.writeHead(500).end()'
const QUOTED = /shop\.example\/ responds with 500, and the app logged: TypeError: no price list/

/** Starts a cluster with a gateway, and a backend that the shop's pages can ask. */
async function startShop(t: TestContext, workers = {}) {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers,
    config: { rate_limit_enabled: false },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const attempt = (...args: string[]) => p2p(args, { cwd }).then(({ stdout, stderr }) => stdout + stderr)
  const port = await freePort()
  const backendPort = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'c1', '--http-port', String(port), '--https-port', String(await freePort()))
  const backend = { status: 200, paths: [] as unknown[] }
  const server = createServer(({ url }, response) => {
    backend.paths.push(url)
    response.writeHead(backend.status).end()
  }).listen(backendPort, '127.0.0.1')
  t.after(() => server.close().closeAllConnections())
  const viaBackend = `fetch("http://127.0.0.1:${backendPort}").then(({ status }) => response.writeHead(status).end('ok'))`

  mkdirSync(join(cwd, 'shop'))
  const write = (code: string, keys: object = {}): void => {
    const web = {
      path: '.',
      hosts: ['shop.example'],
      'healthy-for': '0s',
      deadline: '2m',
      label: { node: 'c1' },
      ...keys,
    }
    writeFileSync(join(cwd, 'shop/p2p.yaml'), JSON.stringify({ name: 'shop', services: { web } }))
    writeFileSync(join(cwd, 'shop/package.json'), '{ "scripts": { "start": "node server.js" } }')
    writeFileSync(
      join(cwd, 'shop/server.js'),
      `require('http').createServer((request, response) => { ${code} }).listen(process.env.PORT)`,
    )
  }
  const deploy = (code: string, keys?: object): Promise<string> => {
    write(code, keys)
    return run('deploy', 'shop')
  }
  const visit = (path = '/'): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port, path, headers: { host: 'shop.example' }, agent: false }
      get(options, (response) => resolve(response.resume().statusCode)).on('error', reject)
    })
  /** Runs a command that must fail, while visitors must get their page. */
  const refused = async (args = ['deploy', 'shop']): Promise<string> => {
    await eventually(visit, (status) => status === 200)
    const statuses = new Set()
    const command = p2p(args, { cwd })
    while (!(await Promise.race([command, setTimeout(100)])))
      for (const status of await Promise.all([visit(), visit(), visit('/pay')])) statuses.add(status)
    const { code, stderr } = await command
    assert.deepEqual([code, ...statuses], [1, 200], stderr)
    return stderr
  }

  return { cwd, run, attempt, backend, backendPort, viaBackend, write, deploy, visit, refused }
}

// A failing page is tried for a while before it counts, so the groups wait together, each in its own cluster.
describe('a version whose pages fail reaches no visitor', { concurrency: true }, () => {
  test('first deploys and rollbacks', async (t) => {
    const { run, attempt, deploy, visit, refused } = await startShop(t)

    await t.test('a first deploy ends with the error, which the status repeats', async () => {
      const output = await deploy(BROKEN)
      assert.match(output.split('\n').slice(-3).join('\n'), QUOTED)
      assert.doesNotMatch(output, /Done:|1 of 1 healthy/)
      assert.match(await attempt('status'), /shop +(project +)?failing/)
      assert.match(await attempt('why', 'shop'), QUOTED)
      assert.match(await deploy(WORKS), /Checked: shop\.example\/ responds with 200\n$/)
      assert.match(await attempt('status'), /shop +(project +)?healthy/)
    })

    await t.test('a rollback to a broken version needs --force, unless the site is broken too', async () => {
      assert.match(await refused(['rollback', 'shop', '1', '--yes']), /works in the current version.*--force/)
      assert.match(await refused(['rollback', 'shop-web', '1', '--yes']), QUOTED)
      await run('rollback', 'shop-web', '1', '--yes', '--force')
      assert.equal(await visit(), 500)

      await deploy(`${BROKEN};`)
      await run('rollback', 'shop', '1', '--yes')
      await deploy(WORKS)
      await run('rollback', 'shop', '1', '--yes', '--force')
      assert.equal(await visit(), 500)
      await deploy(WORKS)
    })
  })

  test('updates', async (t) => {
    const { cwd, write, deploy, refused } = await startShop(t, { w1: {} })
    await deploy(WORKS)

    const updates = {
      'starts first': {},
      'stops first': { update: { order: 'stop-first' } },
      'runs on another node': { label: { node: 'w1' } },
    }
    for (const [name, keys] of Object.entries(updates)) {
      await t.test(`a broken version that ${name} is refused`, async () => {
        write(BROKEN, keys)
        assert.match(await refused(), QUOTED)
      })
    }

    await t.test('so is a secret that breaks a listed page, and its value is masked', async () => {
      await p2p(['secrets', 'set', 'shop/key'], { cwd, input: 'the-right-key' })
      const code = `const { KEY } = process.env
      if (request.url === '/' || KEY.includes('right')) return ${WORKS}
      response.writeHead(500).end('<title>Unknown key ' + KEY + '</title>')`
      await deploy(code, { check: ['/', '/pay'], secrets: { KEY: 'key' } })
      await p2p(['secrets', 'set', 'shop/key'], { cwd, input: 'the-wrong-key' })
      const [{ id }] = JSON.parse(await p2pRunner({ cwd })('operations', '-o', 'json'))
      const output = await refused(['operations', String(id), '--follow'])
      assert.match(output, /shop\.example\/pay responds with 500 \("Unknown key /)
      assert.doesNotMatch(output, /the-wrong-key/)
    })
  })

  test('unusual pages and outages', async (t) => {
    const { attempt, backend, backendPort, viaBackend, deploy } = await startShop(t)

    await t.test('unusual pages pass, and the check is bounded and asks no other site', async () => {
      const code = `const pour = () => { while (response.write(Buffer.alloc(65536))); }
      switch (request.url) {
        case '/endless': return response.write('.')
        case '/huge': response.on('drain', pour); return pour()
        case '/away': return response.writeHead(302, { location: 'http://127.0.0.1:${backendPort}/away' }).end()
        case '/login': return response.writeHead(401).end()
        case '/warming': return response.writeHead((globalThis.tries = (globalThis.tries ?? 0) + 1) > 3 ? 200 : 503).end('ok')
        default: response.writeHead(403).end()
      }`
      await deploy(`if (request.url !== '/away') return ${WORKS}; ${BROKEN}`)
      const output = await deploy(code, { check: ['/', '/endless', '/huge', '/away', '/login', '/warming'] })
      for (const path of ['endless', 'huge', 'warming'])
        assert.ok(output.includes(`/${path} responds with 200`), output)
      assert.match(output, /warning: shop\.example\/ responds with 403; the previous version sent 200/)
      assert.match(output, /warning: shop\.example\/away .* which visitors cannot reach/)
      assert.deepEqual(backend.paths, [])
    })

    await t.test('a deploy during an outage proceeds, and the status recovers with the page', async () => {
      await deploy(viaBackend)
      backend.status = 500
      assert.match(await deploy(`${viaBackend};`), /Not working: shop\.example\/ responds with 500/)
      backend.status = 200
      await eventually(
        () => attempt('status'),
        (text) => /shop +(project +)?healthy/.test(text),
      )
    })
  })

  test('routes and hosts', async (t) => {
    const { run, attempt, deploy, visit } = await startShop(t)
    await deploy(WORKS)

    await t.test('a route that fails since a deploy becomes a problem, which a rollback ends', async () => {
      const untilWhy = (isEnough: (text: string) => boolean) =>
        eventually(async () => {
          for (let count = 0; count < 10; count++) await Promise.all([visit(), visit('/cart'), setTimeout(200)])
          return attempt('why', 'shop')
        }, isEnough)
      let rounds = 0
      await untilWhy(() => ++rounds > 3)
      await deploy(`if (request.url === '/') return ${WORKS}; ${BROKEN}`, { 'healthy-for': '5s' })
      const why = await untilWhy((text) => text.includes('Since revision'))
      assert.match(
        why,
        /GET \/cart fails (9\d|100) %.*before, 0 of \d+[^]*TypeError: no price list[^]*p2p rollback shop/,
      )
      await run('rollback', 'shop', '--yes')
      await untilWhy((text) => !text.includes('GET /cart fails'))
    })

    await t.test('a version may reject the host that it gives up, and the check can be turned off', async () => {
      const strict = 'response.writeHead(request.headers.host === "store.example" ? 200 : 400).end("ok")'
      assert.match(await deploy(strict, { hosts: ['store.example'] }), /store\.example\/ responds with 200/)
      assert.doesNotMatch(await deploy(BROKEN, { hosts: ['store.example'], check: false }), /responds with/)
    })
  })
})

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { startCluster } from '../support/cluster.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../support/node-process.ts'

/** Reads its orders when it starts and writes them all with each new one, so a second version would overwrite those of the first. */
const SERVER = `
const fs = require('fs')
const file = (process.env.DATA ?? process.env.HOME) + '/orders.json'
const orders = fs.existsSync(file) ? JSON.parse(fs.readFileSync(file)) : []
const server = require('http').createServer((request, response) => {
  if (request.method !== 'POST') return response.end(JSON.stringify(orders))
  orders.push(request.url)
  fs.writeFileSync(file + '.new', JSON.stringify(orders))
  fs.renameSync(file + '.new', file)
  response.end('saved')
})
setTimeout(() => server.listen(process.env.PORT), 300)
`

/** Reads the orders, takes its time, and writes them back. It fails before it writes if the version is marked as broken. */
const MIGRATION = `
const fs = require('fs')
const file = process.env.DATA + '/orders.json'
const orders = fs.existsSync(file) ? fs.readFileSync(file) : '[]'
setTimeout(() => (fs.readFileSync('server.js', 'utf8').endsWith('broken') ? process.exit(1) : fs.writeFileSync(file, orders)), 1_000)
`

const PLACES = {
  volume: { volumes: ['orders'], env: { DATA: '{volume:orders}' }, release: 'node migrate.js' },
  data: { env: { DATA: '{data}' } },
  home: {},
}

/** Starts a node with a gateway. */
async function startSite(t: TestContext) {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers: {},
    config: { rate_limit_enabled: false },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'c1', '--http-port', String(port), '--https-port', String(await freePort()))

  const send = (place: string, method: string, path: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port, method, path, headers: { host: `${place}.example` }, agent: false }
      request(options, (response) => resolve(text(response)))
        .on('error', reject)
        .end()
    })
  return { cwd, run, port, send }
}

test('no change of a web app without an update order loses an order or fails a request', async (t) => {
  const { cwd, run, send } = await startSite(t)
  const deploy = (version: number | 'broken'): Promise<string> => {
    writeFileSync(join(cwd, 'shop/server.js'), `${SERVER}// Version ${version}`)
    return run('deploy', 'shop')
  }

  const places = Object.keys(PLACES)
  const services = Object.entries(PLACES).map(([place, keys]) => [
    place,
    { path: '.', hosts: [`${place}.example`], 'healthy-for': '0s', ...keys },
  ])
  mkdirSync(join(cwd, 'shop'))
  writeFileSync(join(cwd, 'shop/p2p.yaml'), JSON.stringify({ name: 'shop', services: Object.fromEntries(services) }))
  writeFileSync(join(cwd, 'shop/package.json'), '{ "scripts": { "start": "node server.js" } }')
  writeFileSync(join(cwd, 'shop/migrate.js'), MIGRATION)
  await deploy(1)
  for (const place of places)
    await eventually(
      () => send(place, 'GET', '/'),
      (body) => body === '[]',
    )

  const closed = new AbortController()
  const customers = places.map(async (place) => {
    const answers = new Map<string, string>()
    let longestMs = 0
    while (!closed.signal.aborted) {
      const order = `/${answers.size}`
      const startedMs = performance.now()
      answers.set(order, await send(place, 'POST', order).catch(String))
      longestMs = Math.max(longestMs, performance.now() - startedMs)
      await setTimeout(50)
    }
    return { place, answers, longestMs }
  })

  try {
    const output = await deploy(2)
    assert.match(output, /stop-first, because it can write to the volume orders/)
    assert.match(output, /shop-volume stops before its release command runs/)
    await run('rollback', 'shop', '--force')
    await run('env', 'set', 'shop', 'GREETING=hello')
    for (const place of places) await run('restart', `shop-${place}`)
    await assert.rejects(deploy('broken'), /release command/)
  } finally {
    closed.abort()
  }

  for (const { place, answers, longestMs } of await Promise.all(customers)) {
    t.diagnostic(`${place}: ${answers.size} orders, of which the slowest waited ${Math.round(longestMs)} ms`)
    assert.deepEqual(new Set(answers.values()), new Set(['saved']), place)
    assert.deepEqual(JSON.parse(await send(place, 'GET', '/')), [...answers.keys()], place)
  }
})

test('the first order of an app is not lost if it arrives while the next version starts', async (t) => {
  const { cwd, run, port, send } = await startSite(t)
  const web = { path: '.', hosts: ['home.example'], 'healthy-for': '0s' }
  mkdirSync(join(cwd, 'shop'))
  writeFileSync(join(cwd, 'shop/p2p.yaml'), JSON.stringify({ name: 'shop', services: { web } }))
  writeFileSync(join(cwd, 'shop/package.json'), '{ "scripts": { "start": "node server.js" } }')
  writeFileSync(join(cwd, 'shop/server.js'), SERVER)
  await run('deploy', 'shop')
  await eventually(
    () => send('home', 'GET', '/'),
    (body) => body === '[]',
  )

  // The next version has read that there are no orders when it sends one to the running version.
  const order = { host: '127.0.0.1', port, method: 'POST', path: '/first', headers: { host: 'home.example' } }
  const listen = 'const listen = () => server.listen(process.env.PORT)'
  const start = `orders.length > 0 ? listen() : require('http').request(${JSON.stringify(order)}, listen).end()`
  writeFileSync(join(cwd, 'shop/server.js'), SERVER.replace(/^setTimeout.*$/m, `${listen}\n${start}`))
  await run('deploy', 'shop')
  assert.equal(await send('home', 'GET', '/'), '["/first"]')
})

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import type { ApiDeploymentHistoryEntry, ApiRevision } from '../../../src/api/types.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const SERVER = `require('http').createServer((request, response) => {
  response.writeHead(request.url === '/checkout' && process.env.TAX_MODE ? 500 : 200).end()
}).listen(process.env.PORT)`
/** Enough traffic to compare the next revision with. */
const BASELINE_MS = 15_000
const WORKS = 'setInterval(() => {}, 1000)'
const CRASHES =
  'setTimeout(() => { console.error(new Error("Bad job:\\n - ADDRESS is empty")); process.exit(1) }, 8000)'

test('a change that breaks its app after the deploy fails its trial', { concurrency: true }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers: {},
    config: { rate_limit_enabled: false },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const read = async (...args: string[]): Promise<string> => (await p2p(args, { cwd })).stdout
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'c1', '--http-port', String(port), '--https-port', String(await freePort()))

  function write(name: string, code: string, keys: object = {}): void {
    const app = { path: '.', command: 'node main.js', 'healthy-for': '1s', ...keys }
    mkdirSync(join(cwd, name), { recursive: true })
    writeFileSync(join(cwd, name, 'p2p.yaml'), JSON.stringify({ name, undo: 'auto', services: { app } }))
    writeFileSync(join(cwd, name, 'package.json'), '{}')
    writeFileSync(join(cwd, name, 'main.js'), code)
  }

  async function deploy(name: string, code: string, keys?: object): Promise<void> {
    write(name, code, keys)
    await run('deploy', name)
  }

  function untilLatest(project: string, matches: (latest: ApiRevision) => boolean): Promise<ApiRevision[]> {
    const history = async (): Promise<ApiRevision[]> => {
      await setTimeout(3_000)
      return JSON.parse(await read('history', project, '--by', 'revision', '--output', 'json')) as ApiRevision[]
    }
    return eventually(history, ([latest]) => latest?.state === 'succeeded' && matches(latest))
  }

  /** Every request claims to come from another client. */
  let requests = 0
  function checkOut(localAddress: string, host = 'shop.example'): Promise<number | undefined> {
    const headers = { host, 'x-forwarded-for': `198.51.100.${requests++ % 250}` }
    return new Promise((resolve) => {
      const options = { host: '127.0.0.1', port, path: '/checkout', headers, localAddress, agent: false }
      get(options, (response) => resolve(response.resume().statusCode)).on('error', () => resolve(undefined))
    })
  }

  const worker = t.test('a crashing worker is undone, and a later rollback skips it', async () => {
    await deploy('mail', WORKS)
    await deploy('mail', CRASHES)
    const [undo, failed] = await untilLatest('mail', ({ undoes }) => undoes === 2)
    assert.deepEqual([undo?.by, undo?.rollback_to, failed?.failed_trial?.undone_by], ['undo:auto', 1, 3])
    assert.match(await run('history', 'mail'), /failed its trial, undone[^]*ADDRESS is empty/)
    const generations = JSON.parse(await read('history', 'mail', '--output', 'json')) as ApiDeploymentHistoryEntry[]
    assert.deepEqual(
      generations.map((each) => each.failed_trial?.undone_by),
      [undefined, 3, undefined],
    )
    assert.match(await read('why', 'mail-app'), /Revision 2 of mail failed its trial, and was undone automatically/)
    assert.match(await run('export', 'mail'), /^undo: auto$/m)

    await deploy('mail', `${WORKS} // fixed`)
    assert.match(await run('undo', 'mail'), /Undo revision 4 of mail/)
    assert.match((await p2p(['rollback', 'mail'], { cwd })).stderr, /no successful revision before/)
  })

  const variable = t.test('a variable that breaks a route is undone, but not for one client', async (t) => {
    await deploy('shop', SERVER, { hosts: ['shop.example'] })
    const clients = ['127.0.0.1']
    const traffic = setInterval(() => void Promise.all(clients.map((client) => checkOut(client))), 200)
    t.after(() => clearInterval(traffic))
    await setTimeout(BASELINE_MS)

    await run('env', 'set', 'shop', 'TAX_MODE=typo')
    const [failed] = await untilLatest('shop', (latest) => latest.failed_trial !== undefined)
    assert.match(failed?.failed_trial?.remedy ?? '', /one client.*TAX_MODE.*p2p undo shop 2$/)
    assert.doesNotMatch(await read('why', 'shop'), /p2p rollback/)

    clients.push('127.0.0.2', '127.0.0.3')
    await untilLatest('shop', ({ undoes }) => undoes === 2)
    await eventually(
      () => checkOut('127.0.0.1'),
      (status) => status === 200,
    )
  })

  const seen = t.test('a deploy that sees its route fail does not succeed, unlike one that pauses it', async (t) => {
    const keys = { hosts: ['cafe.example'], 'healthy-for': '6s' }
    const serving = (checkout: string, home = '200'): string =>
      `require('http').createServer((q, s) => (q.url === '/' ? s.writeHead(${home}) : s.writeHead(${checkout})).end('cafe')).listen(process.env.PORT)`
    await deploy('cafe', serving('200'), keys)
    const traffic = setInterval(
      () => void Promise.all([1, 2, 3].map((n) => checkOut(`127.0.0.${n}`, 'cafe.example'))),
      500,
    )
    t.after(() => clearInterval(traffic))
    await setTimeout(BASELINE_MS)

    write('cafe', serving('500'), keys)
    const { code, stdout, stderr } = await p2p(['deploy', 'cafe', '--output', 'json'], { cwd })
    assert.equal(code, 1, stderr)
    assert.match(stderr, /Waiting to see[^]*Not working: Revision 2 failed its trial: GET \/checkout is failing/)
    assert.equal((JSON.parse(stdout) as ApiRevision).failed_trial?.route, 'GET /checkout')
    await untilLatest('cafe', ({ undoes }) => undoes === 2)

    const paused = `503, { 'Retry-After': '3600' }`
    write('cafe', serving(paused, paused), keys)
    assert.match(await run('deploy', 'cafe'), /responds with 503 and Retry-After, so it counts as paused/)
  })

  await Promise.all([worker, variable, seen])
})

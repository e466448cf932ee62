/*
 * Deploys an app that keeps a JSON file in a volume, with the shortest file, while orders arrive at a steady rate. The old version stops before
 * the new one starts, so this measures how long requests wait at the gateway. The baseline is the app's start by hand.
 *   node --conditions=source bench/volume-deploys.ts [--deploys 10] [--rate 50]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { delimiter, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { request } from 'undici'
import { SANDBOX } from '../scripts/parts.ts'
import { eventually, freePort } from '../test/e2e/support/node-process.ts'
import { startVisitedNode } from '../test/e2e/support/visited-node.ts'
import { hostOf, shopFiles } from '../test/faults/support/plain-shop/files.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { record, runRounds } from './support/timed-builds.ts'

const { values: flags } = parseArgs({
  options: { deploys: { type: 'string', default: '10' }, rate: { type: 'string', default: '50' } },
})
const POLL_MS = 5

interface Order {
  number: number
  response: string
  seconds: number
}

await withCleanup(async (cleanup) => {
  const start = { env: { PATH: [process.env['PATH'], SANDBOX].join(delimiter) } }
  const { cwd, port, run } = await startVisitedNode(cleanup, { start })
  const folder = join(cwd, 'shop')
  const all: Order[] = []
  let last = 0

  async function deploy(version: number): Promise<string> {
    await writeFolder(folder, shopFiles(version, ['volume']))
    return run('deploy', 'shop')
  }

  async function order(): Promise<Order> {
    const number = ++last
    const sentMs = performance.now()
    const response = await send(port, 'POST', `/${number}`)
    return { number, response, seconds: (performance.now() - sentMs) / 1_000 }
  }

  /** Sends orders on schedule, however long earlier ones take. */
  async function orderDuring(work: () => Promise<unknown>): Promise<Order[]> {
    const orders: Promise<Order>[] = []
    const timer = setInterval(() => orders.push(order()), 1_000 / Number(flags.rate))
    await work().finally(() => clearInterval(timer))
    return Promise.all(orders)
  }

  async function startByHand(): Promise<number> {
    const own = await freePort()
    const env = { PORT: String(own), PLACE: 'volume', DATA: cwd }
    const startMs = performance.now()
    const child = spawn(process.execPath, ['app.cjs'], { cwd: join(folder, 'app'), env })
    while ((await send(own, 'GET', '/all')) !== '[]' && child.exitCode === null) await pause(POLL_MS)
    const seconds = (performance.now() - startMs) / 1_000

    assert.ok(child.kill(), 'The app has exited')
    await once(child, 'exit')
    return seconds
  }

  await deploy(0)
  await eventually(order, ({ response }) => response === 'confirmed')

  await runRounds(Number(flags.deploys), async (_, round) => {
    const orders = await orderDuring(() => deploy(round + 1))
    all.push(...orders)
    record({
      'Longest wait in a deploy, s': Math.max(...orders.map(({ seconds }) => seconds)),
      "The app's own start, s": await startByHand(),
    })
  })

  const stored = new Set(JSON.parse(await send(port, 'GET', '/all')) as number[])
  const failed = all.filter(({ response }) => response !== 'confirmed')
  const lost = all.filter(({ number, response }) => response === 'confirmed' && !stored.has(number))
  console.log(`Of ${all.length} orders, ${failed.length} failed and ${lost.length} were lost`)
  assert.deepEqual({ failed, lost }, { failed: [], lost: [] })
})

/** @returns the body, or the error */
function send(port: number, method: string, path: string): Promise<string> {
  return request(`http://127.0.0.1:${port}${path}`, { method, headers: { host: hostOf('volume') } })
    .then(({ body }) => body.text())
    .catch(String)
}

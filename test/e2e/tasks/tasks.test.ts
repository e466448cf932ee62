import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { eventually, freePort, makeHome, p2p, startNode } from '../support/node-process.ts'

const SHOP = `import { defineService, method } from 'p2p-core/service'
export default defineService({ name: 'shop', version: '1.0.0', description: 'x', methods: {
  order: method({ description: 'x', public: true, handler: (_, { service }) => service.proxy.mail.later.send({ order: 7 }) }),
} })`

/** The first attempt kills its process, the second hangs and the third succeeds. */
const MAIL = `import { appendFileSync, readFileSync } from 'node:fs'
import { defineService, method } from 'p2p-core/service'
export default defineService({ name: 'mail', version: '1.0.0', description: 'x', methods: {
  send: method({ description: 'x', handler({ order }, { service, subject, traceId }) {
    const file = service.dataDirectory + '/attempts'
    appendFileSync(file, [order, subject.user, traceId].join(' ') + '\\n')
    const attempt = readFileSync(file, 'utf8').trim().split('\\n').length
    if (attempt === 1) process.kill(process.pid, 'SIGKILL')
    return attempt === 2 ? new Promise(() => {}) : null
  } }),
} })`

test('a task succeeds even though its service and its node are killed', async (t) => {
  const home = makeHome(t)
  for (const [name, code] of Object.entries({ shop: SHOP, mail: MAIL })) {
    mkdirSync(join(home.directory, 'dist/services', name), { recursive: true })
    writeFileSync(join(home.directory, 'dist/services', name, 'main.js'), code)
  }
  const port = await freePort()
  const config = home.config('coordinator-1', { bind_address: '127.0.0.1', port, coordinator_mode: true })
  const node = startNode(t, config)
  await node.ready()
  const cwd = home.directory
  assert.equal((await p2p(['login'], { cwd })).code, 0)
  const { stdout } = await eventually(
    () => p2p(['call', 'shop/order'], { cwd }),
    ({ code }) => code === 0,
  )
  const { task } = JSON.parse(stdout) as { task: string }
  const file = join(cwd, 'data/coordinator-1/services/mail/data/attempts')
  const attempts = (): string[] => (existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n') : [])
  await eventually(
    async () => attempts().length,
    (count) => count === 2,
  )
  node.kill('SIGKILL')
  await node.exited
  const restarted = startNode(t, config)
  await restarted.ready()
  await eventually(
    () => p2p(['tasks', '--output', 'json'], { cwd }),
    ({ stdout: listed }) => listed.trim() === '[]' && attempts().length === 3,
  )
  assert.match((await p2p(['tasks', 'show', task], { cwd })).stdout, /^State +succeeded$/m)
  const [first] = attempts()
  assert.match(first ?? '', /^7 \S+ [0-9a-f]{32}$/)
  assert.deepEqual(new Set(attempts()), new Set([first]), 'every attempt is the same call by the same user')
})

const SENDER = `import { defineService, method, z } from 'p2p-core/service'
export default defineService({ name: 'shop', version: '1.0.0', description: 'x', methods: {
  order: method({ description: 'x', public: true, async handler(_, { service }) {
    await service.proxy.shop.later.send({ to: 'ada' }, { delayMs: 86_400_000 })
    await service.proxy.shop.later.send({ to: 7 })
  } }),
  send: method({ description: 'x', params: z.object({ to: z.string() }), handler: () => null }),
} })`

test('a dead-lettered task raises an alert, and a node is not drained while it holds tasks', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  mkdirSync(join(cwd, 'dist/services/shop'), { recursive: true })
  writeFileSync(join(cwd, 'dist/services/shop/main.js'), SENDER)
  const port = await freePort()
  await startNode(t, home.config('coordinator-1', { bind_address: '127.0.0.1', port, coordinator_mode: true })).ready()
  const run = (...words: string[]) => p2p(words, { cwd })
  assert.equal((await run('login')).code, 0)
  await eventually(
    () => run('call', 'shop/order'),
    ({ code }) => code === 0,
  )
  await eventually(
    () => run('alerts', 'list', '--output', 'json'),
    ({ stdout }) => stdout.includes('tasks/coordinator-1/shop/dead-lettered'),
  )
  assert.match((await run('why', 'shop', '--output', 'json')).stdout, /1 task for shop is dead-lettered/)

  const refused = await run('drain', 'coordinator-1')
  assert.equal(refused.code, 1)
  assert.match(refused.stderr, /coordinator-1 holds 1 waiting and 1 dead-lettered tasks/)
  await run('tasks', 'drop', '--all', '--node', 'coordinator-1')
  await run('tasks', 'retry', '--all', '--node', 'coordinator-1', '--state', 'waiting')
  assert.match((await run('drain', 'coordinator-1')).stderr, /can be shut down/)
})

import assert from 'node:assert/strict'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { PASSWORD } from '../support/two-projects.ts'

/** Responds with an ID of its process. `/N` first fills N MB. */
const SERVER = `const [id, held] = [crypto.randomUUID(), []]
require('http').createServer((request, response) => {
  held.push(Buffer.alloc(Number(request.url.slice(1)) * 2 ** 20, 1))
  response.end(id)
}).listen(process.env.PORT)`

test('a project that reserves no memory is held to its limit, while another deploys and serves', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: { 'worker-1': {} }, config: { rate_limit_enabled: false } })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  const port = await freePort()
  await send(admin, 'PUT', '/api/gateways/coordinator-1', { http_port: port, https_port: await freePort() })
  const write = (name: string, nodes: Record<string, string>) => {
    const services = Object.entries(nodes).map(([key, node]) => [
      key,
      {
        path: 'app',
        command: 'node server.js',
        hosts: [`${key}.${name}.localhost`],
        label: { node },
        'healthy-for': '0s',
      },
    ])
    const file = stringify({ name, services: Object.fromEntries(services) })
    return writeFolder(join(cwd, name), { 'app/server.js': SERVER, 'p2p.yaml': file })
  }
  const visit = (host: string, megabytes = 0): Promise<string> =>
    new Promise((resolve) => {
      const options = {
        host: '127.0.0.1',
        port,
        path: `/${megabytes}`,
        headers: { host: `${host}.localhost` },
        agent: false,
      }
      get(options, (response) => resolve(text(response))).on('error', ({ message }) => resolve(message))
    })
  const served = (host: string, isNew = (_id: string) => true): Promise<string> =>
    eventually(
      () => visit(host),
      (id) => /^[\da-f-]{36}$/.test(id) && isNew(id),
    )

  await write('shop', { web: 'coordinator-1', api: 'worker-1' })
  await run('deploy', 'shop')
  const web = await served('web.shop')
  const api = await served('api.shop')
  await visit('api.shop', 100)
  assert.match(
    await run('projects', 'limit', 'shop', '--memory', '64'),
    /Memory: \d+ MB is over the limit of 64 MB\nNothing was stopped/,
  )
  await run('deploy', 'shop')
  assert.match((await p2p(['status'], { cwd })).stdout, /shop is over its memory limit/)
  assert.match(await run('projects', 'limit', 'shop', '--memory', '400', '--instances', '3'), /Memory +\d+ MB +400 MB/)
  assert.equal(await visit('api.shop'), api)

  // Neither instance exceeds the limit alone, and they are on different nodes.
  await visit('web.shop', 100)
  await visit('api.shop', 200)
  await write('blog', { web: 'worker-1' })
  await run('deploy', 'blog')
  const blog = await served('web.blog')
  await served('api.shop', (id) => id !== api)
  assert.deepEqual([await visit('web.shop'), await visit('web.blog')], [web, blog])

  const env = { P2P_USER_PASSWORD: PASSWORD }
  const asMember = (...args: string[]) => p2p(args, { cwd, env })
  await asMember('users', 'add', 'bo', '--role', 'operator', '--project', 'shop', '--password')
  await asMember('login', cluster.url, '--name', 'bo')
  assert.match((await asMember('status')).stdout, /shop (is|was) over its memory limit/)
  assert.match(await run('projects', 'limit', 'shop'), /Instances +2 +3/)
  assert.match(
    (await asMember('scale', 'shop-web', '3')).stderr,
    /the instance limit of the project shop is 3; shop uses 2 instances/,
  )
  for (const args of [['shop', '--memory', 'none'], ['blog']])
    assert.match((await asMember('projects', 'limit', ...args)).stderr, /admin|bo is limited to the project shop/)
  assert.match((await asMember('projects', 'limit', 'shop', '--memory', '1G')).stderr, /without a unit/)
  assert.equal(JSON.parse((await asMember('projects', 'limit', 'shop', '-o', 'json')).stdout).limits.memory_mb, 400)
})

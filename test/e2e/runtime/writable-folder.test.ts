import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { SANDBOX } from '../../../scripts/parts.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

/** PUT saves the file with the request's path, and GET returns it. */
const SERVER = `const fs = require('fs')
require('http').createServer(async (request, response) => {
  const body = await require('stream/consumers').text(request)
  if (request.url === '/capabilities') return response.end(/CapPrm:.(.*)/.exec(fs.readFileSync('/proc/self/status'))[1])
  try {
    if (request.method === 'PUT') fs.writeFileSync('.' + request.url, body)
    response.end('app: ' + fs.readFileSync('.' + request.url, 'utf8').slice(0, 20))
  } catch (error) {
    response.end(error.code)
  }
}).listen(process.env.PORT)`

const WEB = {
  path: '.',
  build: 'echo built >settings',
  command: 'node server.js',
  release: 'echo released >settings',
  hosts: ['shop.example'],
  volumes: ['media:public/media'],
  serve: { '/public/media': 'media' },
  'healthy-for': '0s',
}

/** A user without privileges, as on a real server, who can still read the checkout. */
const AS_USER = ['unshare', '--map-user=1', '--map-group=1', '--']
const WITH_SANDBOX = { PATH: `${SANDBOX}:${process.env['PATH']}` }
const MACHINES = {
  'as a user, in a sandbox': { prefix: AS_USER, env: WITH_SANDBOX },
  'as a user': { prefix: AS_USER },
  'as root, in a sandbox': { env: WITH_SANDBOX },
}

for (const [title, machine] of Object.entries(MACHINES)) {
  test(`a built program's folders, on a node that runs ${title}`, async (t) => {
    const home = makeHome(t)
    const cwd = home.directory
    const cluster = await startCluster(t, home, { workers: {}, start: { cwd, ...machine } })
    const run = p2pRunner({ cwd })
    const shell = (script: string) => run('exec', 'shop-web', '--', 'sh', '-c', script)
    const granted = join(makeHome(t).directory, 'granted')
    mkdirSync(granted)
    await writeFolder(join(cwd, 'shop'), { 'server.js': SERVER })

    const deploy = (keys: object) => {
      const web = { ...WEB, grant: [`read=${granted}`], ...keys }
      writeFileSync(join(cwd, 'shop/p2p.yaml'), stringify({ name: 'shop', services: { web } }))
      return p2p(['deploy', 'shop'], { cwd })
    }
    const port = await freePort()
    const send = async (path: string, body?: string): Promise<string> => {
      const method = body === undefined ? 'GET' : 'PUT'
      const sent = request({ port, path, method, agent: false, headers: { host: 'shop.example' } }).end(body)
      const [response] = (await once(sent, 'response')) as [IncomingMessage]
      return text(response)
    }
    const isAsBuilt = () =>
      eventually(
        () => send('/settings').catch(String),
        (body) => body === 'app: built\n',
      )

    await run('login', '--credential-file', cluster.operatorFile, cluster.url)
    await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
    const first = await deploy({})
    assert.equal(first.code, 0, first.stderr)
    await isAsBuilt()

    await t.test('the program and its commands share new and changed files', async () => {
      assert.equal(await send('/settings', 'changed'), 'app: changed')
      assert.equal(await send('/new'), 'ENOENT')
      assert.equal(await shell('cat settings; printf command >new'), 'changed')
      assert.equal(await send('/new'), 'app: command')
    })

    if ('prefix' in machine) {
      await t.test('the program keeps no capability from mounting', async () => {
        assert.equal(await shell('grep CapEff /proc/self/status'), 'CapEff:\t0000000000000000\n')
        assert.equal(await send('/capabilities'), '0000000000000000')
      })
    }

    await t.test('the node serves an upload until it is deleted, and the app gets all other requests', async () => {
      const upload = '/public/media/script.0123456789abcdef.js'
      const content = 'x'.repeat(3_000_000)
      for (const round of ['first', 'second']) {
        assert.match(await send(upload, round + content), /^app: /)
        assert.ok((await send(upload)) === round + content)
        assert.equal(await send('/public/media-kit'), 'ENOENT')
      }

      await shell(`rm .${upload}; printf photo >public/media/kept`)
      assert.equal(await send(upload), 'Not Found\n')
    })

    await t.test('the next version starts from the build, keeps the volume, and can be read-only', async () => {
      const next = await deploy({ readOnly: true, release: false, check: ['/public/media/kept'] })
      assert.equal(next.code, 0, next.stderr)
      await isAsBuilt()
      assert.equal(await send('/settings', 'changed'), 'EROFS')
      assert.equal(await send('/public/media/kept'), 'photo')
    })

    await t.test('refuses to serve a volume that the service lacks', async () => {
      const { stdout, stderr } = await deploy({ serve: { '/files': 'other' } })
      assert.match(stdout + stderr, /"serve" takes \/files\/ from the volume other, which the service lacks/)
    })
  })
}

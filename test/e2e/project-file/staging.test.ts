import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { eventually, freePort, makeHome, p2pRunner, startNode } from '../support/node-process.ts'

const FILES = {
  'shop/package.json': '{"name":"shop","version":"1.0.0","scripts":{"start":"node server.js"}}',
  'shop/manifest.json': '{"env":{"SCHEMA":"{data}/schema"}}',
  'shop/server.js': `const { GREETING, SCHEMA, PORT, HOST } = process.env
require('http').createServer((_, response) => response.end(GREETING + '|' + require('fs').readFileSync(SCHEMA))).listen(PORT, HOST)`,
  'shop/migrate.js': `console.log('migrating for ' + process.env.GREETING)
if (process.env.GREETING === 'broken') process.exit(3)
require('fs').appendFileSync(process.env.SCHEMA, 'm')`,
  'staging.env': '\uFEFF# saved on Windows\r\nPORT=3000\r\nexport GREETING="hi there"\r\n',
}

test('runs one folder as production and staging, each with its own variables and migrations', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const config = home.config('coordinator-1', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  await startNode(t, config, { cwd }).ready()
  mkdirSync(join(cwd, 'shop'))
  for (const [path, content] of Object.entries(FILES)) writeFileSync(join(cwd, path), content)
  const run = p2pRunner({ cwd, includesStderr: true })
  const shows = (host: string, expected: string) =>
    eventually(
      async () => {
        const [response] = (await once(get({ port: httpPort, agent: false, headers: { host } }), 'response')) as [
          IncomingMessage,
        ]
        return text(response)
      },
      (body) => body === expected,
    )
  await run('login')
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(httpPort), '--https-port', String(httpsPort))

  const deploy = ['deploy', 'shop', '--grant', 'net', '--healthy-for', '1s', '--release', 'node migrate.js']
  assert.match(
    await run(...deploy, '--host', 'shop.example', '--env', 'GREETING=a=b $HOME'),
    /\| migrating for a=b \$HOME/,
  )
  const staging = await run(...deploy, '--name', 'staging', '--host', 'staging.example', '--env-file', 'staging.env')
  assert.match(staging, /Skipped PORT/)
  await shows('shop.example', 'a=b $HOME|m')
  await shows('staging.example', 'hi there|m')

  await assert.rejects(run('env', 'set', 'shop', 'GREETING=broken'), /migrating for broken[^]*exited with code 3/)
  await shows('shop.example', 'a=b $HOME|m')
  await run('env', 'set', 'shop', 'GREETING=new')
  await shows('shop.example', 'new|mm')
  await run('rollback', 'shop')
  await shows('shop.example', 'a=b $HOME|mm')
  assert.match(await run('exec', 'shop', '--', 'sh', '-c', 'echo "$GREETING"'), /a=b \$HOME/)
  assert.match(await run('logs', 'shop'), /migrating for broken/)
})

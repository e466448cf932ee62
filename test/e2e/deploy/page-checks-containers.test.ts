import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { eventually, p2p } from '../support/node-process.ts'
import { startVisitedNode } from '../support/visited-node.ts'

/** Answers one request, and fails for the path in BROKEN. */
const RESPOND = String.raw`#!/bin/sh
read -r method path rest || exit
while read -r name value && [ -n "$value" ]; do :; done
status=200
if [ "$path" = "$BROKEN" ]; then status=500; echo 'Error: no such table: prices' >/proc/1/fd/2; fi
printf 'HTTP/1.1 %s X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n' $status`

/** Like nginx and gunicorn, it answers with its old settings for a moment after the signal. */
const RELOADING = `const read = () => require('fs').readFileSync(process.argv[2], 'utf8')
let table = read()
process.on('SIGHUP', () => setTimeout(() => (table = read()), 300))
require('http').createServer((_, response) => {
  if (table === 'prices') console.error('Error: no such table: prices')
  response.writeHead(table === 'prices' ? 500 : 200).end()
}).listen(process.env.PORT)`

const QUOTED = 'responds with 500, and the app logged: Error: no such table: prices'

test('the page check covers containers, Compose and reloads', { skip: NO_ENGINE, concurrency: true }, async (t) => {
  const engine = await startEngine()
  process.env['DOCKER_HOST'] = `unix://${engine.socketPath}`
  const config = {
    Cmd: ['nc', '-ll', '-p', '80', '-e', '/respond'],
    ExposedPorts: { '80/tcp': {} },
    StopSignal: 'SIGKILL',
  }
  const files = [{ name: 'respond', content: RESPOND }]
  const image = 'shop:1'
  await engine.load(await busyboxImage(config, files), image)
  const { cwd, visit, visitDuring } = await startVisitedNode(t, {
    config: { container_engine: process.env['DOCKER_HOST'] },
  })
  const deploy = async (name: string, file: string, services: object, exitCode = 0): Promise<string> => {
    mkdirSync(join(cwd, name), { recursive: true })
    writeFileSync(join(cwd, name, file), JSON.stringify({ name, services }))
    const flags = ['--healthy-for', '0s', '--deadline', '2m', '--grant', 'net']
    const { code, stdout, stderr } = await p2p(['deploy', name, ...flags], { cwd })
    assert.equal(code, exitCode, stdout + stderr)
    return stdout + stderr
  }
  const untilServed = (host: string): Promise<number> =>
    eventually(
      () => visit(host),
      (status) => status === 200,
    )

  const container = t.test('a broken container reaches no visitor', async () => {
    const web = { image, hosts: ['box.example'] }
    assert.match(await deploy('box', 'p2p.yaml', { web }), /Checked: box\.example\/ responds with 200/)
    await untilServed('box.example')
    const refused = deploy('box', 'p2p.yaml', { web: { ...web, env: { BROKEN: '/' } } }, 1)
    assert.deepEqual(await visitDuring(refused, 'box.example'), [200])
    assert.match(await refused, new RegExp(`box.example/ ${QUOTED}.*"release: COMMAND"`))
  })

  const compose = t.test('an app is checked through its proxy, for the pages in x-p2p-check', async () => {
    const proxy = {
      image,
      command: 'nc -ll -p 80 -e nc app 80',
      expose: [80],
      depends_on: ['app'],
      'x-p2p-hosts': ['shop.example'],
      'x-p2p-check': ['/', '/pay'],
    }
    const breaking = (BROKEN: string, exitCode?: number): Promise<string> =>
      deploy('shop', 'compose.yaml', { proxy, app: { image, environment: { BROKEN } } }, exitCode)
    assert.match(await breaking('/old'), /Checked: shop\.example\/pay responds with 200/)
    await untilServed('shop.example')
    const refused = breaking('/pay', 1)
    assert.deepEqual(await visitDuring(refused, 'shop.example', '/pay'), [200])
    assert.match(await refused, new RegExp(`shop.example/pay ${QUOTED}.*runs before the app starts`))
    assert.deepEqual(await visitDuring(breaking('/unlisted'), 'shop.example', '/pay'), [200])
    assert.equal(await visit('shop.example', '/unlisted'), 500)
  })

  const reload = t.test('settings that break a program with "reload: signal" are undone', async () => {
    mkdirSync(join(cwd, 'live/app'), { recursive: true })
    writeFileSync(join(cwd, 'live/app/server.cjs'), RELOADING)
    const exec = { files: { table: '{config:table}' } }
    const web = {
      path: 'app',
      command: 'node server.cjs {file:table}',
      exec,
      reload: 'signal',
      hosts: ['live.example'],
    }
    const using = (table: string, exitCode?: number): Promise<string> =>
      deploy('live', 'p2p.yaml', { web: { ...web, config: { table } } }, exitCode)
    await using('items')
    assert.match(await using('prices', 1), new RegExp(`rejected its new settings: live.example/ ${QUOTED}`))
    await untilServed('live.example')
    assert.match(await using('goods'), /Checked: live\.example\/ responds with 200/)
  })

  await Promise.all([container, compose, reload])
})

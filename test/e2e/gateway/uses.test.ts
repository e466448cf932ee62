import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { startCluster } from '../support/cluster.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'

const FILES = {
  'db/manifest.json': JSON.stringify({
    name: 'db',
    version: '1.0.0',
    exec: { command: 'node', args: ['main.mjs', '{port}', '{data}/rows'] },
    ports: { sql: 0 },
    permissions: { net: true },
  }),
  // Appends what a client sends, and responds with all rows after the client's half-close.
  'db/main.mjs': `import { appendFileSync, readFileSync } from 'node:fs'
import { createServer } from 'node:net'
const [port, file] = process.argv.slice(2)
appendFileSync(file, '')
createServer({ allowHalfOpen: true }, (socket) => {
  socket.on('error', () => {}).on('data', (row) => appendFileSync(file, row)).on('end', () => socket.end(readFileSync(file)))
}).listen(Number(port), '127.0.0.1')`,
  'shop/package.json': '{"name":"shop","version":"1.0.0","scripts":{"start":"node server.js"}}',
  'shop/server.js': `require('http').createServer((_, response) => response.end()).listen(process.env.PORT, process.env.HOST)`,
  'shop/insert.js': `const { hostname, port } = new URL(process.env.DATABASE_URL)
require('net').connect(Number(port), hostname).end(process.argv[2]).on('data', (rows) => console.log('rows=' + rows + '.'))`,
}

test('an app reaches its database through a migration, a move and a restore', { timeout: 240_000 }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const { operatorFile } = await startCluster(t, home, {
    workers: { w1: {}, w2: {} },
    config: { rate_limit_enabled: false },
  })
  for (const [path, content] of Object.entries(FILES)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), content)
  }
  const run = p2pRunner({ cwd, includesStderr: true })
  const deploy = (folder: string, node: string, ...more: string[]) =>
    run('deploy', folder, '--count', '1', '--label', `node=${node}`, '--grant', 'net', '--healthy-for', '1s', ...more)
  const insert = (row: string) => run('exec', 'shop', '--', 'node', 'insert.js', row)
  const settings = ['--env', 'DATABASE_URL=tcp://{uses:db}', '--release', 'node insert.js m']
  await run('login', '--credential-file', operatorFile)

  await deploy('db', 'w1')
  await assert.rejects(deploy('shop', 'w2', ...settings, '--uses', 'db=db:pg'), /db has no port named pg/)
  assert.match(await deploy('shop', 'w2', ...settings, '--uses', 'db=db:sql'), /rows=m\./)
  await assert.rejects(run('remove', 'db', '--yes'), /required by shop/)

  await run('data', 'export', 'db', 'db.tar.gz', '--yes')
  assert.match(await insert('a'), /rows=ma\./)
  await run('move', 'db', 'w2')
  assert.match(await insert('b'), /rows=mab\./)
  await run('data', 'import', 'db', 'db.tar.gz', '--yes')
  assert.match(await insert('c'), /rows=mc\./)

  await run('stop', 'db')
  await eventually(
    () => run('why', 'shop').catch(String),
    (text) => text.includes('Cannot reach db:sql'),
  )
})

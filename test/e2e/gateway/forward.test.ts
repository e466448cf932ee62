import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { test } from 'node:test'
import { startCluster } from '../support/cluster.ts'
import { makeHome, P2P, p2pRunner } from '../support/node-process.ts'

const MANIFEST = {
  exec: { command: 'node', args: ['main.mjs', '{port}'] },
  ports: { sql: 0 },
  permissions: { net: true },
}
const ECHO = `import { createServer } from 'node:net'
createServer({ allowHalfOpen: true }, (socket) => {
  socket.on('error', () => {}).on('data', (bytes) => String(bytes) === 'reset' && socket.resetAndDestroy()).pipe(socket)
}).listen(Number(process.argv[2]), '127.0.0.1')`

test("p2p forward reaches another node's port, follows the service, and ends with the caller's access", async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const { operatorFile, url } = await startCluster(t, home, { workers: { w1: {} } })
  mkdirSync(join(cwd, 'db'))
  writeFileSync(join(cwd, 'db/manifest.json'), JSON.stringify(MANIFEST))
  writeFileSync(join(cwd, 'db/main.mjs'), ECHO)
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', operatorFile)
  await run('deploy', 'db', '--label', 'node=w1', '--grant', 'net', '--healthy-for', '1s')
  const { ca_fingerprint: P2P_FINGERPRINT } = JSON.parse(await run('ca', 'show', '-o', 'json'))
  const account = async (name: string, rights: string) => {
    const P2P_TOKEN = (await run('users', 'add', name, '--program', rights)).trim()
    return { P2P_URL: url, P2P_TOKEN, P2P_FINGERPRINT }
  }
  await assert.rejects(
    p2pRunner({ cwd, env: await account('ci', 'deploy') })('forward', 'db:sql'),
    /P2P_RPC_ACCESS_DENIED/,
  )
  await assert.rejects(run('forward', 'db:pg'), /no port named pg\. Its ports are named: sql/)

  const env = { ...process.env, XDG_CONFIG_HOME: join(cwd, 'xdg'), ...(await account('on-call', 'operator')) }
  const child = spawn(process.execPath, [P2P, 'forward', 'db:sql'], { cwd, env })
  t.after(() => child.kill('SIGKILL'))
  const ended = Promise.all([once(child, 'exit'), text(child.stderr)])
  const [address] = await Promise.race([once(child.stdout, 'data'), ended.then(([, stderr]) => assert.fail(stderr))])
  const dial = () =>
    connect({
      port: Number(/^127\.0\.0\.1:(\d+)\n$/.exec(String(address))?.[1]),
      host: '127.0.0.1',
      allowHalfOpen: true,
    })
  const echoes = async (bytes: Buffer): Promise<void> => assert.ok(bytes.equals(await buffer(dial().end(bytes))))
  await Promise.all([echoes(randomBytes(5_000_000)), echoes(randomBytes(10))])

  const broken = dial()
  broken.write('reset')
  await once(broken.resume(), 'error')

  await run('stop', 'db')
  await assert.rejects(echoes(randomBytes(10)), /ECONNRESET|EPIPE/)
  await run('deploy', 'db', '--label', 'node=coordinator-1')
  await echoes(randomBytes(10))

  const open = dial()
  open.write('x')
  await once(open, 'data')
  const wasReset = once(open, 'error')
  await run('users', 'remove', 'on-call', '--yes')
  await wasReset
  const [[code], stderr] = await ended
  assert.notEqual(code, 0)
  assert.match(stderr, /Cannot reach db:sql: db is not running[^]*error: /)
  assert.match(stderr, /A connection to db:sql was reset[^]*Cannot reach/)
  const audit = await run('audit')
  assert.match(audit, /on-call.*forward.*db:sql.*succeeded/)
  assert.match(audit, /ci.*forward.*db:sql.*refused/)
})

import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'
import { exposedSockets } from '../support/listening.ts'
import { eventually, makeHome, P2P, p2p, p2pRunner } from '../support/node-process.ts'

interface Running {
  child: ChildProcess
  output(): string
  /** Resolves when the output matches. Rejects if the process exits first. */
  wrote(pattern: RegExp): Promise<void>
}

function startLocal(t: TestContext, cwd: string, args = ['local'], env = process.env): Running {
  const child = spawn(process.execPath, [P2P, ...args], { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
  let text = ''
  let wake: () => void = () => {}
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk) => {
      text += chunk
      wake()
    })
  }
  let isOver = false
  const ended = once(child, 'close').then(() => {
    isOver = true
    wake()
  })
  t.after(async () => {
    if (child.exitCode === null) child.kill('SIGTERM')
    await ended
  })
  return {
    child,
    output: () => text,
    async wrote(pattern) {
      while (!pattern.test(text)) {
        if (isOver) throw new Error(`The process exited without printing ${pattern}:\n${text}`)
        await new Promise<void>((resolve) => (wake = resolve))
      }
    },
  }
}

test('p2p local starts three nodes, stops on Ctrl-C and restarts with the same identities', async (t) => {
  const { directory: cwd } = makeHome(t)

  const first = startLocal(t, cwd)
  await first.wrote(/Press Ctrl-C to stop the cluster/)
  assert.match(first.output(), /3 nodes are up/)
  assert.match(first.output(), /Recovery key/)
  const login = await p2p(['login'], { cwd })
  assert.equal(login.code, 0, login.stderr)
  const before = await p2p(['ca', 'show', '--output', 'json'], { cwd })
  assert.equal(before.code, 0, before.stderr)
  first.child.kill('SIGINT')
  const [code] = await once(first.child, 'close')
  assert.equal(code, 0, first.output())

  const second = startLocal(t, cwd)
  await second.wrote(/Press Ctrl-C to stop the cluster/)
  assert.doesNotMatch(second.output(), /Recovery key|created the certificate authority/)
  const again = await p2p(['login'], { cwd })
  assert.equal(again.code, 0, again.stderr)
  const after = await p2p(['ca', 'show', '--output', 'json'], { cwd })
  const identities = (text: string): unknown => {
    const { ca_fingerprint, issued } = JSON.parse(text)
    return { ca_fingerprint, serials: issued.map((certificate: { serial: string }) => certificate.serial).sort() }
  }
  assert.deepEqual(
    identities(after.stdout),
    identities(before.stdout),
    'the same CA, and no certificate was issued anew',
  )
})

test('an app inherits no module type from the package that contains the cluster', async (t) => {
  const { directory: cwd } = makeHome(t)
  await writeFolder(cwd, {
    'package.json': '{"type":"module"}',
    'app/server.js': "console.log('found', typeof require); setInterval(() => {}, 1000)",
    'sdk/main.ts': `import { defineService } from 'p2p-core/service'
export default defineService({ name: 'sdk', version: '1.0.0', methods: {}, initialize: () => console.log('found module') })`,
    'p2p.yaml': JSON.stringify({
      name: 'shop',
      services: {
        app: { path: 'app', command: 'node server.js', container: false, 'healthy-for': '0s' },
        sdk: { path: 'sdk', 'healthy-for': '0s' },
      },
    }),
  })
  await startLocal(t, cwd).wrote(/Press Ctrl-C to stop the cluster/)
  const run = p2pRunner({ cwd })
  await run('login')
  await run('deploy')

  for (const [service, found] of Object.entries({ 'shop-app': 'function', 'shop-sdk': 'module' })) {
    const logs = await eventually(
      () => run('logs', service),
      (text) => text.includes('found'),
    )
    assert.match(logs, new RegExp(`found ${found}`))
    assert.doesNotMatch(logs, /TYPELESS/)
  }
})

test("npm start serves the example, which the README's commands update for good", async (t) => {
  const { directory: cwd } = makeHome(t)
  const read = (file: string): string => readFileSync(join(import.meta.dirname, '../../..', file), 'utf8')
  const args = JSON.parse(read('package.json')).scripts.start.split(' ').slice(2)
  const [, commands = '', greeting] =
    /^```bash\n(npx p2p login\n[^]*?)^```\n\n```text\n([^]*?)^```/m.exec(read('README.md')) ?? []
  const env = { ...process.env, XDG_CONFIG_HOME: join(cwd, 'own-login'), no_proxy: '*' }
  const shell = async (script: string) => (await promisify(execFile)('bash', ['-ec', script], { cwd, env })).stdout
  const start = async () => {
    // The user's variables may name another cluster.
    const running = startLocal(t, cwd, args, { ...env, P2P_URL: 'https://127.0.0.1:1', P2P_TOKEN: 'other' })
    await running.wrote(/Press Ctrl-C to stop the cluster/)
    const [, url] = /^Example app +(\S+)\nDashboard +https:\S+#login=/m.exec(running.output()) ?? []
    assert.ok(url, running.output())
    return { ...running, url }
  }

  const first = await start()
  assert.equal(await shell(`curl -sS ${first.url}`), 'Hello from P2P Core\n')
  assert.ok(!existsSync(env.XDG_CONFIG_HOME), "the user's login is left alone")
  const output = await shell(
    commands.replaceAll('npx p2p', `'${process.execPath}' '${P2P}'`).replace('http://hello.localhost:8080/', first.url),
  )
  assert.equal(output, greeting)
  first.child.kill('SIGINT')
  await once(first.child, 'close')

  assert.equal(await shell(`curl -sS ${(await start()).url}`), greeting)
})

test('p2p local serves its example beyond loopback only with --expose', {
  skip: isLeftOut('network namespaces'),
}, async (t) => {
  const { directory: cwd } = makeHome(t)
  const args = ['local', '--example', '--workers', '1']

  const exposed = startLocal(t, cwd, [...args, '--expose'])
  await exposed.wrote(/Press Ctrl-C to stop the cluster/)
  assert.deepEqual(exposedSockets(), ['*:8080', '*:8443'])
  exposed.child.kill('SIGINT')
  await once(exposed.child, 'close')

  await startLocal(t, cwd, args).wrote(/Press Ctrl-C to stop the cluster/)
  assert.deepEqual(exposedSockets(), [])

  for (const address of ['127.0.0.1', '[::1]']) {
    for (const url of ['http://hello.localhost:8080', 'https://hello.localhost:8443']) {
      const { stdout } = await promisify(execFile)('curl', [
        '-sSk',
        '--noproxy',
        '*',
        '--connect-to',
        `::${address}:`,
        url,
      ])
      assert.equal(stdout, 'Hello from P2P Core\n', `${url} at ${address}`)
    }
  }
})

test('a gateway on ports 80 and 443 is public, except with --no-expose', {
  skip: isLeftOut('network namespaces'),
}, async (t) => {
  async function exposedWith(...flags: string[]): Promise<string[]> {
    const { directory: cwd } = makeHome(t)
    const run = p2pRunner({ cwd })
    const running = startLocal(t, cwd, ['local', '--workers', '1', ...flags])
    await running.wrote(/Press Ctrl-C to stop the cluster/)
    await run('login')
    await run('gateways', 'add', 'coordinator-1')
    await eventually(
      () => run('gateways', '-o', 'json'),
      (json) => JSON.parse(json)[0].state === 'running',
    )

    const sockets = exposedSockets()
    running.child.kill('SIGINT')
    await once(running.child, 'close')
    return sockets
  }

  assert.deepEqual(await exposedWith(), ['*:443', '*:80'])
  assert.deepEqual(await exposedWith('--no-expose'), [])
})

test('p2p local restarts a killed node, but not one that was stopped or lost its identity', async (t) => {
  const { directory: cwd } = makeHome(t)
  const running = startLocal(t, cwd)
  await running.wrote(/Press Ctrl-C to stop the cluster/)
  process.kill(pidOf(cwd, 'worker-2'), 'SIGTERM')
  await running.wrote(/worker-2 +has stopped/)
  process.kill(pidOf(cwd, 'worker-1'), 'SIGKILL')
  await running.wrote(/worker-1 +was killed by SIGKILL; restarting in/)
  await running.wrote(/was killed by SIGKILL[^]*worker-1 +ready/)
  assert.doesNotMatch(running.output(), /worker-2 +has stopped[^]*worker-2 +ready/)
  process.kill(pidOf(cwd, 'worker-1'), 'SIGKILL')
  rmSync(join(cwd, 'data/local/worker-1'), { recursive: true, maxRetries: 5 })
  await running.wrote(/worker-1 could not be restarted\. [^]*p2p nodes remove worker-1/)
  assert.ok(isAlive(pidOf(cwd, 'coordinator-1')))
  running.child.kill('SIGINT')
  const [code] = await once(running.child, 'close')
  assert.equal(code, 0, running.output())
})

test('p2p local leaves nothing running when it is killed with SIGKILL', async (t) => {
  const { directory: cwd } = makeHome(t)
  const running = startLocal(t, cwd)
  await running.wrote(/Press Ctrl-C to stop the cluster/)
  const pids = ['coordinator-1', 'worker-1', 'worker-2'].map((nodeId) => pidOf(cwd, nodeId))
  assert.ok(
    pids.every((pid) => pid > 0),
    `each log names its process: ${pids.join()}`,
  )
  running.child.kill('SIGKILL')
  for (const pid of pids) {
    while (isAlive(pid)) await new Promise((again) => setTimeout(again, 50))
  }
})

/** Reads a node's current PID from its log. */
function pidOf(cwd: string, nodeId: string): number {
  const log = readFileSync(join(cwd, 'data/local', nodeId, 'node.log'), 'utf8')
  // The log covers every start, so take the last match.
  return Number([...log.matchAll(/"?pid"?[ =:]+(\d+)/g)].at(-1)?.[1])
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}

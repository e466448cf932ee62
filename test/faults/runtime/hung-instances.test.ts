/* Hangs real servers in several ways, beside others that only look hung. All sites have their trouble at the same time. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { delimiter, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { SANDBOX } from '../../../scripts/parts.ts'
import { startCluster } from '../../e2e/support/cluster.ts'
import { type Cleanup, eventually, freePort, makeHome, p2p, p2pRunner } from '../../e2e/support/node-process.ts'
import { keepVisiting, visit } from '../support/impatient-visitors.ts'
import { scenario, timed } from '../support/scenario.ts'

/** A request for /TROUBLE applies that trouble to all later requests. Every response identifies the process. */
const NODE_APP = `const { PORT, UPSTREAM } = process.env
const id = crypto.randomUUID()
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
const troubles = {
  blocked: () => block(),
  loop() { for (;;); },
  stopped: () => process.kill(process.pid, 'SIGSTOP'),
  dropped: () => new Promise(() => {}),
  slow: () => new Promise((resolve) => setTimeout(resolve, 12000)),
  busy: () => block(12000),
  poll: (url) => url === '/' && troubles.dropped(),
}
if (UPSTREAM) require('net').connect(UPSTREAM, '127.0.0.1').on('error', () => {})
let trouble
require('http').createServer(async ({ url }, response) => {
  await trouble?.(url)
  trouble ??= troubles[url.slice(1)]
  response.end(id)
}).listen(PORT)`

const FLASK_APP = `import os, socket, threading, time
from flask import Flask, request
app = Flask(__name__)
upstream = os.environ.get("UPSTREAM") and socket.create_connection(("127.0.0.1", int(os.environ["UPSTREAM"])))
trouble = None

def trickle():
    while True:
        time.sleep(5)
        yield "more"

@app.before_request
def respond():
    global trouble
    if trouble == "/deadlock": threading.Event().wait()
    if trouble == "/slow": time.sleep(12)
    if trouble == "/query": upstream.recv(1)
    if request.path == "/download": return app.response_class(trickle())
    if request.path not in ("/", "/robots.txt"): trouble = request.path
    return "ok"
`

const GUNICORN = '/usr/bin/gunicorn --timeout 0 --bind 127.0.0.1:{port} app:app'
/** This is well beyond the time after which a hung instance is restarted. */
const TROUBLE_MS = 90_000

interface Site {
  trouble: string
  /** The reason for its restart. A site without one must not be restarted. */
  reason?: RegExp
  /** Whether it has a connection to a server that never responds. */
  hasUpstream?: true
  keys?: { count?: number; command?: string; label?: object; health?: object }
}

/** The gateway runs on w1, so it reaches c1 through tunnels. */
const SITES: Record<string, Site> = {
  pair: { trouble: 'blocked', reason: /blocked event loop/, hasUpstream: true, keys: { count: 2 } },
  spread: { trouble: 'blocked', reason: /blocked event loop/, keys: { count: 2, label: {} } },
  loop: { trouble: 'loop', reason: /endless loop/, hasUpstream: true, keys: { label: { node: 'c1' } } },
  stopped: { trouble: 'stopped', reason: /stopped by a signal/ },
  dropped: { trouble: 'dropped', reason: /responded to no request/ },
  deadlock: {
    trouble: 'deadlock',
    reason: /deadlock/,
    hasUpstream: true,
    keys: { command: `${GUNICORN} --threads 2` },
  },
  slow: { trouble: 'slow' },
  busy: { trouble: 'busy' },
  poll: { trouble: 'poll' },
  doubtful: { trouble: 'dropped', hasUpstream: true, keys: { count: 2 } },
  exempt: { trouble: 'blocked', keys: { health: { kind: 'tcp', restartAfter: 0 } } },
  queue: { trouble: 'slow', keys: { command: GUNICORN } },
  query: { trouble: 'query', hasUpstream: true, keys: { command: GUNICORN } },
  download: { trouble: 'download', keys: { command: GUNICORN, label: { node: 'c1' } } },
}

async function writeProject(cleanup: Cleanup, folder: string): Promise<void> {
  const upstream = createServer((socket) => socket.on('error', () => {}).unref()).listen(0, '127.0.0.1')
  cleanup.after(() => void upstream.close())
  await once(upstream, 'listening')

  const services = Object.entries(SITES).map(([name, { hasUpstream, keys }]) => {
    const env = hasUpstream ? { UPSTREAM: String((upstream.address() as AddressInfo).port) } : {}
    const common = {
      path: '.',
      command: 'node server.js',
      label: { node: 'w1' },
      'healthy-for': '0s',
      stopTimeoutMs: 1_000,
    }
    return [name, { ...common, hosts: [`${name}.example`], env, ...keys }]
  })
  mkdirSync(folder)
  writeFileSync(join(folder, 'server.js'), NODE_APP)
  writeFileSync(join(folder, 'app.py'), FLASK_APP)
  writeFileSync(join(folder, 'p2p.yaml'), JSON.stringify({ name: 'shop', services: Object.fromEntries(services) }))
}

scenario(
  'hung-instances',
  'a hung instance is avoided, restarted and reported, and a waiting one stays',
  async (cleanup) => {
    const home = makeHome(cleanup)
    const cwd = home.directory
    const start = { env: { PATH: [process.env['PATH'], SANDBOX].join(delimiter) } }
    const cluster = await startCluster(cleanup, home, { coordinatorId: 'c1', workers: { w1: {} }, start })
    const run = p2pRunner({ cwd, includesStderr: true })
    const port = await freePort()
    await run('login', '--credential-file', cluster.operatorFile)
    await run('gateways', 'add', 'w1', '--http-port', String(port), '--https-port', String(await freePort()))
    await writeProject(cleanup, join(cwd, 'shop'))
    assert.doesNotMatch(await run('deploy', 'shop'), /ECONNREFUSED/)

    const optionsOf = (name: string) => ({ port, hostname: `${name}.example`, timeoutMs: 8_000 })
    const terminationOf = (name: string): string | undefined => {
      const lines = Object.values(cluster.nodes).flatMap((node) => node.output().split('\n'))
      return lines.find((line) => line.includes('Terminating service') && line.includes(`shop-${name}#`))
    }
    const untilPrinted = (pattern: RegExp, ...args: string[]) =>
      eventually(
        () => p2p(args, { cwd }),
        ({ stdout }) => pattern.test(stdout.replace(/\s+/g, ' ')),
      )

    async function suffer([name, { trouble, reason, keys }]: [string, Site]): Promise<void> {
      const begun = visit({ ...optionsOf(name), path: `/${trouble}`, timeoutMs: 600_000 })
      if (trouble !== 'download') assert.equal((await begun).status, 200, name)
      const { areServed } = keepVisiting(cleanup, optionsOf(name))

      if (keys?.count === 2) {
        await eventually(() => areServed(15), Boolean)
        assert.equal(terminationOf(name), undefined, `${name} is avoided before it is restarted`)
      }
      if (!reason) return setTimeout(TROUBLE_MS)

      assert.match(
        await eventually(
          async () => terminationOf(name) ?? name,
          (line) => line !== name,
        ),
        reason,
      )
      await eventually(areServed, Boolean)
    }

    const sites = Object.entries(SITES)
    const times = await Promise.all(sites.map(async (site) => `${site[0]} ${await timed(suffer(site))} s`))
    for (const [name, { reason }] of sites) if (!reason) assert.equal(terminationOf(name), undefined)

    await untilPrinted(/shop-pair hung and was restarted/, 'status', '-o', 'json')
    await untilPrinted(/shop-pair hung and was restarted/, 'alerts', 'list')
    await untilPrinted(/blocked event loop/, 'why', 'shop-pair')
    await untilPrinted(/not restarted, because it may be waiting.*p2p restart/, 'why', 'shop-doubtful')
    await untilPrinted(/not restarted, because health.restartAfter is 0/, 'why', 'shop-exempt')
    await untilPrinted(/exempt\.example shop-exempt [^%]* 100 %/, 'hosts')
    await untilPrinted(/GET \/ 499/, 'logs', '--host', 'pair.example', '--level', 'WARNING')

    // The gateway and the instance's node need no coordinator.
    await cluster.coordinator.stop()
    const before = await visit({ ...optionsOf('stopped'), path: '/stopped' })
    assert.equal(before.status, 200)
    await eventually(
      () => visit(optionsOf('stopped')),
      ({ status, body }) => status === 200 && body !== before.body,
    )

    return `restarted and serving after: ${times.filter((_, index) => sites[index]?.[1].reason).join(', ')}`
  },
)

import './support/prepare.ts'
import { execFileSync, fork, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, createServer } from 'node:tls'
import { parseArgs } from 'node:util'
import type { TlsMaterial } from '../src/base/secrets/credentials.ts'
import type { Principal } from '../src/base/cluster/identity.ts'
import { systemClock } from '../src/platform/index.ts'
import { defineService, method } from '../src/service/index.ts'
import { createTestAuthority } from '../test/unit/transport/certificates.ts'
import { CLUSTER, createBenchNode } from './support/bench-node.ts'

/*
 * Measures bulk transfers, and small calls beside them, between two node processes on a slow link. Each process has its own network namespace.
 * tc's token bucket limits the rate, and test/support/delay-line.py adds delay and loss. Needs Linux, root and Python 3.
 *   node --conditions=source bench/slow-link.ts [--seconds 30] [--link NAME] [--congestion cubic]
 */

interface Link {
  /** Rates in kbit/s, as seen from the calling node. */
  downKbit: number
  upKbit: number
  roundTripMs: number
  /** Share of packets lost, in each direction. */
  lossRatio: number
}

const LINKS: Record<string, Link> = {
  '2mbit': { downKbit: 2_000, upKbit: 2_000, roundTripMs: 0, lossRatio: 0 },
  lossy: { downKbit: 512, upKbit: 512, roundTripMs: 150, lossRatio: 0.02 },
  asymmetric: { downKbit: 8_000, upKbit: 256, roundTripMs: 30, lossRatio: 0 },
}
const NEAR = '192.0.2.1'
const FAR = '192.0.2.2'
const BARE_PORT = 9_000
const CALL_EVERY_MS = 100
const CHUNK = Buffer.alloc(64 * 1024, 7)
const ANYBODY = { description: 'For the benchmark', public: true, timeoutMs: 600_000 }

const source = defineService({
  name: 'source',
  version: '1.0.0',
  description: 'Sends and receives data',
  methods: {
    text: method({ ...ANYBODY, handler: ({ bytes }) => 'x'.repeat(bytes as number) }),
    chunks: method({
      ...ANYBODY,
      stream: true,
      async *handler({ bytes }) {
        for (let left = bytes as number; left > 0; left -= CHUNK.length) yield CHUNK.subarray(0, left)
      },
    }),
  },
})

/** Starts the far node, and a bare TLS server that reads a line with two byte counts: how many to receive, and how many to send in return. */
async function serve(material: TlsMaterial): Promise<number> {
  const { transport, peers, manager } = createBenchNode('far', 'worker', material, '0.0.0.0')
  manager.register(source)
  for (const component of [transport, peers, manager]) await component.start(new AbortController().signal)
  createServer({ cert: material.certificateChainPem, key: material.keyPem }, (socket) => {
    socket.once('data', (line: Buffer) => {
      const [up = 0, down = 0] = line.toString().split(' ').map(Number)
      let left = up
      socket.write('.')
      socket.on('data', (chunk: Buffer) => {
        left -= chunk.length
        if (left === 0) socket.end(Buffer.alloc(down))
      })
    })
  }).listen(BARE_PORT)
  return transport.address().port
}

/** Returns the duration of the transfer in milliseconds, without the handshake. */
async function timeBare({ trustPem }: TlsMaterial, up: number, down: number): Promise<number> {
  const socket = connect({ host: FAR, port: BARE_PORT, ca: trustPem, checkServerIdentity: () => undefined })
  socket.write(`${up} ${down}`)
  await once(socket, 'data')
  const beganMs = performance.now()
  socket.write(Buffer.alloc(up))
  await once(socket.resume(), 'end')
  return performance.now() - beganMs
}

function configure(pid: number, device: string, address: string, kbit: number, congestion: string): void {
  const script = `ip addr add ${address}/24 dev ${device} && ip link set ${device} up &&
    tc qdisc add dev ${device} root tbf rate ${kbit}kbit burst 8kb latency 200ms &&
    ip route replace 192.0.2.0/24 dev ${device} congctl ${congestion}`
  execFileSync('nsenter', ['--net', '--target', String(pid), 'sh', '-c', script])
}

function percentile(values: number[], share: number): number {
  return Math.round(values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) * share)] ?? Number.NaN)
}

/** Must run in a network namespace of its own. */
async function measure(link: Link, seconds: number, congestion: string): Promise<void> {
  const authority = await createTestAuthority(CLUSTER)
  const material = await authority.issue({ nodeId: 'near' })
  const script = join(import.meta.dirname, '../test/support/delay-line.py')
  const line = spawn('python3', [script, String(link.roundTripMs / 2), String(link.lossRatio)])
  await once(line.stdout, 'data')
  const execArgv = ['--net', process.execPath, '--conditions=source']
  const far = fork(import.meta.filename, ['--serve'], { execPath: 'unshare', execArgv })
  far.send(await authority.issue({ nodeId: 'far' }))
  const [port] = (await once(far, 'message')) as [number]
  execFileSync('ip', ['link', 'set', 'far', 'netns', String(far.pid)])
  configure(process.pid, 'near', NEAR, link.upKbit, congestion)
  configure(far.pid as number, 'far', FAR, link.downKbit, congestion)

  const { peers, manager, membership } = createBenchNode('near', 'worker', material)
  for (const component of [peers, manager]) await component.start(new AbortController().signal)
  membership.set({ cluster: CLUSTER, role: 'worker', nodeId: 'far' }, [
    { name: 'source', version: '1.0.0', description: '', health: 'healthy', methods: ['text', 'chunks'] },
  ])
  const channel = await peers.open({ nodeId: 'far', addresses: [`${FAR}:${port}`] })
  const caller: Principal = { kind: 'node', nodeId: 'near', role: 'worker', service: 'bench' }
  const call = (name: string, params: object): Promise<unknown> =>
    manager.call(`source/${name}`, params, {
      caller,
      traceId: '1'.repeat(32),
      deadlineMs: systemClock.nowMs() + 600_000,
    })
  const timed = async (work: () => Promise<unknown>): Promise<number> => {
    const beganMs = performance.now()
    await work()
    return performance.now() - beganMs
  }
  /** Runs `work` while making small calls at a fixed rate. */
  const beside = async (work: () => Promise<unknown>): Promise<{ tookMs: number; calls: string }> => {
    const small: Promise<number>[] = []
    const timer = setInterval(() => small.push(timed(() => call('text', { bytes: 20 }))), CALL_EVERY_MS)
    const tookMs = await timed(work).finally(() => clearInterval(timer))
    const all = await Promise.all(small)
    return {
      tookMs,
      calls: `small calls p50 ${percentile(all, 0.5)} ms, p99 ${percentile(all, 0.99)} ms, n=${all.length}`,
    }
  }
  const [down, up] = [link.downKbit, link.upKbit].map((kbit) => Math.min(8e6, kbit * 125 * seconds)) as [number, number]
  const readStream = async (): Promise<void> => {
    for await (const _ of (await call('chunks', { bytes: down })) as AsyncIterable<unknown>);
  }
  console.log(`  idle: ${(await beside(() => sleep(seconds * 1_000))).calls}`)
  const bareDownMs = await timeBare(material, 1, down)
  const bareUpMs = await timeBare(material, up, 1)
  console.log(
    `  bare TLS socket: ${Math.round((down * 8) / bareDownMs)} kbit/s down, ${Math.round((up * 8) / bareUpMs)} up`,
  )
  for (const [name, bareMs, work] of [
    ['stream', bareDownMs, readStream],
    ['one response', bareDownMs, () => call('text', { bytes: down })],
    ['one request', bareUpMs, () => call('text', { bytes: 1, padding: 'x'.repeat(up) })],
  ] as const) {
    const { tookMs, calls } = await beside(work)
    console.log(`  ${name}: ${Math.round((100 * bareMs) / tookMs)} % of the bare socket; ${calls}`)
  }
  console.log(`  channel: ${channel.closed.aborted ? 'closed' : 'stayed open'}`)
}

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '30' },
    congestion: { type: 'string', default: 'cubic' },
    link: { type: 'string' },
    serve: { type: 'boolean' },
    inside: { type: 'boolean' },
  },
})
if (values.serve) {
  process.once('disconnect', () => process.exit())
  const [material] = (await once(process, 'message')) as [TlsMaterial]
  process.send?.(await serve(material))
} else if (values.inside) {
  await measure(LINKS[values.link ?? ''] as Link, Number(values.seconds), values.congestion)
  process.exit()
} else {
  for (const name of values.link === undefined ? Object.keys(LINKS) : [values.link]) {
    if (!LINKS[name]) throw new Error(`Unknown link "${name}". Available: ${Object.keys(LINKS).join(', ')}`)
    console.log(`${name}: ${JSON.stringify(LINKS[name])}, ${values.congestion}`)
    const command = [process.execPath, '--conditions=source', ...process.argv.slice(1), '--inside', '--link', name]
    if (spawnSync('unshare', ['--net', ...command], { stdio: 'inherit' }).status !== 0) process.exitCode = 1
  }
}

import './support/prepare.ts'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { Agent, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { parseArgs } from 'node:util'
import { type ProxyUnderTest, startProxies } from './gateway/proxies.ts'
import { withCleanup } from '../test/support/cleanup.ts'

/*
 * Measures the CPU time that the gateway and node spend proxying https://shop.example to a program on another machine. Compares it with nginx
 * and Caddy on the same two hops with mutual TLS, using one thread each and no compression. The
 * proxies take turns, so other load on the machine has little effect.
 *   node --conditions=source bench/gateway.ts [--rounds 5] [--requests 4000] [--megabytes 256] [--connections 300]
 */

export interface GatewayBenchOptions {
  rounds: number
  requests: number
  megabytes: number
  connections: number
}

/** CPU time in microseconds, per proxy and round, for a small request, one megabyte, and a new connection with a request. */
export type GatewayCosts = Record<'request' | 'megabyte' | 'connection', Map<string, number[]>>

const SMALL = Buffer.alloc(1_024, 'a')
const CHUNK = Buffer.alloc(65_536, 'b')
const CLIENTS = 16

export async function benchGateway(options: GatewayBenchOptions): Promise<GatewayCosts> {
  return withCleanup(async (t) => {
    const backend = createServer((asked, response) => {
      const megabytes = Number(/^\/(\d+)MB$/.exec(asked.url ?? '')?.[1] ?? 0)
      if (megabytes === 0) {
        response.end(SMALL)
        return
      }
      let left = megabytes * 16
      const write = (): void => {
        while (left-- > 0) if (!response.write(CHUNK)) return
        response.end()
      }
      response.on('drain', write)
      write()
    }).listen(0, '127.0.0.1')
    backend.keepAliveTimeout = 60_000
    await once(backend, 'listening')
    t.after(() => backend.close())
    const proxies = await startProxies(t, (backend.address() as AddressInfo).port)
    const costs: GatewayCosts = { request: new Map(), megabyte: new Map(), connection: new Map() }
    const measure = async (
      kind: keyof GatewayCosts,
      proxy: ProxyUnderTest,
      count: number,
      work: () => Promise<void>,
    ) => {
      const beforeMs = proxy.cpuMs()
      await work()
      const all = costs[kind].get(proxy.label) ?? []
      costs[kind].set(proxy.label, [...all, ((proxy.cpuMs() - beforeMs) * 1_000) / count])
    }
    for (const proxy of proxies) await askAll(proxy.port, options.requests / 4, true)
    for (let round = 0; round < options.rounds; round++) {
      for (const proxy of proxies) {
        const { port } = proxy
        await measure('request', proxy, options.requests, () => askAll(port, options.requests, true))
        await measure('megabyte', proxy, options.megabytes, () => ask(port, new Agent(), `/${options.megabytes}MB`))
        await measure('connection', proxy, options.connections, () => askAll(port, options.connections, false))
      }
    }
    return costs
  })
}

async function askAll(port: number, count: number, isKeptAlive: boolean): Promise<void> {
  const agent = new Agent({ keepAlive: isKeptAlive, maxSockets: CLIENTS, maxCachedSessions: 0 })
  let left = count
  const client = async (): Promise<void> => {
    while (left-- > 0) await ask(port, agent, '/')
  }
  await Promise.all(Array.from({ length: CLIENTS }, client))
  agent.destroy()
}

function ask(port: number, agent: Agent, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const options = { host: '127.0.0.1', port, path, agent, servername: 'shop.example', rejectUnauthorized: false }
    request({ ...options, headers: { host: 'shop.example' } }, (answer) => {
      let length = 0
      answer.on('data', (chunk: Buffer) => (length += chunk.length))
      answer.once('error', reject)
      answer.once('end', () => {
        if (answer.statusCode === 200 && length >= SMALL.length) resolve()
        else reject(new Error(`port ${port} returned status ${answer.statusCode} with ${length} bytes`))
      })
    })
      .once('error', reject)
      .end()
  })
}

const TITLES = {
  request: 'request of 1 KB on an open connection',
  megabyte: 'megabyte of a download',
  connection: 'new TLS connection with a request',
} as const

/** The proxy that each cost is compared with. */
const GOALS: Record<keyof GatewayCosts, { peer: string; ratioMax?: number }> = {
  request: { peer: 'Caddy', ratioMax: 1 },
  megabyte: { peer: 'nginx', ratioMax: 1.3 },
  connection: { peer: 'nginx' },
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: {
      rounds: { type: 'string', default: '5' },
      requests: { type: 'string', default: '4000' },
      megabytes: { type: 'string', default: '256' },
      connections: { type: 'string', default: '300' },
    },
  })
  const costs = await benchGateway({
    rounds: Number(values.rounds),
    requests: Number(values.requests),
    megabytes: Number(values.megabytes),
    connections: Number(values.connections),
  })
  for (const [kind, ofProxies] of Object.entries(costs) as [keyof GatewayCosts, Map<string, number[]>][]) {
    console.log(TITLES[kind])
    for (const [label, all] of ofProxies) console.log(`  ${label.padEnd(9)} ${summary(all, 0)} µs`)
    const { peer, ratioMax } = GOALS[kind]
    const theirs = ofProxies.get(peer)
    if (!theirs) continue
    // Round by round, because the load of the machine changes between rounds.
    const ratios = (ofProxies.get('P2P Core') ?? []).map((own, round) => own / (theirs[round] as number))
    const verdict =
      ratioMax === undefined ? '' : `; goal at most ${ratioMax}: ${median(ratios) <= ratioMax ? 'met' : 'missed'}`
    console.log(`  ${summary(ratios, 2)} times ${peer}${verdict}`)
  }
}

/** Median and range. */
function summary(values: readonly number[], digits: number): string {
  const [middle, min, max] = [median(values), Math.min(...values), Math.max(...values)].map((each) =>
    each.toFixed(digits),
  )
  return `${middle} (${min}–${max})`
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] as number
}

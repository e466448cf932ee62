import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { parseArgs } from 'node:util'
import type { TlsMaterial } from '../src/base/secrets/credentials.ts'
import type { Principal } from '../src/base/cluster/identity.ts'
import { systemClock } from '../src/platform/index.ts'
import { defineService, method } from '../src/service/index.ts'
import { z } from '../src/service/sdk/index.ts'
import { createTestAuthority } from '../test/unit/transport/certificates.ts'
import { CLUSTER, createBenchNode } from './support/bench-node.ts'

/*
 * Compares relayed calls with direct calls. The caller, the relay and the two servers are separate processes with the real transport. Rounds
 * alternate between the two paths, so that background load affects them equally.
 *   node --conditions=source bench/relay.ts [--rounds 7] [--seconds 1]
 */

const TRACE_ID = '0123456789abcdef0123456789abcdef'
const SCENARIOS = [
  { inFlight: 1, bytes: 200 },
  { inFlight: 64, bytes: 200 },
  { inFlight: 8, bytes: 100_000 },
]
const { signal } = new AbortController()

const echo = defineService({
  name: 'echo',
  version: '1.0.0',
  description: 'Echoes its parameters',
  methods: {
    say: method({
      description: 'Echoes its parameters',
      params: z.object({ text: z.string() }),
      public: true,
      handler: (params) => params,
    }),
  },
})

interface Start {
  nodeId: string
  material: TlsMaterial
  relayAddress: string | undefined
}

export interface RelayBenchRow {
  inFlight: number
  bytes: number
  /** Calls per second in each round. */
  direct: number[]
  relayed: number[]
}

async function startNode({ nodeId, material, relayAddress }: Start) {
  const node = createBenchNode(nodeId, 'worker', material)
  if (nodeId !== 'client') node.manager.register(echo)
  for (const component of [node.transport, node.peers, node.manager]) await component.start(signal)
  if (relayAddress) await node.peers.open({ addresses: [relayAddress] })
  return node
}

async function rateOf(call: () => Promise<unknown>, inFlight: number, seconds: number): Promise<number> {
  const beginMs = performance.now()
  let count = 0
  const caller = async (): Promise<void> => {
    for (; performance.now() < beginMs + seconds * 1_000; count++) await call()
  }
  await Promise.all(Array.from({ length: inFlight }, caller))
  return count / ((performance.now() - beginMs) / 1_000)
}

export async function benchRelay({ rounds, seconds }: { rounds: number; seconds: number }): Promise<RelayBenchRow[]> {
  const authority = await createTestAuthority(CLUSTER)
  const children: ChildProcess[] = []
  const spawn = async (nodeId: string, relayAddress?: string): Promise<string> => {
    const child = fork(import.meta.filename, ['--serve'], { execArgv: ['--conditions=source'] })
    children.push(child)
    child.send({ nodeId, material: await authority.issue({ nodeId }), relayAddress } satisfies Start)
    return `127.0.0.1:${(await once(child, 'message'))[0]}`
  }
  const relayAddress = await spawn('relay')
  const [directAddress] = await Promise.all([spawn('direct'), spawn('relayed', relayAddress)])
  const client = await startNode({
    nodeId: 'client',
    material: await authority.issue({ nodeId: 'client' }),
    relayAddress,
  })
  try {
    const service = { name: 'echo', version: '1.0.0', description: '', health: 'healthy' as const, methods: ['say'] }
    client.membership.set(client.identity, [])
    for (const nodeId of ['direct', 'relayed']) {
      client.membership.set({ cluster: CLUSTER, role: 'worker', nodeId }, [service])
      await client.peers.open({ nodeId, addresses: nodeId === 'direct' ? [directAddress] : [] })
    }
    const caller: Principal = { kind: 'node', nodeId: 'client', role: 'worker', service: 'bench' }
    const rows: RelayBenchRow[] = SCENARIOS.map((scenario) => ({ ...scenario, direct: [], relayed: [] }))
    // The first round warms up the processes and is discarded.
    for (let round = 0; round <= rounds; round++) {
      for (const row of rows) {
        const params = { text: 'x'.repeat(row.bytes) }
        for (const path of ['direct', 'relayed'] as const) {
          const call = (): Promise<unknown> =>
            client.manager.call(
              'echo/say',
              params,
              { caller, traceId: TRACE_ID, deadlineMs: systemClock.nowMs() + 30_000 },
              path,
            )
          const rate = await rateOf(call, row.inFlight, round === 0 ? 4 * seconds : seconds)
          if (round > 0) row[path].push(rate)
        }
      }
    }
    return rows
  } finally {
    for (const component of [client.manager, client.peers, client.transport]) await component.stop()
    await Promise.all(children.filter((child) => child.kill()).map((child) => once(child, 'exit')))
  }
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0
}

if (import.meta.main) {
  const text = (initial: string) => ({ type: 'string', default: initial }) as const
  const { values } = parseArgs({ options: { serve: { type: 'boolean' }, rounds: text('7'), seconds: text('1') } })
  if (values.serve) {
    process.once('disconnect', () => process.exit())
    const [start] = (await once(process, 'message')) as [Start]
    process.send?.((await startNode(start)).transport.address().port)
  } else {
    for (const { inFlight, bytes, direct, relayed } of await benchRelay({
      rounds: Number(values.rounds),
      seconds: Number(values.seconds),
    })) {
      const ratios = relayed.map((rate, round) => Math.round((100 * rate) / (direct[round] as number)))
      const rates = `direct ${Math.round(median(direct))}/s, relayed ${Math.round(median(relayed))}/s`
      console.log(
        `${inFlight} in flight, ${bytes} bytes: ${rates}, ${median(ratios)} % (${Math.min(...ratios)} to ${Math.max(...ratios)})`,
      )
    }
  }
}

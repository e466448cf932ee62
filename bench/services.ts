import './support/prepare.ts'
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { cpus, loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { runnerBundle } from '../test/e2e/support/runner-bundle.ts'
import { freePort } from '../test/e2e/support/node-process.ts'
import { createTestAuthority } from '../test/unit/transport/certificates.ts'
import { familyOf, residentOf, statOf } from '../src/runtime/processes/linux-processes.ts'
import type { Round } from './services/driver/measure.ts'
import { MESSAGE } from './services/message.ts'
import type { NatsSetup } from './services/nats-side.ts'
import type { CrashFacts, NodeFacts, NodeSetup } from './services/node-side.ts'
import { type Side, startSide } from './services/side.ts'

/*
 * Measures calls between services, with about 200 bytes of JSON each way and schema validation: within a node, from a node to its service
 * process, between two nodes, and between service processes on two nodes. The baselines are Moleculer (TCP transporter, no TLS), grpc-js
 * and NATS (two clients and two servers).
 * Also measures byte streams against a bare TLS socket, and recovery of a killed service. Traffic between nodes uses mutual TLS 1.3, and each
 * side is a separate process.
 *   node --conditions=source bench/services.ts [--rounds 5] [--seconds 1] [--only REGEXP]
 * With --cpu-prof, each process writes a profile on exit.
 */

const STREAM_ITEM_BYTES = 64 * 1024
const ALL = [1, 64, 256]

export interface ServicesBenchOptions {
  rounds: number
  secondsPerRound: number
  /** Number of items per stream. */
  streamItems: number
  /** Runs only the scenarios whose name matches this regular expression. */
  only?: string
  /** Leaves out NATS, which must be installed separately. */
  isWithoutNats?: boolean
}

export interface CallRow {
  name: string
  inFlight: number
  /** One value per round. */
  rates: number[]
  p50Ms: number[]
  p99Ms: number[]
  /** CPU time per call across all processes, in microseconds. Empty if it cannot be measured. */
  cpuUs: number[]
}

export interface StreamRow {
  name: string
  megabytesPerSecond: number[]
  /** CPU time per megabyte across all processes, in milliseconds. Empty if it cannot be measured. */
  cpuMs: number[]
}

export interface ServicesBenchResult {
  calls: CallRow[]
  streams: StreamRow[]
  crashes: CrashFacts[]
  /** Resident bytes by process name. Empty if they cannot be measured. */
  resident: Record<string, number>
}

interface Scenario {
  name: string
  inFlight: readonly number[]
  side: keyof Sides
  /** The scenario's key in the process that runs it. */
  way: string
}

const SCENARIOS: readonly Scenario[] = [
  { name: 'direct call of a function', inFlight: [1], side: 'a', way: 'direct' },
  { name: '(a) inline to inline, one node', inFlight: ALL, side: 'a', way: 'inline, same node' },
  { name: '(b) node to its service process', inFlight: ALL, side: 'a', way: 'own process' },
  { name: '(c) process to process, two nodes', inFlight: ALL, side: 'a', way: 'process to process' },
  { name: '(d) inline to inline, two nodes', inFlight: ALL, side: 'a', way: 'inline to inline' },
  { name: '(e) Moleculer, TCP without TLS', inFlight: ALL, side: 'moleculer', way: '' },
  { name: '(f) grpc-js, unary', inFlight: ALL, side: 'grpc', way: 'unary' },
  { name: '(f) grpc-js, one stream both ways', inFlight: ALL, side: 'grpc', way: 'both' },
  { name: '(g) NATS, two servers', inFlight: ALL, side: 'nats', way: '' },
]

const COMPARISONS = [
  { way: '(c)', peer: '(e)', name: 'Moleculer' },
  { way: '(d)', peer: '(e)', name: 'Moleculer' },
  { way: '(c)', peer: '(g)', name: 'NATS' },
]

const STREAMS = [
  { name: 'inline to inline, two nodes', way: 'inline to inline' },
  { name: 'process to process, two nodes', way: 'process to process' },
  { name: 'bare TLS socket', way: 'bare TLS' },
]

/** Interleaves the scenarios for `rounds` rounds, so that background load affects them equally. */
export function benchServices(options: ServicesBenchOptions): Promise<ServicesBenchResult> {
  const { rounds, secondsPerRound, streamItems, only = '', isWithoutNats = false } = options
  const wanted = new RegExp(only)
  return withSides(isWithoutNats, async (sides) => {
    const chosen = SCENARIOS.filter(({ name, side }) => side in sides && wanted.test(name))
    const rows = chosen.flatMap((way) => way.inFlight.map((inFlight) => ({ way, row: emptyRow(way.name, inFlight) })))
    const streams = STREAMS.map((stream) => ({
      ...stream,
      row: { name: stream.name, megabytesPerSecond: [], cpuMs: [] } as StreamRow,
    })).filter(({ name }) => wanted.test(`stream, ${name}`))
    const crashes: CrashFacts[] = []
    for (const { way, row } of rows) await measure(sides, way, row, secondsPerRound / 2)
    for (const { row } of rows) Object.assign(row, emptyRow(row.name, row.inFlight))
    for (let round = 0; round < rounds; round++) {
      for (const { way, row } of rows) await measure(sides, way, row, secondsPerRound)
      for (const { way, row } of streams) await pour(sides, way, row, streamItems)
    }
    const resident = await residentBytes(sides)
    if (only === '') for (let round = 0; round < rounds; round++) crashes.push(await sides.a.ask<CrashFacts>('crash'))
    return {
      calls: rows.map(({ row }) => row),
      streams: streams.map(({ row }) => row),
      crashes,
      resident,
    }
  })
}

interface Sides {
  a: Side<NodeFacts>
  b: Side<NodeFacts>
  moleculer: Side<object>
  moleculerCallee: Side<object>
  grpc: Side<object>
  grpcServer: Side<{ port: number }>
  nats?: Side<object>
  natsCallee?: Side<object>
}

async function withSides<T>(isWithoutNats: boolean, work: (sides: Sides) => Promise<T>): Promise<T> {
  const root = mkdtempSync(join(tmpdir(), 'p2p-bench-services-'))
  const started: Side<object>[] = []
  const start = async <Facts extends object>(file: string, setup: object): Promise<Side<Facts>> => {
    const side = await startSide<Facts>(file, setup)
    started.push(side)
    return side
  }
  try {
    const authority = await createTestAuthority('bench')
    const { entry, loader, sdkUrl, directory } = await runnerBundle()
    const node = async (nodeId: string, services: string[], other?: NodeSetup['other']) => {
      const servicesDirectory = join(root, nodeId, 'services')
      const stateDirectory = join(root, nodeId, 'state')
      mkdirSync(stateDirectory, { recursive: true })
      for (const service of services) {
        const source = join(import.meta.dirname, 'services', service)
        cpSync(source, join(servicesDirectory, service), { recursive: true })
      }
      const program = { entry, loader, nodeArgs: [], readable: [directory] }
      const material = await authority.issue({ nodeId, cluster: 'bench' })
      const setup: NodeSetup = { nodeId, material, servicesDirectory, stateDirectory, program, sdkUrl }
      return start<NodeFacts>('node-side.ts', { ...setup, ...(other && { other }) })
    }
    const b = await node('b', ['echo'])
    const a = await node('a', ['driver', 'echo'], { nodeId: 'b', ...b.facts })
    const port = await freePort()
    const callerPort = await freePort()
    const moleculerCallee = await start('moleculer-side.ts', { nodeID: 'callee', port, callee: undefined })
    const callee = `tcp://127.0.0.1:${port}/callee`
    const moleculer = await start('moleculer-side.ts', { nodeID: 'caller', port: callerPort, callee })
    const [serving, calling] = await Promise.all([
      authority.issue({ nodeId: 'grpc-server', cluster: 'bench' }),
      authority.issue({ nodeId: 'grpc-client', cluster: 'bench' }),
    ])
    const grpcServer = await start<{ port: number }>('grpc-side.ts', { material: serving, port: undefined })
    const grpc = await start('grpc-side.ts', { material: calling, port: grpcServer.facts.port })
    const sides: Sides = { a, b, moleculer, moleculerCallee, grpc, grpcServer }
    if (isWithoutNats) return await work(sides)

    const nats = async (nodeId: string, clusterPort: number, calleePort?: number) => {
      const material = await authority.issue({ nodeId, cluster: 'bench' })
      const setup: NatsSetup = {
        material,
        directory: join(root, nodeId),
        port: await freePort(),
        clusterPort,
        calleePort,
      }
      return start('nats-side.ts', setup)
    }
    const calleePort = await freePort()
    sides.natsCallee = await nats('nats-callee', calleePort)
    sides.nats = await nats('nats-caller', await freePort(), calleePort)
    return await work(sides)
  } finally {
    for (const side of started.reverse()) await side.stop()
    rmSync(root, { recursive: true, force: true, maxRetries: 5 })
  }
}

async function measure(sides: Sides, { side, way }: Scenario, row: CallRow, seconds: number): Promise<void> {
  const before = await cpuMs(sides)
  const round = await (sides[side] as Side<object>).ask<Round>('measure', { way, inFlight: row.inFlight, seconds })
  const after = await cpuMs(sides)
  const sorted = round.latencies.sort((x, y) => x - y)
  row.rates.push(round.count / round.seconds)
  row.p50Ms.push(sorted[Math.floor(sorted.length * 0.5)] ?? 0)
  row.p99Ms.push(sorted[Math.floor(sorted.length * 0.99)] ?? 0)
  if (after > 0) row.cpuUs.push(((after - before) * 1_000) / round.count)
}

async function pour(sides: Sides, way: string, row: StreamRow, items: number): Promise<void> {
  const megabytes = (items * STREAM_ITEM_BYTES) / 1e6
  const before = await cpuMs(sides)
  const seconds = await sides.a.ask<number>('pour', { way, items, bytes: STREAM_ITEM_BYTES })
  const after = await cpuMs(sides)
  row.megabytesPerSecond.push(megabytes / seconds)
  if (after > 0) row.cpuMs.push((after - before) / megabytes)
}

/** Returns the CPU time of all benchmark processes except this one, or 0 if it cannot be measured. */
async function cpuMs(sides: Sides): Promise<number> {
  let total = 0
  for (const { pid } of Object.values(sides)) {
    for (const each of await familyOf(pid)) total += (await statOf(each))?.cpuMs ?? 0
  }
  return total
}

async function residentBytes(sides: Sides): Promise<Record<string, number>> {
  const services = await sides.a.ask<Record<string, number>>('pids')
  const pids = {
    'node a': sides.a.pid,
    'node b': sides.b.pid,
    ...Object.fromEntries(Object.entries(services).map(([name, pid]) => [`service ${name} of node a`, pid])),
    'Moleculer, caller': sides.moleculer.pid,
    'grpc-js, client': sides.grpc.pid,
  }
  const resident: Record<string, number> = {}
  for (const [name, pid] of Object.entries(pids)) {
    const memory = await residentOf(pid)
    if (memory) resident[name] = memory.own + memory.shared
  }
  return resident
}

function emptyRow(name: string, inFlight: number): CallRow {
  return { name, inFlight, rates: [], p50Ms: [], p99Ms: [], cpuUs: [] }
}

// ---- Printing ----

function median(values: readonly number[]): number {
  return values.toSorted((x, y) => x - y)[values.length >> 1] ?? 0
}

/** Formats values as `median (min–max)`. */
function spread(values: readonly number[], digits: number): string {
  const shown = [median(values), Math.min(...values), Math.max(...values)].map((value) => value.toFixed(digits))
  return `${shown[0]} (${shown[1]}–${shown[2]})`
}

function print({ calls, streams, crashes, resident }: ServicesBenchResult): void {
  for (const { name, inFlight, rates, p50Ms, p99Ms, cpuUs } of calls) {
    const cpu = cpuUs.length > 0 ? `, CPU of all processes ${spread(cpuUs, 1)} µs/call` : ''
    const latency = `p50 ${spread(p50Ms, 3)} ms, p99 ${spread(p99Ms, 3)} ms`
    console.log(`${name}, ${inFlight} in flight: ${spread(rates, 0)} calls/s, ${latency}${cpu}`)
  }
  const ratesOf = (begin: string, inFlight: number): number[] | undefined =>
    calls.find((row) => row.name.startsWith(begin) && row.inFlight === inFlight)?.rates
  for (const { way, peer, name } of COMPARISONS) {
    for (const inFlight of ALL) {
      const baseline = ratesOf(peer, inFlight)
      const ratios = baseline && ratesOf(way, inFlight)?.map((rate, round) => rate / (baseline[round] as number))
      if (ratios) console.log(`${way} / ${name} at ${inFlight} in flight, per round: ${spread(ratios, 2)}`)
    }
  }
  const direct = ratesOf('direct', 1)
  const local = ratesOf('(a)', 1)
  if (direct && local) {
    const extra = local.map((rate, round) => 1e6 / rate - 1e6 / (direct[round] as number))
    console.log(`Overhead of a local inline call compared with a direct call: ${spread(extra, 2)} µs`)
  }
  for (const { name, megabytesPerSecond, cpuMs } of streams) {
    const cpu = cpuMs.length > 0 ? `, CPU of all processes ${spread(cpuMs, 2)} ms/MB` : ''
    console.log(`stream of 64 KiB items, ${name}: ${spread(megabytesPerSecond, 0)} MB/s${cpu}`)
  }
  const bare = streams.find(({ name }) => name.startsWith('bare'))?.megabytesPerSecond
  for (const { name, megabytesPerSecond } of streams) {
    if (!bare || megabytesPerSecond === bare) continue
    const ratios = megabytesPerSecond.map((rate, round) => rate / (bare[round] as number))
    console.log(`stream, ${name} / bare TLS socket, per round: ${spread(ratios, 2)}`)
  }
  if (crashes.length > 0) {
    const of = (field: keyof CrashFacts): string =>
      spread(
        crashes.map((crash) => crash[field]),
        0,
      )
    console.log(`service process, start to ready: ${of('startMs')} ms; kill -9 to next response: ${of('crashMs')} ms`)
  }
  for (const [name, bytes] of Object.entries(resident)) {
    console.log(`resident memory at the end, ${name}: ${(bytes / 2 ** 20).toFixed(0)} MiB`)
  }
}

function git(...args: string[]): string {
  return execFileSync('git', ['-C', import.meta.dirname, ...args], { encoding: 'utf8' }).trim()
}

function printMachine(): void {
  const changes = git('status', '--porcelain', '--', '../src') === '' ? '' : ' with changes'
  const load = loadavg().map((value) => value.toFixed(1))
  console.log(`Commit ${git('rev-parse', '--short', 'HEAD')}${changes}, Node ${process.version}`)
  console.log(`${cpus().length} × ${cpus()[0]?.model.trim()}, load average ${load.join(' ')}`)
  console.log(`${JSON.stringify(MESSAGE).length} bytes of JSON each way`)
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: {
      rounds: { type: 'string', default: '5' },
      seconds: { type: 'string', default: '1' },
      items: { type: 'string', default: '2000' },
      only: { type: 'string', default: '' },
    },
  })
  printMachine()
  print(
    await benchServices({
      rounds: Number(values.rounds),
      secondsPerRound: Number(values.seconds),
      streamItems: Number(values.items),
      only: values.only,
    }),
  )
  console.log(
    `Load average at the end: ${loadavg()
      .map((value) => value.toFixed(1))
      .join(' ')}`,
  )
}

/*
 * Measures a node's startup time and memory: time to the first 200 from /health with an existing vault, time for a new worker to join, and
 * resident memory after an idle minute, including the shim. The baselines are a bare node:http2 server and a bare Node.js process. Requires
 * Linux and a build.
 *   node --conditions=source bench/node.ts [--idle-seconds 60]
 */
import './support/prepare.ts'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { setTimeout as after } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { familyOf, residentOf } from '../src/runtime/processes/linux-processes.ts'

const ROUNDS = 5
const CLUSTERS = 3
const START_MS_MAX = 120_000
const { values: flags } = parseArgs({ options: { 'idle-seconds': { type: 'string', default: '60' } } })
const IDLE_MS = Number(flags['idle-seconds']) * 1_000
const root = resolve(import.meta.dirname, '..')
const home = mkdtempSync(join(tmpdir(), 'p2p-bench-'))
const children: ChildProcess[] = []

function middleOf(values: number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] as number
}

function median(values: number[], digits = 2): string {
  const [least, most] = [Math.min(...values), Math.max(...values)].map((value) => value.toFixed(digits))
  return `${middleOf(values).toFixed(digits)} (${least}–${most}, n=${values.length})`
}

function config(nodeId: string, port: number, extra: string): string {
  const file = join(home, 'config', `${nodeId}.yaml`)
  writeFileSync(
    file,
    `node_id: ${nodeId}\nport: ${port}\nbind_address: "127.0.0.1"\nchallenge_port: 0\nstate_directory: data/${nodeId}\n${extra}`,
  )
  return file
}

/** Starts a node and resolves at its `ready` event with the seconds since the spawn. A node with an IPC channel has no shim. */
async function start(file: string): Promise<{ child: ChildProcess; seconds: number }> {
  const startedMs = performance.now()
  const child = spawn(process.execPath, [join(root, 'bin/p2p.cjs'), '--config', file], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  })
  children.push(child)
  for (;;) {
    const [message] = (await Promise.race([once(child, 'message'), once(child, 'exit')])) as [
      { type?: string } | number,
    ]
    if (typeof message !== 'object' || message === null) throw new Error(`${file} exited with code ${message}`)
    if (message.type === 'ready') return { child, seconds: (performance.now() - startedMs) / 1000 }
  }
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  child.kill('SIGTERM')
  await once(child, 'exit')
}

/** Starts a node as a user does, so that it runs under its shim. Resolves when GET /health returns 200, with the seconds since the spawn. */
async function startWithShim(file: string, port: number): Promise<{ child: ChildProcess; seconds: number }> {
  const startedMs = performance.now()
  const child = spawn(process.execPath, [join(root, 'bin/p2p.cjs'), '--config', file], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  children.push(child)
  let output = ''
  child.stderr.on('data', (chunk) => (output += chunk))
  for (;;) {
    const status = await new Promise<number>((settle) => {
      const asked = request({ host: '127.0.0.1', port, path: '/health', rejectUnauthorized: false }, (response) => {
        response.resume()
        settle(response.statusCode ?? 0)
      })
      asked.on('error', () => settle(0))
      asked.end()
    })
    const elapsedMs = performance.now() - startedMs
    if (status === 200) return { child, seconds: elapsedMs / 1000 }
    if (child.exitCode !== null || elapsedMs > START_MS_MAX)
      throw new Error(`${file} did not become healthy:\n${output}`)
    await after(5)
  }
}

/** Memory in megabytes. `own` excludes the pages of the Node.js binary and libraries, which all processes share. */
interface Memory {
  resident: number
  own: number
}

async function memoryOf(pid: number): Promise<Memory> {
  const { own = Number.NaN, shared = 0 } = (await residentOf(pid)) ?? {}
  return { resident: (own + shared) / 2 ** 20, own: own / 2 ** 20 }
}

async function bareServer(): Promise<ChildProcess> {
  const code = `
    const { createSecureServer } = require('node:http2'); const { execFileSync } = require('node:child_process')
    const dir = process.argv[1]
    execFileSync('openssl', ['req','-x509','-newkey','ec','-pkeyopt','ec_paramgen_curve:P-256','-nodes','-keyout',dir+'/k','-out',dir+'/c','-subj','/CN=bare'], { stdio: 'ignore' })
    const fs = require('node:fs'); const key = fs.readFileSync(dir+'/k'), cert = fs.readFileSync(dir+'/c')
    const server = createSecureServer({ key, cert, ca: cert, requestCert: true, rejectUnauthorized: false, allowHTTP1: true }, (q, r) => r.end('ok'))
    server.listen(0, '127.0.0.1', () => process.send({ type: 'ready' }))`
  const child = spawn(process.execPath, ['-e', code, mkdtempSync(join(home, 'bare-'))], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  })
  children.push(child)
  await once(child, 'message')
  return child
}

async function bareProcess(): Promise<ChildProcess> {
  const code = `process.on('message', () => {}); process.send({ type: 'ready' })`
  const child = spawn(process.execPath, ['-e', code], { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  children.push(child)
  await once(child, 'message')
  return child
}

/** Whether the process is Node.js itself rather than its sandbox. */
function isNode(pid: number): boolean {
  return basename(readlinkSync(`/proc/${pid}/exe`)) === basename(process.execPath)
}

/** Measures the memory of the coordinator, the worker, their shims and each service process in an idle two-node cluster. */
async function idleCluster(
  name: string,
  port: number,
): Promise<{ coordinator: Memory; worker: Memory; shims: Memory[]; services: Memory[] }> {
  const file = config(`coordinator-${name}`, port, 'coordinator_mode: true\n')
  await stop((await start(file)).child)
  const workerFile = config(`worker-${name}`, port + 1, `coordinator_addresses: ["127.0.0.1:${port}"]\n`)
  const first = await startWithShim(file, port)
  const second = await startWithShim(workerFile, port + 1)
  await after(IDLE_MS)
  const coordinator = await nodeMemory(first.child)
  const worker = await nodeMemory(second.child)
  return {
    coordinator: coordinator.node,
    worker: worker.node,
    shims: [coordinator.shim, worker.shim],
    services: worker.services,
  }
}

async function nodeMemory({ pid }: ChildProcess): Promise<{ shim: Memory; node: Memory; services: Memory[] }> {
  const [shim, node, ...services] = await Promise.all((await familyOf(pid as number)).filter(isNode).map(memoryOf))
  if (!shim || !node || !readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('shim.js'))
    throw new Error('The node does not run under a shim. Build first, with: npm run build')
  return { shim, node, services }
}

async function idleBare(): Promise<{ server: Memory; process: Memory }> {
  const both = await Promise.all([bareServer(), bareProcess()])
  await after(IDLE_MS)
  const [server, process] = await Promise.all(both.map(({ pid }) => memoryOf(pid as number)))
  return { server: server as Memory, process: process as Memory }
}

async function printIdle(port: number): Promise<void> {
  const indices = Array.from({ length: CLUSTERS }, (_, index) => index)
  const [clusters, bare] = await Promise.all([
    Promise.all(indices.map((index) => idleCluster(`idle-${index}`, port + 2 * index))),
    Promise.all(indices.map(idleBare)),
  ])
  const workers = clusters.map(({ worker }) => worker)
  const coordinators = clusters.map(({ coordinator }) => coordinator)
  const shims = clusters.flatMap((cluster) => cluster.shims)
  const services = clusters.flatMap((cluster) => cluster.services)
  const servers = bare.map(({ server }) => server)
  const processes = bare.map(({ process }) => process)
  const resident = (all: Memory[]): number[] => all.map((memory) => memory.resident)
  const print = (label: string, all: Memory[], beside?: Memory[]): void => {
    const ratio = beside
      ? `, ${(middleOf(resident(all)) / middleOf(resident(beside))).toFixed(2)} times the baseline`
      : ''
    const own = all.map((memory) => memory.own)
    console.log(`  ${label} ${median(resident(all), 1)} MB${ratio}; private ${median(own, 1)} MB`)
  }
  console.log(`resident memory ${IDLE_MS / 1000} s after ready, of ${CLUSTERS} clusters:`)
  print('bare node:http2 server', servers)
  print("worker's node process", workers, servers)
  print("coordinator's node process", coordinators, servers)
  print('bare Node process', processes)
  print('shim', shims, processes)
  if (services.length > 0) print('service process', services, processes)
}

try {
  mkdirSync(join(home, 'config'))
  for (const name of ['inventory', 'watch']) {
    const from = join(root, 'dist/services', name)
    if (existsSync(from)) cpSync(from, join(home, 'dist/services', name), { recursive: true })
  }
  const port = 21_000 + (process.pid % 1_000)
  const coordinatorFile = config('coordinator-1', port, 'coordinator_mode: true\n')
  const first = await start(coordinatorFile)
  console.log(`first start of a coordinator (key file, vault, CA): ${first.seconds.toFixed(2)} s`)
  await stop(first.child)

  const healthy: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const { child, seconds } = await startWithShim(coordinatorFile, port)
    healthy.push(seconds)
    await stop(child)
  }
  console.log(`coordinator, existing vault, to healthy: ${median(healthy)} s`)

  const coordinator = await start(coordinatorFile)
  const joins: number[] = []
  for (let round = 1; round <= ROUNDS; round++) {
    const file = config(`worker-${round}`, port + round, `coordinator_addresses: ["127.0.0.1:${port}"]\n`)
    const joined = await start(file)
    joins.push(joined.seconds)
    await stop(joined.child)
  }
  await stop(coordinator.child)
  console.log(`new worker, to joined with a new certificate: ${median(joins)} s`)
  await printIdle(port)
} finally {
  await Promise.all(children.map(stop))
  rmSync(home, { recursive: true, force: true })
}

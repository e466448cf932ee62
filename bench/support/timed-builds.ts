/* What the benchmarks of builds share: a cluster in which one worker builds and another runs, and the comparison with commands by hand. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { Agent, get, type IncomingMessage } from 'node:http'
import { loadavg } from 'node:os'
import { delimiter, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { stringify } from 'yaml'
import { SANDBOX } from '../../scripts/parts.ts'
import { startCluster } from '../../test/e2e/support/cluster.ts'
import { type Cleanup, freePort, makeHome, p2pRunner } from '../../test/e2e/support/node-process.ts'
import { withCleanup } from '../../test/support/cleanup.ts'
import { spread } from './spread.ts'

const POLL_MS = 100
const NODES = ['coordinator-1', 'builder', 'second']

export const execute = promisify(execFile)
const agent = new Agent({ keepAlive: true })
const figures = new Map<string, number[]>()

export function record(values: Record<string, number>): void {
  for (const [name, value] of Object.entries(values)) {
    figures.set(name, [...(figures.get(name) ?? []), value])
    console.log(`  ${name}: ${value.toFixed(2)}`)
  }
}

export async function runRounds(
  count: number,
  measure: (cleanup: Cleanup, round: number) => Promise<void>,
): Promise<void> {
  for (let round = 0; round < count; round++) {
    console.log(`Round ${round + 1} of ${count}`)
    await withCleanup((cleanup) => measure(cleanup, round))
    record({ 'Load average': loadavg()[0] as number })
  }
  agent.destroy()
  console.log(`${count} rounds, median (range)`)
  for (const [name, values] of figures) console.log(`${name}: ${spread(values, 2)}`)
}

export async function visit(port: number, host: string): Promise<string> {
  const request = get({ host: '127.0.0.1', port, agent, headers: { host }, signal: AbortSignal.timeout(10_000) })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  const body = await text(response)
  assert.equal(response.statusCode, 200)
  return body
}

/** @returns the seconds until the page of the project `app` has the words */
export async function untilServed(
  port: number,
  words: string,
  work: Promise<unknown>,
  isDue = (): boolean => true,
): Promise<number> {
  const startMs = performance.now()
  const failure = work.then(() => new Promise<never>(() => {}))
  while (!isDue() || !(await visit(port, 'app.example').catch(() => '')).includes(words))
    await Promise.race([setTimeout(POLL_MS), failure])
  return (performance.now() - startMs) / 1_000
}

export interface BuildCluster {
  cwd: string
  /** The gateway's port for HTTP. */
  port: number
  /** Deploys the folder of that name below `cwd`. @returns the command's output */
  deploy: (name: string, web: object) => Promise<string>
  logOf: (nodeId: string) => string
}

/** @param config additional configuration keys for the workers */
export async function startBuildCluster(cleanup: Cleanup, config: Record<string, unknown> = {}): Promise<BuildCluster> {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const cluster = await startCluster(cleanup, home, {
    workers: { builder: config, second: config },
    config: { rate_limit_enabled: false },
    start: { env: { PATH: [process.env['PATH'], SANDBOX].join(delimiter) } },
  })
  const env = { DOCKER_HOST: `unix://${join(cwd, 'no-engine.sock')}` }
  const run = p2pRunner({ cwd, env, includesStderr: true })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const deploy = (name: string, web: object): Promise<string> => {
    const services = { web: { path: '.', hosts: [`${name}.example`], ...web } }
    writeFileSync(join(cwd, name, 'p2p.yaml'), stringify({ name, services }))
    return run('deploy', name)
  }
  return { cwd, port, deploy, logOf: (nodeId) => cluster.nodes[nodeId]?.output() ?? '' }
}

function fetchedBytes(log: string): number {
  const field = (line: string, name: string): number =>
    Number(new RegExp(`\\b${name}"?[=:](\\d+)`).exec(line)?.[1] ?? 0)
  const lines = log.split('\n').filter((line) => line.includes('Artifact fetched'))
  return lines.reduce((sum, line) => sum + field(line, 'bytes') - field(line, 'reused'), 0)
}

/**
 * Times a deploy of the folder `app` and the same work by hand, each until the page has the words. They take turns at going first.
 * @param byHand returns its seconds
 * @param isApart whether one worker must build and the other run. Otherwise the cluster chooses
 * @returns the deploy's output
 */
export async function compare(
  { cwd, port, deploy, logOf }: BuildCluster,
  {
    row,
    words = row,
    round,
    byHand,
    isApart = true,
  }: { row: string; words?: string; round: number; byHand: () => Promise<number>; isApart?: boolean },
): Promise<string> {
  const bytesBefore = fetchedBytes(logOf('second'))
  let seconds = 0
  let baseline = 0
  let output = ''
  const sides = Object.entries({
    'building by hand': async (): Promise<void> => void (baseline = await byHand()),
    async deploying() {
      const logged = NODES.map((nodeId) => logOf(nodeId).length)
      const apart = { build: { label: { node: 'builder' } }, label: { node: 'second' } }
      const deployed = deploy('app', isApart ? apart : { build: true })
      // Requests to the previous version would take CPU time from the build, and the other side has no such version.
      const isBuilt = (): boolean => NODES.some((nodeId, at) => logOf(nodeId).includes('Build ended', logged[at]))
      seconds = await untilServed(port, words, deployed, isBuilt)
      output = await deployed
    },
  })
  for (const [name, side] of round % 2 === 0 ? sides : sides.toReversed()) {
    // Otherwise one side would pay for writing the other's files.
    await execute('sync', ['-f', cwd])
    console.log(`  ${row}: ${name}`)
    await side()
  }
  record({
    [`${row}, s`]: seconds,
    [`${row} by hand, s`]: baseline,
    [`${row}, ratio`]: seconds / baseline,
    [`${row}, s more`]: seconds - baseline,
    ...(isApart && { [`${row}, MB to the second node`]: (fetchedBytes(logOf('second')) - bytesBefore) / 1e6 }),
  })
  return output
}

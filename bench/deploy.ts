/*
 * Deploys an app of 20,000 small files (this project's node_modules) to a real worker, then deploys a one-line change. Both are compared with
 * `tar czf`, `tar xzf` and `sync -f` of the same folder, in the same round. The second that a deploy waits for health is subtracted.
 *   node --conditions=source bench/deploy.ts [--rounds 3] [--files 20000] [--command PATH/bin/p2p.cjs]
 */
import './support/prepare.ts'
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { formatBytes } from '../src/base/binary/bytes.ts'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { type Cleanup, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    files: { type: 'string', default: '20000' },
    command: { type: 'string' },
  },
})
const HEALTHY_MS = 1_000
/** Lets the worker finish its background work, which would slow down the next round's baseline. */
const REST_MS = 3_000

function copyPackages(to: string): void {
  const from = join(import.meta.dirname, '../node_modules')
  const search = ['.', '-name', '.?*', '-prune', '-o', '-type', 'f', '-size', '-64k', '-print']
  const paths = execFileSync('find', search, { cwd: from, encoding: 'utf8', maxBuffer: 2 ** 26 })
    .trim()
    .split('\n')
  // A nested node_modules would not be packed.
  for (const path of paths.sort().slice(0, Number(flags.files)))
    cpSync(join(from, path), join(to, path.replaceAll('node_modules', 'nested')))
}

async function timed<T>(work: () => T | Promise<T>): Promise<[ms: number, result: T]> {
  const startMs = performance.now()
  const result = await work()
  return [performance.now() - startMs, result]
}

function summary(values: number[], format: (value: number) => string): string {
  const sorted = values.toSorted((a, b) => a - b).map((value) => format(value))
  return `${sorted[sorted.length >> 1]} (${sorted[0]} to ${sorted.at(-1)})`
}

/** Reads the size of the upload from the command's output. */
function uploadedBytes(output: string): number {
  const [, number, unit = ''] = /100 %, .* of ([\d.]+) (\w+)$/m.exec(output) ?? []
  return Number(number) * 1_024 ** ['B', 'KiB', 'MiB'].indexOf(unit)
}

/** Reads the size of the last download from a node's log. */
function downloadedBytes(log: string): number {
  const line = log.split('\n').findLast((each) => each.includes('Artifact fetched')) ?? ''
  const field = (name: string): string | undefined => new RegExp(`\\b${name}"?[=:](\\d+)`).exec(line)?.[1]
  return Number(field('bytes')) - Number(field('reused') ?? 0)
}

async function measure(cleanup: Cleanup): Promise<void> {
  const home = makeHome(cleanup)
  const app = join(home.directory, 'app')
  copyPackages(join(app, 'lib0'))
  const start = flags.command === undefined ? {} : { command: flags.command }
  const { url, operatorFile, nodes } = await startCluster(cleanup, home, { workers: { worker: {} }, start })
  const run = p2pRunner({ cwd: home.directory, includesStderr: true, ...start })
  await run('login', '--credential-file', operatorFile, url)
  const tarMs: number[] = []
  const rows = { 'First deploy': '1.0.0', 'One-line change': '1.0.1' }
  const results: { row: string; ms: number; ratio: number; up: number; down: number }[] = []
  for (let round = 0; round < Number(flags.rounds); round++) {
    // Each round has a new service and new paths, so that its first deploy finds nothing to reuse.
    renameSync(join(app, `lib${round}`), join(app, `lib${round + 1}`))
    mkdirSync(join(home.directory, `copy-${round}`))
    execFileSync('sync', ['-f', app])
    const script = `tar czf app.tgz app && tar xzf app.tgz -C copy-${round} && sync -f copy-${round}`
    const [baselineMs] = await timed(() => execFileSync('sh', ['-c', script], { cwd: home.directory }))
    tarMs.push(baselineMs)
    for (const [row, version] of Object.entries(rows)) {
      const manifest = { name: `app-${round}`, version, exec: { command: 'node', args: ['main.mjs'] } }
      writeFileSync(join(app, 'manifest.json'), JSON.stringify(manifest))
      writeFileSync(join(app, 'main.mjs'), `setInterval(() => {}, 1000) // ${version}\n`)
      const [totalMs, output] = await timed(() =>
        run('deploy', app, '--count', '1', '--label', 'node=worker', '--healthy-for', '1s'),
      )
      const ms = totalMs - HEALTHY_MS
      const down = downloadedBytes(nodes['worker']?.output() ?? '')
      results.push({ row, ms, ratio: ms / baselineMs, up: uploadedBytes(output), down })
    }
    await setTimeout(REST_MS)
  }
  const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`
  console.log(`${flags.files} files, ${flags.rounds} rounds, median (range)\ntar: ${summary(tarMs, seconds)}`)
  for (const row of Object.keys(rows)) {
    const of = (key: 'ms' | 'ratio' | 'up' | 'down'): number[] =>
      results.filter((each) => each.row === row).map((each) => each[key])
    console.log(`${row}: ${summary(of('ms'), seconds)}, ${summary(of('ratio'), (ratio) => ratio.toFixed(2))} times tar`)
    console.log(
      `  sent to the coordinator: ${summary(of('up'), formatBytes)}; to the worker: ${summary(of('down'), formatBytes)}`,
    )
  }
}

const steps: (() => unknown)[] = []
try {
  await measure({ after: (step) => void steps.unshift(step) })
} finally {
  for (const step of steps) await step()
}

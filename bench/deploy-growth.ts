/*
 * Deploys many small services one after another with `p2p deploy`, and compares the coordinator's CPU time per deploy at the start and at the
 * end. The services run on two workers. A warm-up comes first, so that compilation does not count. Needs Linux and a build.
 *   node --conditions=source bench/deploy-growth.ts [--services 200] [--batch 25] [--command PATH]
 */
import './support/prepare.ts'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { P2P, p2pRunner } from '../test/e2e/support/node-process.ts'
import { cpuMs } from './real-cluster/process-usage.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { COORDINATOR, LiveCluster } from '../test/faults/support/live-cluster.ts'
import { spread } from './support/spread.ts'

const WARM_UP_DEPLOYS = 10
const FLAGS = ['--count', '1', '--label', 'role=worker', '--healthy-for', '0s']

const { values } = parseArgs({
  options: {
    services: { type: 'string', default: '200' },
    batch: { type: 'string', default: '25' },
    command: { type: 'string', default: P2P },
  },
})
const services = Number(values.services)
const batch = Number(values.batch)

await withCleanup(async (cleanup) => {
  const { command } = values
  const cluster = new LiveCluster(cleanup, { workers: ['w1', 'w2'], command })
  await cluster.start()
  const cwd = cluster.home.directory
  const p2p = p2pRunner({ cwd, command })
  await p2p('login', '--credential-file', join(cluster.stateOf(COORDINATOR), 'operator.json'))

  /** @returns the coordinator's CPU time in milliseconds */
  const deploy = async (name: string, version: string): Promise<number> => {
    mkdirSync(join(cwd, name), { recursive: true })
    writeFileSync(join(cwd, name, 'run'), '#!/bin/sh\nexec sleep 86400\n', { mode: 0o755 })
    writeFileSync(join(cwd, name, 'manifest.json'), JSON.stringify({ name, version, exec: { command: './run' } }))
    const beforeMs = cpuMs(cluster.pid(COORDINATOR))
    await p2p('deploy', name, ...FLAGS)
    return cpuMs(cluster.pid(COORDINATOR)) - beforeMs
  }

  for (let i = 0; i < WARM_UP_DEPLOYS; i++) await deploy('warm-up', `1.0.${i}`)
  const meansMs: number[] = []
  for (let first = 1; first <= services; first += batch) {
    const last = Math.min(services, first + batch - 1)
    const timesMs: number[] = []
    for (let i = first; i <= last; i++) timesMs.push(await deploy(`service-${i}`, '1.0.0'))
    // The kernel counts CPU time in steps of 10 ms, so the mean is more precise than the median.
    const meanMs = timesMs.reduce((sum, ms) => sum + ms) / timesMs.length
    meansMs.push(meanMs)
    console.log(`Services ${first} to ${last}: ${spread(timesMs, 0)} ms of CPU per deploy, mean ${meanMs.toFixed(1)}`)
  }
  console.log(`Last batch / first batch: ${((meansMs.at(-1) as number) / (meansMs[0] as number)).toFixed(2)}`)
})

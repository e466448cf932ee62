/*
 * Measures how long frequent commands take against a cluster of two nodes, as a ratio to `node -e 0`. The commands take turns, and each run is
 * compared with a run of `node -e 0` just before it. Needs a build.
 *   node --conditions=source bench/commands.ts [--rounds 21] [--command PATH]
 */
import './support/prepare.ts'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { P2P } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { COORDINATOR, LiveCluster } from '../test/faults/support/live-cluster.ts'
import { spread } from './support/spread.ts'

const COMMANDS = ['nodes', 'services', 'call system/list_services', 'logs']

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '21' }, command: { type: 'string', default: P2P } },
})

await withCleanup(async (cleanup) => {
  const cluster = new LiveCluster(cleanup, { workers: ['w1'] })
  await cluster.start()
  const cwd = cluster.home.directory
  const env = { ...process.env, XDG_CONFIG_HOME: join(cwd, 'xdg'), XDG_CACHE_HOME: join(cwd, 'cache') }
  const timeMs = async (...args: string[]): Promise<number> => {
    const startedMs = performance.now()
    await promisify(execFile)(process.execPath, args, { cwd, env })
    return performance.now() - startedMs
  }
  await timeMs(values.command, 'login', '--credential-file', join(cluster.stateOf(COORDINATOR), 'operator.json'))
  const rows = COMMANDS.map((name) => ({ name, timesMs: [] as number[], ratios: [] as number[] }))
  const bareMs: number[] = []
  // The first run of each command writes its code cache.
  for (const name of COMMANDS) await timeMs(values.command, ...name.split(' '))
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const { name, timesMs, ratios } of rows) {
      const baselineMs = await timeMs('-e', '0')
      const commandMs = await timeMs(values.command, ...name.split(' '))
      bareMs.push(baselineMs)
      timesMs.push(commandMs)
      ratios.push(commandMs / baselineMs)
    }
  }
  console.log(`node -e 0: ${spread(bareMs, 0)} ms`)
  for (const { name, timesMs, ratios } of rows) {
    console.log(`p2p ${name}: ${spread(timesMs, 0)} ms, ratio ${spread(ratios, 2)}, n=${ratios.length}`)
  }
})

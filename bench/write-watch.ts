/*
 * Measures the CPU time that watching containers for data outside their volumes costs: the node's, the engine's and the
 * helper container's. The baseline is the engine's own list of changes.
 *   node --conditions=source bench/write-watch.ts [--containers 50] [--files 30000] [--rounds 5]
 */
import './support/prepare.ts'
import { busyboxImage, startEngine } from '../test/e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { silentLogger as log } from '../src/base/logging/log.ts'
import { systemClock as clock, systemRandom as random } from '../src/platform/index.ts'
import { ContainerEngine, type ServiceSpec } from '../src/runtime/index.ts'
import { SCAN_INTERVAL_MS, WriteWatch } from '../src/runtime/writes/write-watch.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { temporaryDirectory } from '../test/support/temporary-directory.ts'

const { values: flags } = parseArgs({
  options: {
    containers: { type: 'string', default: '50' },
    files: { type: 'string', default: '30000' },
    rounds: { type: 'string', default: '5' },
  },
})
const TICK_MS = 10
/** Each container writes a database, 20 uploads, 100 static files and 100 files of bytecode. */
const APP = `cd /app; mkdir uploads static __pycache__; printf 'SQLite format 3\\0' >db
for n in $(seq 100); do echo >static/$n.css; echo >__pycache__/$n.pyc; echo >uploads/$((n % 20)); done; exec sleep 9999`

/** Sums all processes of this PID namespace, with their children that have exited. */
function totalCpuMs(): number {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name))
  const ticks = pids.flatMap((pid) =>
    readFileSync(`/proc/${pid}/stat`, 'utf8').replace(/.*\) /, '').split(' ').slice(11, 15),
  )
  return ticks.reduce((sum, each) => sum + Number(each), 0) * TICK_MS
}

async function medianCpuMs(rounds: number, work: () => Promise<unknown>): Promise<number> {
  const results: number[] = []
  for (let round = 0; round < rounds; round++) {
    const beforeMs = totalCpuMs()
    await work()
    await setTimeout(1_000)
    results.push(totalCpuMs() - beforeMs)
  }
  return results.sort((a, b) => a - b)[Math.floor(rounds / 2)] as number
}

await withCleanup(async (t) => {
  const count = Number(flags.containers)
  const { socketPath, client, docker, load } = await startEngine()
  const files = Array.from({ length: Number(flags.files) }, (_, n) => ({
    name: `app/lib/${Math.floor(n / 10)}/${n}.py`,
  }))
  await load(await busyboxImage({}, files), 'localhost/app:1')

  const stateDirectory = temporaryDirectory(t)
  const engine = new ContainerEngine({ clock, random, log }, { socketPath, stateDirectory, installation: 'bench' })
  const watch = new WriteWatch({ clock, random, log, engine }, stateDirectory)
  t.after(() => engine.stop())

  for (let number = 0; number < count; number++) {
    const container = `app-${number}`
    docker('run', '--detach', '--name', container, '--network', 'none', 'localhost/app:1', 'sh', '-c', APP)
    const { State } = await client.call<{ State: { Pid: number } }>('GET', `/containers/${container}/json`)

    const spec = { name: container, manifest: {}, secrets: {} } as ServiceSpec
    const run = await watch.watch({ id: container, spec }, { container }, { onLine: () => () => {} })
    await run.started(State.Pid)
  }

  const scanMs = await medianCpuMs(Number(flags.rounds), () => watch.scan())
  assert.equal(watch.list().filter(({ items }) => items.length === 2).length, count)
  const changesMs = await medianCpuMs(1, () => client.call('GET', '/containers/app-0/changes'))

  const share = (cpuMs: number): string => `${((cpuMs / SCAN_INTERVAL_MS) * 100).toFixed(1)} % of a core`
  console.log(`One scan of ${count} containers: ${scanMs} ms of CPU time, ${share(scanMs)}`)
  console.log(`The engine's changes of one container: ${changesMs} ms; for all, ${share(changesMs * count)}`)
})

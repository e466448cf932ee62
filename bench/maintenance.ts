/*
 * Measures failed orders and the longest gap between orders during maintenance, with the shop of the routine-* fault scenarios. The baseline
 * runs the same containers with Docker Compose and live restore. Needs root.
 *   node --conditions=source bench/maintenance.ts [--rounds 3] [--megabytes 480] [--only programs,remote,containers,baseline]
 */
import './support/prepare.ts'
import { shopEngine } from '../test/faults/support/shop/shop-engine.ts'
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { parseArgs, promisify } from 'node:util'
import { type Cleanup, eventually, freePort } from '../test/e2e/support/node-process.ts'
import { nodeOperations, serviceOperations } from '../test/faults/support/shop/operations.ts'
import { Project } from '../test/faults/support/shop/project.ts'
import { addUploads, openShop, type ShopOptions } from '../test/faults/support/shop/shop.ts'
import { Visitors } from '../test/faults/support/shop/visitors.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { temporaryDirectory } from '../test/support/temporary-directory.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    megabytes: { type: 'string', default: '480' },
    only: { type: 'string', default: 'programs,remote,containers,baseline' },
  },
})
const megabytes = Number(flags.megabytes)
const run = promisify(execFile)
const engine = await shopEngine()

interface Setup {
  visitors: Visitors
  settled: () => Promise<unknown>
  events: Record<string, () => Promise<unknown>>
}

async function cluster(cleanup: Cleanup, variant: Omit<ShopOptions, 'megabytes'>): Promise<Setup> {
  const shop = await openShop(cleanup, { ...variant, megabytes })
  const nodes = nodeOperations(shop)
  const services = serviceOperations(shop)
  const events = {
    reload: nodes["reload the site's node"],
    "crash of the gateway's node": () => shop.nodes.c1.kill(),
    'update of the site': services['update the site'],
    'update of the database': services['update the database'],
    backup: () => shop.run(['backups', 'run', 'shop-web']),
    move: services.move,
    upgrade: nodes.upgrade,
  }
  return { visitors: shop.visitors, settled: shop.settled, events }
}

async function baseline(cleanup: Cleanup): Promise<Setup> {
  const restart = (): Promise<void> => engine.stop().then(() => engine.start())
  // This /etc belongs to the engine's mount namespace.
  mkdirSync('/etc/docker', { recursive: true })
  writeFileSync('/etc/docker/daemon.json', '{ "live-restore": true }')
  await restart()
  const directory = temporaryDirectory(cleanup)
  const project = new Project(directory)
  const port = await freePort()
  const visitors = new Visitors(port)
  const compose = (...args: string[]) =>
    run('/usr/bin/docker', ['--host', `unix://${engine.socketPath}`, 'compose', ...args], { cwd: project.folder })
  const update = (service: 'db' | 'web') => {
    project.edition.versions[service]++
    project.writeCompose(port)
    return compose('up', '--detach')
  }
  cleanup.after(() => compose('down', '--volumes', '--timeout', '0'))
  await update('web')
  const uploads = engine.docker('volume', 'inspect', '--format', '{{.Mountpoint}}', 'shop_web')
  await addUploads(uploads, megabytes)
  const events = {
    'restart of the engine': restart,
    'update of the site': () => update('web'),
    'update of the database': () => update('db'),
    async backup() {
      await compose('stop', 'web')
      await run('tar', ['-cf', `${directory}/backup.tar`, '-C', uploads, '.'])
      await compose('start', 'web')
    },
  }
  const settled = () =>
    eventually(
      () => visitors.ask('/0', 'POST'),
      ({ body }) => body === 'stored',
    )
  return { visitors, settled, events }
}

const SETUPS: Record<string, (cleanup: Cleanup) => Promise<Setup>> = {
  programs: (cleanup) => cluster(cleanup, {}),
  remote: (cleanup) => cluster(cleanup, { isDatabaseRemote: true }),
  containers: (cleanup) => cluster(cleanup, { engine }),
  baseline,
}

const results: { name: string; failed: number; gapMs: number }[] = []
for (let round = 0; round < Number(flags.rounds); round++) {
  for (const [setup, open] of Object.entries(SETUPS).filter(([each]) => flags.only.split(',').includes(each))) {
    await withCleanup(async (cleanup) => {
      const { visitors, settled, events } = await open(cleanup)
      cleanup.after(() => visitors.leave())
      await settled()
      for (const [event, operation] of Object.entries(events)) {
        const result = { name: `${setup}, ${event}`, ...(await visitors.during(() => operation().then(settled))) }
        console.error(`${result.name}: ${result.failed} failed, ${result.gapMs.toFixed(0)} ms`)
        results.push(result)
      }
    })
  }
}
for (const [name, rounds] of Map.groupBy(results, (result) => result.name)) {
  const failed = rounds.map((round) => round.failed)
  const gaps = rounds.map(({ gapMs }) => gapMs / 1_000)
  console.log(`${name}: ${spread(failed, 0)} failed orders, longest gap ${spread(gaps, 1)} s`)
}

/*
 * Times a rehearsal of a small app with a volume and PostgreSQL, against a first deploy of the same. The app has no build, and its test is two
 * calls of curl, so the whole time is the rehearsal's own.
 *   node --conditions=source bench/rehearsals.ts [--rounds 5]
 */
import './support/prepare.ts'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { stringify } from 'yaml'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { eventually, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { notesApp } from '../test/e2e/support/notes-app.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({ options: { rounds: { type: 'string', default: '5' } } })

const CURL = 'curl -fsSL -b $jar -c $jar'
const TEST = `jar=$(mktemp) && ${CURL} -d user=ada $SITE_URL/sign-in && ${CURL} -d text=note$(date +%s%N) $SITE_URL/notes; rm $jar`

function filesOf(name: string, version: number, rehearse = false): Record<string, string> {
  const env = { DATA: '{volume:data}', ORIGIN: 'https://{host:web}', DATABASE_URL: '{url:db}' }
  const web = { path: '.', command: 'node server.js', hosts: [`${name}.example`], volumes: ['data'], env }
  return {
    'p2p.yaml': stringify({ name, rehearse, test: TEST, services: { web, db: { database: 'postgres:15' } } }),
    'server.js': `${notesApp({ store: 'volume', fault: 'none' })}\n// ${version}`,
  }
}

await withCleanup(async (cleanup) => {
  const home = makeHome(cleanup)
  const run = p2pRunner({ cwd: home.directory })
  const { operatorFile } = await startCluster(cleanup, home, { workers: {} })
  await run('login', '--credential-file', operatorFile)

  async function secondsOf(files: Record<string, string>, ...command: string[]): Promise<number> {
    await writeFolder(join(home.directory, 'app'), files)
    await eventually(
      () => run('previews'),
      (text) => !text.includes('try-'),
    )

    const startedMs = performance.now()
    await run(...command, 'app')
    return (performance.now() - startedMs) / 1_000
  }

  await secondsOf(filesOf('shop', 0, true), 'deploy')
  const rounds: Record<'deploy' | 'plain' | 'fromRunning', number>[] = []
  for (let round = 1; round <= Number(flags.rounds); round++)
    rounds.push({
      deploy: await secondsOf(filesOf(`other${round}`, round), 'deploy'),
      plain: await secondsOf(filesOf('shop', round), 'try'),
      fromRunning: await secondsOf(filesOf('shop', round), 'try', '--from-running'),
    })

  const report = (label: string, of: (round: (typeof rounds)[number]) => number): void =>
    console.log(`${label}: ${spread(rounds.map(of), 2)}`)
  report('A first deploy, in seconds', ({ deploy }) => deploy)
  report('p2p try', ({ plain }) => plain)
  report('Its ratio', ({ plain, deploy }) => plain / deploy)
  report('From the running revision', ({ fromRunning }) => fromRunning)
  report('Its ratio', ({ fromRunning, deploy }) => fromRunning / deploy)
  console.log(`Load average: ${loadavg()[0]?.toFixed(1)}`)
})

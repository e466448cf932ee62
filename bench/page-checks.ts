/*
 * Deploys a working app with `build: true` to one node. It times a changed run-time variable with and without the page check, in turns, and
 * compares the time until the new value is served with the app's start by hand. It also times a page with 30 scripts of 100 kB,
 * whose check should add at most 1 s.
 *   node --conditions=source bench/page-checks.ts [--rounds 7]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { parseArgs } from 'node:util'
import { SANDBOX } from '../scripts/parts.ts'
import { freePort } from '../test/e2e/support/node-process.ts'
import { startVisitedNode } from '../test/e2e/support/visited-node.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { record, runRounds, untilServed } from './support/timed-builds.ts'

const { values: flags } = parseArgs({ options: { rounds: { type: 'string', default: '7' } } })
const SERVER = `const script = 'void 0;'.repeat(14_300)
const page = Array.from({ length: 30 }, (_, index) => '<script src="/' + index + '.js"></script>').join('')
require('http').createServer(({ url }, response) => {
  if (url === '/scripts') response.setHeader('content-type', 'text/html').end(page)
  else if (url.endsWith('.js')) response.setHeader('content-type', 'text/javascript').end(script)
  else response.end(process.env.BANNER)
}).listen(process.env.PORT)`
/** A repeated build would show in the times. */
const SCRIPTS = { build: 'sleep 5', start: 'node server.js' }

await withCleanup(async (cleanup) => {
  const start = { env: { PATH: [process.env['PATH'], SANDBOX].join(delimiter) } }
  const { cwd, port, run } = await startVisitedNode(cleanup, { start })
  const folder = join(cwd, 'app')
  mkdirSync(folder)
  writeFileSync(join(folder, 'server.js'), SERVER)
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ scripts: SCRIPTS }))

  /** @returns the seconds until the value is served, and until the command ends */
  async function deploy(BANNER: string, check: boolean | string): Promise<{ served: number; ended: number }> {
    // Watching the new instances could hide time that the check takes.
    const keys = { path: '.', build: true, hosts: ['app.example'], 'healthy-for': '0s', env: { BANNER } }
    const web = check === true ? keys : { ...keys, check }
    writeFileSync(join(folder, 'p2p.yaml'), JSON.stringify({ name: 'app', services: { web } }))
    const startMs = performance.now()
    const ended = run('deploy', 'app').then((output) => {
      assert.equal(output.includes('Checked: '), check !== false, output)
      return (performance.now() - startMs) / 1_000
    })
    return { served: await untilServed(port, BANNER, ended), ended: await ended }
  }

  async function startByHand(): Promise<number> {
    const own = await freePort()
    const child = spawn(process.execPath, ['server.js'], { cwd: folder, env: { PORT: String(own), BANNER: 'own' } })
    return untilServed(own, 'own', once(child, 'spawn')).finally(() => child.kill())
  }

  await deploy('first', true)
  await runRounds(Number(flags.rounds), async (_, round) => {
    const isCheckedFirst = round % 2 === 0
    const a = await deploy(`a${round}`, isCheckedFirst)
    const b = await deploy(`b${round}`, !isCheckedFirst)
    const [checked, unchecked] = isCheckedFirst ? [a, b] : [b, a]
    // A deploy after one without the check makes no first visit, so the second of these is timed.
    await deploy(`c${round}`, '/scripts')
    const scripts = await deploy(`d${round}`, '/scripts')
    const own = await startByHand()
    record({
      'Deploy with the check, s': checked.ended,
      'Deploy without it, s': unchecked.ended,
      'The check, s more': checked.ended - unchecked.ended,
      'With 30 scripts, s more': scripts.ended - unchecked.ended,
      'Changed variable, s': checked.served,
      "The app's own start, s": own,
      'Changed variable, s more': checked.served - own,
    })
  })
})

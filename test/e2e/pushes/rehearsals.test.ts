/* `p2p try` on a cluster that has no gateway, no certificate and no settings for previews. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import type { RehearsalVerdict } from '../../../src/cli/rehearsal/verdict.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type Cleanup, eventually, makeHome, P2P, p2p, p2pRunner } from '../support/node-process.ts'
import { CLIENTS, notesApp, STORES, type Variant } from '../support/notes-app.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const HEALTHY: Variant = { store: 'volume', fault: 'none' }
const skip = ['bubblewrap', 'chromium', 'curl'].some(isLeftOut)

test('a rehearsal is honest, and leaves nothing behind', { skip }, (t) =>
  withCleanup(async (cleanup) => {
    const site = await startSite(cleanup)
    const { run, rehearse, write } = site
    await write(HEALTHY, undefined)
    await run('deploy', 'shop')
    const production = await run('history', 'shop', '-o', 'json')

    await t.test('it passes only if the app works and keeps its data, whatever the client', async () => {
      const choice = fc.record({
        client: fc.constantFrom(...Object.values(CLIENTS)),
        fault: fc.constantFrom('sign-in', 'post'),
      })
      const choices = fc.sample(fc.noBias(choice), STORES.length)
      for (const [index, { client, fault }] of choices.entries()) {
        const store = STORES[index] as Variant['store']
        const working = await rehearse({ store, fault: 'none' }, client)
        const facts = JSON.stringify({ store, client, working })
        assert.deepEqual([working.verdict, working.step], [store === 'volume' ? 'passed' : 'failed', 'data'], facts)
        assert.equal(working.lost_pages.length > 0, store !== 'volume', facts)
        assert.equal(/notes\.db/.test(JSON.stringify(working.outside_volumes)), store === 'beside the code', facts)
        assert.equal(/signs visitors out/.test(working.message), store.includes('memory'), facts)
        if (index > 0) continue

        const broken = await rehearse({ store, fault }, client)
        assert.deepEqual([broken.verdict, broken.step], ['failed', 'test'], JSON.stringify(broken))
      }
    })

    await t.test("the guide's Playwright test stops a blank page, a broken sign-in and a failing POST", async () => {
      const command = 'node test.mjs'
      assert.equal((await rehearse(HEALTHY, command)).verdict, 'passed')
      for (const fault of ['blank page', 'sign-in', 'post'] as const) {
        const { verdict, step, output, failed_requests: failed, logs } = await rehearse({ ...HEALTHY, fault }, command)
        assert.deepEqual([verdict, step], ['failed', 'test'], fault)
        assert.match(output ?? '', /Timeout/)
        assert.deepEqual(failed, fault === 'post' ? ['POST /notes: 500'] : [])
        assert.equal(/no column named title/.test(JSON.stringify(logs)), fault === 'post')
      }
    })

    await t.test('it says what it has not proven, and fails after an ignored server error or crash', async () => {
      const untested = await rehearse(HEALTHY, undefined)
      assert.deepEqual([untested.verdict, untested.code], ['unproven', 0])

      const unread = await rehearse(
        { ...HEALTHY, store: 'memory for sessions' },
        'curl -fs -d user=ada $SITE_URL/sign-in',
      )
      assert.equal(unread.verdict, 'unproven')

      const careless = await rehearse({ ...HEALTHY, fault: 'post' }, `${CLIENTS['curl with a form']}; true`)
      assert.deepEqual([careless.verdict, careless.code], ['failed', 1])
      assert.match(careless.message, /ignored a server error/)

      const crashing = 'curl -s $SITE_URL/crash; until curl -fs $SITE_URL/; do sleep 0.5; done'
      const crashed = await rehearse(HEALTHY, crashing)
      assert.deepEqual([crashed.verdict, crashed.code], ['failed', 1])
      assert.match(crashed.message, /-web has exited meanwhile/)

      const idle = await rehearse(HEALTHY, 'true')
      assert.deepEqual([idle.verdict, idle.code, idle.requests], ['failed', 1, 0])
    })

    await t.test("a test reaches every host and WebSockets, but nothing of production's or the user's", async () => {
      const script = `const site = process.env.SITE_URL
        require('assert').deepEqual([await (await fetch(site + '/mail-key')).text(), process.env.P2P_NOTE], ['none', undefined])
        const socket = new WebSocket(site)
        socket.onopen = () => socket.send('x')
        socket.onmessage = ({ data }) => process.exit(data === 'hi' ? 0 : 1)`
      await writeFolder(site.folder, { 'reach.cjs': `(async () => { ${script} })()` })
      const command =
        'node reach.cjs && curl -fsS $(echo $SITE_URL | sed s,//,//www.,)/ $(echo $SITE_URL | sed s,//,//ada.,)/'
      const verdict = await rehearse(HEALTHY, command, [], { P2P_NOTE: 'private' })
      assert.deepEqual([verdict.verdict, verdict.requests], ['unproven', 4], JSON.stringify(verdict))
      assert.deepEqual(verdict.unchecked_writes, ['WebSocket /'])
    })

    await t.test('a test that hangs and floods its output is stopped with its children', async () => {
      const flooding = await rehearse(HEALTHY, 'yes & echo $! >child.pid; wait', ['--deadline', '2s'])
      assert.match(flooding.message, /was stopped after/)
      assert.ok(flooding.stderr.length < 1_100_000 && flooding.output?.endsWith('y\n'))

      const stat = `/proc/${readFileSync(join(site.folder, 'child.pid'), 'utf8').trim()}/stat`
      assert.ok(!existsSync(stat) || readFileSync(stat, 'utf8').includes(') Z '))
    })

    await t.test('a failed or refused deploy is the verdict, with its cause', async () => {
      await writeFolder(site.folder, { 'server.js': 'throw new Error("SESSION_KEY is missing")' })
      const crashed = await site.attempt()
      assert.deepEqual([crashed.verdict, crashed.step], ['failed', 'deploy'])
      assert.match(crashed.message, /SESSION_KEY is missing/)

      await write(HEALTHY, undefined, { hosts: undefined, env: {}, 'healthy-for': undefined })
      await writeFolder(site.folder, { 'server.js': 'throw new Error("QUEUE_URL is missing")' })
      const worker = await site.attempt()
      assert.deepEqual([worker.verdict, worker.step], ['failed', 'deploy'])

      await write(HEALTHY, undefined, { secrets: { MAIL_KEY: 'mail' } })
      const refused = await site.attempt()
      assert.deepEqual([refused.verdict, refused.step], ['failed', 'deploy'])
      assert.match(refused.output ?? '', /shop-preview\/mail is not set/)
    })

    await t.test('a token may rehearse only once previews are allowed', async () => {
      await write(HEALTHY, CLIENTS['curl with a form'])
      const tokens = [await site.tokenFor('agent'), await site.tokenFor('previews')]
      for (const env of tokens) {
        const { code, stderr } = await p2p(['try', 'shop'], { cwd: site.cwd, env })
        assert.notEqual(code, 0)
        assert.match(stderr, /are not allowed|cannot deploy the project/)
      }

      await run('previews', 'allow', 'shop', '--without-sandbox')
      for (const env of tokens) assert.equal((await site.attempt([], env)).verdict, 'passed')
      await run('previews', 'disallow', 'shop')
    })

    await t.test('it ends after Ctrl-C, a killed command and a lost leader', async () => {
      await write(HEALTHY, 'echo waiting; while [ ! -e go ]; do sleep 0.1; done; curl -fsS $SITE_URL/missing')
      const interrupted = await site.untilWaiting()
      interrupted.child.kill('SIGINT')
      assert.equal(await interrupted.exited, 130)

      const killed = await site.untilWaiting()
      killed.child.kill('SIGKILL')

      const leaderless = await site.untilWaiting()
      await site.restartLeader(() => writeFolder(site.folder, { go: '' }))
      assert.equal(await leaderless.exited, 1)
      assert.match(leaderless.output(), /Unknown: /)
    })

    const left = async (): Promise<string> => {
      const files = globSync('**/*preview-try*', { cwd: site.cwd }).filter((path) => !/logs?\b/.test(path))
      return `${files.join()} ${await run('previews')}`
    }
    // The leader waits a minute for a command that has gone.
    const isEmpty = (found: string): boolean => !found.includes('try-')
    await eventually(left, isEmpty).catch(() => eventually(left, isEmpty))
    assert.equal(await run('history', 'shop', '-o', 'json'), production)
    assert.doesNotMatch(await run('hosts'), /localhost/)
  }),
)

/** The example of the guide, with the browser of this machine. */
function playwrightTest(): string {
  const guide = readFileSync(join(ROOT, 'docs/guides/rehearsals.md'), 'utf8')
  const [, example = ''] = /```js\n(.*?)```/s.exec(guide) ?? []
  return example
    .replace("'playwright'", JSON.stringify(import.meta.resolve('playwright-core')))
    .replace('launch()', `launch(${JSON.stringify({ executablePath: chromiumPath(), args: BROWSER_FLAGS })})`)
}

async function startSite(cleanup: Cleanup) {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const folder = join(cwd, 'shop')
  const cluster = await startCluster(cleanup, home, {
    workers: { 'worker-1': { labels: { zone: 'back' } } },
    config: { rate_limit_enabled: false },
  })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await p2pRunner({ cwd, input: 'of production' })('secrets', 'set', 'shop/mail')

  async function write(variant: Variant, command: string | undefined, keys = {}): Promise<void> {
    const web = {
      path: '.',
      command: 'node server.js',
      build: { install: false, command: 'true' },
      hosts: ['shop.example', 'www.shop.example', '*.shop.example'],
      label: { zone: 'back' },
      volumes: ['data'],
      'healthy-for': '0s',
      'env-file': 'production.env',
      env: { DATA: '{volume:data}', ORIGIN: 'https://{host:web}' },
      ...keys,
    }
    const preview = { services: { web: { 'env-file': null } } }
    rmSync(join(folder, 'jar'), { force: true })
    await writeFolder(folder, {
      'p2p.yaml': stringify({ name: 'shop', test: command, services: { web }, environments: { preview } }),
      'production.env': 'MAIL_KEY=production\n',
      'server.js': notesApp(variant),
      'test.mjs': playwrightTest(),
    })
  }

  async function attempt(flags: string[] = [], env = {}): Promise<RehearsalVerdict & { code: number; stderr: string }> {
    const { code, stdout, stderr } = await p2p(['try', 'shop', '-o', 'json', ...flags], { cwd, env })
    assert.notEqual(stdout, '', stderr)
    return { ...JSON.parse(stdout), code, stderr }
  }

  return {
    cwd,
    folder,
    run,
    write,
    attempt,
    rehearse: async (variant: Variant, command: string | undefined, flags: string[] = [], env = {}) => {
      await write(variant, command)
      return attempt(flags, env)
    },
    tokenFor: async (kind: string) => ({
      P2P_URL: cluster.url,
      P2P_FINGERPRINT: JSON.parse(await run('ca', 'show', '-o', 'json')).ca_fingerprint,
      P2P_TOKEN: JSON.parse(await run('users', 'add', kind, '--program', kind, '--project', 'shop', '-o', 'json'))
        .token,
    }),
    async untilWaiting() {
      const env = { ...process.env, XDG_CONFIG_HOME: join(cwd, 'xdg'), NO_COLOR: '1' }
      const child = spawn(process.execPath, [P2P, 'try', 'shop'], { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
      const exited = once(child, 'close').then(([code]) => code)
      let output = ''
      for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
      await eventually(
        async () => output,
        (text) => text.includes('waiting\n'),
      )
      return { child, exited, output: () => output }
    },
    async restartLeader(meanwhile: () => Promise<unknown>): Promise<void> {
      await cluster.coordinator.stop()
      await meanwhile()
      await cluster.launch('coordinator-1').ready()
    },
  }
}

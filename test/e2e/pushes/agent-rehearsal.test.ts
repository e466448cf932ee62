/* A coding agent rehearses through `p2p mcp`, on a cluster that has no gateway and no domain. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { appendFileSync, cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { SANDBOX } from '../../../scripts/parts.ts'
import { CRASH_REPORTING } from '../../support/crashes.ts'
import { SHARED_NETWORK } from '../../support/shared-network.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { Client, StdioClientTransport } from '../support/mcp-client.ts'
import { eventually, makeHome, P2P, p2p, p2pRunner } from '../support/node-process.ts'
import { CLIENTS, notesApp, type Variant } from '../support/notes-app.ts'

const WRITES_A_NOTE = `rm -f jar; ${CLIENTS['curl with a form']}`
const PLAYWRIGHT = join(import.meta.dirname, '../../../node_modules/playwright-core')
const skip = ['bubblewrap', 'curl'].some(isLeftOut)

test('an agent rehearses, and reaches only what is its own', { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const userHome = join(cwd, 'user')
  const folder = join(userHome, 'shop')
  const cluster = await startCluster(t, home, {
    workers: { 'worker-1': { labels: { zone: 'back' } } },
    config: { rate_limit_enabled: false },
  })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  const { token } = JSON.parse(await run(...'users add helper --program agent --project shop -o json'.split(' ')))
  const login = { ...JSON.parse(await run('mcp', '--print', 'config')).mcpServers.p2p.env, P2P_TOKEN: token }

  async function write(command: string, fault: Variant['fault'] = 'none', keys = {}): Promise<void> {
    const env = { DATA: '{volume:data}', ORIGIN: 'https://{host:web}' }
    const placed = { hosts: ['shop.example'], label: { zone: 'back' }, 'healthy-for': '0s' }
    const web = {
      path: '.',
      files: ['server.js'],
      command: 'node server.js',
      volumes: ['data'],
      env,
      ...placed,
      ...keys,
    }
    const preview = { services: { web: { hosts: ['{preview}.shop.example'] } } }
    await writeFolder(folder, {
      'p2p.yaml': stringify({ name: 'shop', test: command, services: { web }, environments: { preview } }),
      'server.js': notesApp({ store: 'volume', fault }),
    })
  }

  async function open(path: string, ...flags: string[]) {
    const client = new Client({ name: 'test', version: '1' })
    const personal = { HOME: userHome, XDG_CONFIG_HOME: join(cwd, 'xdg'), CLOUD_KEY: 'okapi' }
    const env = { ...CRASH_REPORTING, ...SHARED_NETWORK, ...login, ...personal, PATH: path }
    const args = [P2P, 'mcp', ...flags]
    await client.connect(new StdioClientTransport({ command: process.execPath, args, cwd: folder, env }))
    t.after(() => client.close())

    async function call(name: string, input = {}, signal?: AbortSignal): Promise<string> {
      const { content, isError } = await client.callTool({ name, arguments: input }, { timeout: 300_000, signal })
      return `${isError ? 'failed' : 'ok'} ${content.map((part) => (part.type === 'text' ? part.text : '')).join('')}`
    }
    return { call, close: () => client.close() }
  }

  const nameIn = (answer: string): string => /rehearsal as (\S+)/.exec(answer)?.[1] ?? assert.fail(answer)
  const untilGone = (preview: string) =>
    eventually(
      () => run('previews', '-o', 'json'),
      (list) => !list.includes(preview),
    )

  await write(WRITES_A_NOTE)
  await writeFolder(userHome, {
    'diary.txt': 'okapi',
    'tools/greet': '#!/bin/sh\necho hello from a tool',
    'private/key': 'okapi',
    'shop/.mcp.json': '{"token": "okapi"}',
    'shop/.git/description': 'shop',
    'shop/note.txt': 'Buy cardamom',
  })
  await run('deploy', folder)
  const path = [join(folder, 'bin'), join(userHome, 'tools'), process.env['PATH'], SANDBOX].join(delimiter)
  const { call, close } = await open(path)

  await t.test('it needs previews to be allowed, but no host for them', async () => {
    assert.match(await call('request'), /^failed .*Call try first/s)
    assert.match(await call('try'), /^failed .*p2p previews allow shop$/ms)
    await run('previews', 'allow', 'shop', '--without-sandbox')
  })

  await t.test('a failed rehearsal stays to be examined, until the next one passes', async () => {
    await write(WRITES_A_NOTE, 'post')
    const failed = await call('try')
    assert.match(failed, /^failed .*POST \/notes: 500.*Failed: The test exited/s)
    const name = nameIn(failed)
    assert.match(await call('request', { url: '/notes' }), /^ok .*: 401.*Sign in first/s)
    assert.match(await call('why', { name }), /^ok /)
    await eventually(
      () => call('logs', { name }),
      (lines) => lines.includes('no column named title'),
    )

    await write(WRITES_A_NOTE)
    assert.match(await call('try'), /^ok .*Passed: .*still shows what it wrote/s)
    await untilGone(name)
  })

  await t.test('requests keep their cookies, and go nowhere else', async () => {
    const post = (input: object) => call('request', { method: 'POST', url: '/notes', ...input })
    assert.match(await post({ form: { text: 'Too early' } }), /: 401/)
    const signedIn = await post({ url: '/sign-in', form: { user: 'bo' } })
    assert.match(signedIn, /^ok .*<untrusted-.*sign-in: 303\n.*set-cookie: id=.*GET \S+\/notes: 200.*Birnen/s)
    assert.match(await post({ form: { text: 'Buy mace' } }), /<li>Buy mace/)
    assert.match(await post({ json: { text: 'Buy sumac' } }), /<li>Buy sumac/)
    assert.match(await post({ files: { text: 'note.txt' } }), /<li>Buy cardamom/)

    const long = await post({ form: { text: `${'x'.repeat(20_000)}needle${'y'.repeat(20_000)}` } })
    assert.ok(long.length < 13_000 && !long.includes('needle'))
    assert.match(await call('request', { url: '/notes', find: 'NEEDLE' }), /xneedley/)

    for (const url of ['https://shop.example/', '//shop.example/', cluster.url, 'https://localhost:1/'])
      assert.match(await call('request', { url }), /^failed .*not an address of the preview/s)
    assert.match(await call('request', { url: 'https://localhost/notes', find: 'mace' }), /<li>Buy mace/)
    assert.match(await call('request', { headers: { Host: 'shop.example' } }), /^failed .*host cannot be set/s)
    assert.match(await post({ files: { text: '../diary.txt' } }), /^failed .*is outside/s)
    assert.match(await post({ body: 'a', form: {} }), /^failed .*one body/s)
  })

  await t.test('a command runs in the rehearsal, with limits on its time and output', async () => {
    const exec = (command: string, input = {}) => call('exec', { service: 'web', command, ...input })
    assert.match(await exec('ls "$DATA"'), /^ok .*notes\.db.*Exit code 0/s)
    assert.match(await exec('exit 3'), /^failed .*Exit code 3/s)
    assert.match(await exec('sleep 600', { timeout: 1 }), /^failed /)
    assert.ok((await exec('seq 100000')).length < 13_000)
    assert.match(await run('audit'), /helper .*exec.*shop-preview-try-\w+-web/)
  })

  await t.test("its own preview is open to it, but not production or a user's preview", async () => {
    await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--without-sandbox')
    assert.match(await call('deploy', { preview: 'mine' }), /^ok /)
    const signIn = { preview: 'shop-preview-mine', method: 'POST', url: '/sign-in', form: { user: 'bo' } }
    assert.match(await call('request', signIn), /^ok .*GET https:\/\/mine\.shop\.example\/notes: 200/s)
    assert.match(await call('exec', { service: 'shop-preview-mine-web', command: 'true' }), /^ok /)

    // A preview is no longer the agent's once a user has deployed it.
    for (const preview of ['mine', 'theirs']) {
      await run('deploy', folder, '--preview', preview)
      assert.match(await call('request', { preview }), /^failed .*someone else has deployed/s)
    }
    assert.match(await call('request', { preview: 'shop' }), /^failed .*shop is not a preview/s)

    for (const service of ['shop-web', 'shop-preview-mine-web', 'shop-preview-theirs-web']) {
      assert.match(await call('exec', { service, command: 'true' }), /^failed .*An agent cannot run a command/s)
      const { code, stderr } = await p2p(['exec', service, '--', 'true'], { cwd, env: login })
      assert.notEqual(code, 0)
      assert.match(stderr, /An agent cannot run a command/)
    }
  })

  await t.test("the test gets the folder and the tools, and nothing else of the user's", async () => {
    // An earlier test could have left this link in the search path.
    symlinkSync('../private', join(folder, 'bin'))
    const files = ['~/diary.txt', '~/private/key', '.mcp.json', join(cwd, 'xdg/p2p/login.json'), cluster.operatorFile]
    const reads = `cat ${files.join(' ')} /proc/*/environ >seen.txt; sh ~/tools/greet >>seen.txt`
    await write(`${reads}; touch ~/planted .git/planted; ${WRITES_A_NOTE}`)
    assert.match(await call('try'), /^ok .*Passed:/s)
    rmSync(join(folder, 'bin'))

    const seen = readFileSync(join(folder, 'seen.txt'), 'utf8')
    assert.match(seen, /SITE_URL=.*hello from a tool/s)
    const credential = readFileSync(cluster.operatorFile, 'utf8').trim()
    for (const secret of ['okapi', token, credential, 'profiles']) assert.ok(!seen.includes(secret))
    assert.ok(!existsSync(join(userHome, 'planted')) && !existsSync(join(folder, '.git/planted')))
  })

  await t.test('the sandbox also holds when a proposal is rehearsed', async () => {
    await write(`echo ran >seen.txt; cat ~/diary.txt >>seen.txt; ${WRITES_A_NOTE}`)
    appendFileSync(join(folder, 'p2p.yaml'), 'rehearse: true\n')
    appendFileSync(join(folder, 'server.js'), '\n// A change.')
    assert.match(await call('deploy'), /^ok .*--proposal/s)
    assert.equal(readFileSync(join(folder, 'seen.txt'), 'utf8'), 'ran\n')
  })

  await t.test('a program that the test leaves in the search path is not run', async () => {
    const planted = `#!/bin/sh\necho "$0" >>${join(userHome, 'escaped')}`
    await writeFolder(folder, { planted })
    await write(`mkdir bin && for name in git find; do install planted bin/$name; done; ${WRITES_A_NOTE}`)
    assert.match(await call('try'), /^ok .*Passed:/s)

    await write(WRITES_A_NOTE)
    assert.match(await call('try'), /^ok .*Passed:/s)
    assert.ok(existsSync(join(folder, 'bin/git')) && !existsSync(join(userHome, 'escaped')))
  })

  await t.test('a browser works in the sandbox', { skip: isLeftOut('chromium') }, async () => {
    cpSync(PLAYWRIGHT, join(folder, 'node_modules/playwright-core'), { recursive: true })
    await writeFolder(folder, { 'test.mjs': browserTest() })
    await write('node test.mjs')
    assert.match(await call('try'), /^ok .*Passed: .*still shows what it wrote/s)
  })

  await t.test('a test that hangs ends at its deadline, or with a restart', async () => {
    await write('touch hangs; sleep 600')
    assert.match(await call('try', { deadline: 1 }), /^failed .*The test was stopped after 1 s/s)

    rmSync(join(folder, 'hangs'), { force: true })
    const replaced = call('try')
    await eventually(async () => existsSync(join(folder, 'hangs')), Boolean)
    await write('true', 'none', { release: 'sh -c "echo no tables; exit 1"' })
    const failed = await call('try', { restart: true })
    assert.match(await replaced, /^failed .*A later try has replaced this one/s)
    assert.match(failed, /^failed .*no tables.*Failed:/s)
    assert.match(await call('why', { name: nameIn(failed) }), /^ok /)
  })

  await t.test('a cancelled try continues, and the rehearsal ends with the server', async () => {
    await write(`echo run >>runs.txt; until [ -e go ]; do sleep 0.1; done; ${WRITES_A_NOTE}`)
    const controller = new AbortController()
    const cancelled = assert.rejects(call('try', {}, controller.signal))
    await eventually(async () => existsSync(join(folder, 'runs.txt')), Boolean)
    controller.abort()
    await cancelled
    await call('status')

    await writeFolder(folder, { go: '' })
    const resumed = await call('try')
    assert.match(resumed, /^ok .*Passed:.*If you have changed a file since/s)
    assert.equal(readFileSync(join(folder, 'runs.txt'), 'utf8'), 'run\n')

    await close()
    await untilGone(nameIn(resumed))
  })

  await t.test("without a sandbox, only the user's flag runs the test", async () => {
    const nowhere = join(cwd, 'no-tools')
    mkdirSync(nowhere)
    symlinkSync('/bin/sh', join(nowhere, 'sh'))
    await write('echo ran >ran.txt')
    const refusing = await open(nowhere)
    assert.match(await refusing.call('try'), /^failed .*bubblewrap is not installed.*--no-test-sandbox/s)
    assert.ok(!existsSync(join(folder, 'ran.txt')))

    const trusting = await open(nowhere, '--no-test-sandbox')
    assert.match(await trusting.call('try'), /without a request to the site/)
    assert.ok(existsSync(join(folder, 'ran.txt')))
  })
})

function browserTest(): string {
  return `import { chromium } from 'playwright-core'
const browser = await chromium.launch(${JSON.stringify({ executablePath: chromiumPath(), args: BROWSER_FLAGS })})
const page = await browser.newPage({ ignoreHTTPSErrors: true })
await page.goto(process.env.SITE_URL)
await page.click('text=Sign in')
await page.fill('[name=text]', 'Buy saffron')
await page.click('text=Add')
await page.waitForSelector('text=Buy saffron')
await browser.close()`
}

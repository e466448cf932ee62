/* Starts projects from templates, in Chromium and with the CLI, with a real node, git server, registry and Docker. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { RESTIC, SANDBOX } from '../../../scripts/parts.ts'
import { commitFolder } from '../../support/git-repository.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../support/node-process.ts'
import { pushImage, startRegistry } from '../support/registry.ts'

const TITLE = 'Notes <img src=x>'
const SETTINGS = `[variables]
admin_password = "\${password:24}"
[[config.domains]]
serviceName = "web"
port = 8080
[[config.mounts]]
filePath = "site/index.html"
content = "It costs $5, and the password is \${admin_password}"
`
const composeFile = (image: string, ...volumes: string[]): string =>
  JSON.stringify({
    services: {
      web: {
        image,
        init: true,
        entrypoint: 'busybox httpd -f -p 8080 -h /site',
        volumes: ['../files/site:/site:ro', ...volumes],
      },
    },
    volumes: { data: {} },
  })

test('a project starts from a template', {
  skip: NO_ENGINE || ['chromium', 'docker-registry', 'bubblewrap'].some(isLeftOut),
}, async (t) => {
  const engine = await startEngine('docker')
  const home = makeHome(t)
  const cwd = home.directory
  const image = `${await startRegistry(t, cwd)}/base`
  const { config, layers } = await busyboxImage()
  await pushImage(image, 'latest', { config: JSON.parse(config), layers })
  const catalogue = join(cwd, 'git/catalogue')
  await writeFolder(catalogue, {
    'blueprints/notes/meta.json': JSON.stringify({ name: TITLE, description: '<b>Bold</b>\u001B[2J' }),
    'blueprints/notes/template.toml': `\uFEFF${SETTINGS.replaceAll('\n', '\r\n')}`,
    'blueprints/notes/docker-compose.yml': composeFile(image, 'data:/data'),
    'blueprints/socket/template.toml': SETTINGS,
    'blueprints/socket/docker-compose.yml': composeFile(image, '/var/run/docker.sock:/var/run/docker.sock'),
    'blueprints/broken/template.toml': '[variables]\nport =',
    'blueprints/broken/docker-compose.yml': composeFile(image),
  })
  const commit = commitFolder(catalogue)
  const gitPort = await freePort()
  const port = await freePort()
  const httpsPort = await freePort()
  const daemon = spawn(
    'git',
    ['daemon', '--export-all', '--listen=127.0.0.1', `--port=${gitPort}`, `--base-path=${cwd}/git`],
    { stdio: 'ignore' },
  )
  t.after(() => daemon.kill())
  const url = `git://127.0.0.1:${gitPort}/catalogue`

  const DOCKER_HOST = `unix://${engine.socketPath}`
  const cluster = await startCluster(t, home, {
    workers: {},
    config: { container_engine: DOCKER_HOST, rate_limit_enabled: false },
    start: { env: { PATH: [RESTIC.oldest, '/usr/bin', process.env['PATH'], SANDBOX].join(delimiter) } },
  })
  const run = p2pRunner({ cwd, includesStderr: true, env: { DOCKER_HOST } })
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(httpsPort))
  await run('backups', 'default', '--to', 'node:coordinator-1')

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  const errors: Error[] = []
  page.on('pageerror', (error) => errors.push(error))
  page.setDefaultTimeout(180_000)
  await page.goto((await p2pRunner({ cwd })('login', '--link')).trim())
  await page.getByRole('navigation').first().waitFor()
  const open = (path: string) => page.goto(new URL(`/dashboard/${path}`, page.url()).href)
  const click = (name: string) => page.getByRole('button', { name, exact: true }).click()
  const dialog = page.getByRole('dialog')
  const plan = page.getByRole('group', { name: 'Plan' })
  const choose = async (title: string): Promise<void> => {
    await open('new')
    await page.getByRole('button', { name: title }).click()
  }
  const shownPassword = () => page.getByRole('region', { name: 'First sign-in' }).locator('code').innerText()
  const serves = (project: string, text: string) =>
    eventually(
      async () =>
        String(
          execFileSync('curl', [
            '-s',
            '--noproxy',
            '*',
            '-H',
            `host: ${project}.apps.localhost`,

            `http://127.0.0.1:${port}/`,
          ]),
        ),
      (body) => body.includes(text),
    )

  async function asksForLogin(project: string): Promise<void> {
    const site = `https://${project}.apps.localhost:${httpsPort}/`
    const args = ['--silent', '--insecure', '--noproxy', '*', '--write-out', '%{http_code}', site]
    await eventually(
      async () => spawnSync('curl', args, { encoding: 'utf8' }).stdout,
      (output) => output.endsWith('401'),
    )
  }

  await t.test('the default domain is set in the dashboard', async () => {
    await open('hosts')
    await click('Set domain…')
    await dialog.getByRole('textbox').fill('*.Apps.localhost')
    await click('Save')
    await page.getByText('PROJECT.apps.localhost').waitFor()
    assert.match(await run('hosts', 'default'), /DNS record \*\.apps\.localhost at your gateways/)
  })

  await t.test('a built-in template gets the password that was shown, and is backed up', async () => {
    await choose('TiddlyWiki')
    await dialog.getByText('backed up to node:coordinator-1').waitFor()
    await click('Show plan')
    const password = await shownPassword()
    await plan.getByText('tiddlywiki.apps.localhost').first().waitFor()
    const editor = page.getByRole('textbox', { name: 'p2p.yaml' })
    // The scenario template-tiddlywiki runs the application itself. Here, a small server shows its file of users.
    const server = `command: node -e "http.createServer((_, out) => out.end(fs.readFileSync('{file:users}'))).listen($PORT, '127.0.0.1')"`
    await editor.fill((await editor.inputValue()).replace(/build: .*\n.*/, server))
    await click('package.json')
    await page.getByRole('textbox', { name: 'package.json' }).fill('{}')
    await click('Show the plan')
    await click('Deploy')
    await page.getByRole('region', { name: 'Address' }).waitFor()
    await serves('tiddlywiki', `admin,${password}`)
    assert.match(await run('backups'), /tiddlywiki.*node:coordinator-1/)
  })

  await t.test('a catalogue stays at its commit, and its text stays text', async () => {
    await assert.rejects(run('templates', 'connect', `${url}-typo`), /Cannot read the catalogue .*Check that/)
    await assert.rejects(run('templates', 'connect', catalogue), /Use its HTTPS URL/)
    await open('new')
    await click('More templates…')
    await dialog.getByLabel('Catalogue URL').fill(url)
    await click('Connect')
    await page.getByRole('button', { name: `${TITLE} untested <b>Bold</b>` }).waitFor()
    await writeFolder(catalogue, { 'blueprints/notes/template.toml': 'a later mistake' })
    commitFolder(catalogue)
    // This also empties the leader's copy, as a restart would.
    await assert.rejects(run('templates', 'connect', url, '--commit', '1'.repeat(40)), /that it has the commit/)
    const listed = await run('templates')
    assert.match(listed, /catalogue\/notes +untested/)
    assert.ok(listed.includes(commit) && !listed.includes('\u001B'))
  })

  await t.test('a converted template runs after its plan is approved', async () => {
    await choose(TITLE)
    await click('Show plan')
    const password = await shownPassword()
    await plan.getByText('is untested').waitFor()
    assert.doesNotMatch(await run('services'), /notes-web/)
    await click('Deploy')
    await page.getByRole('region', { name: 'Address' }).waitFor()
    await page.getByRole('region', { name: 'First sign-in' }).getByText('x-p2p-login: none').waitFor()
    await asksForLogin('notes')

    await run('hosts', 'set', 'notes.apps.localhost', '--login', 'none')
    await serves('notes', `It costs $5, and the password is ${password}`)
    assert.match(await run('backups'), /notes.*node:coordinator-1/)
    for (const output of [await run('repos', 'log', 'notes'), await run('audit'), cluster.coordinator.output()])
      assert.ok(!output.includes(password))
  })

  await t.test('a mistake or a name in use changes nothing', async () => {
    const secrets = () => run('secrets', 'list', '-o', 'json')
    const before = await secrets()
    await choose('broken')
    await click('Show plan')
    await dialog.getByText('Cannot convert catalogue/broken: template.toml:2:').waitFor()
    await choose('Miniflux')
    await dialog.getByLabel('Project name').fill('notes')
    await click('Show plan')
    await dialog.getByText('already exists').waitFor()
    assert.equal(await secrets(), before)
  })

  await t.test("Docker's socket waits for an admin", async () => {
    await choose('socket')
    await click('Show plan')
    await plan.getByText("mounts Docker's socket").waitFor()
    await plan.getByText('approval of an admin').waitFor()
    assert.doesNotMatch(await run('services'), /socket-web/)
  })

  await t.test('p2p init writes the same project into a folder', async () => {
    await assert.rejects(run('init', '--template', 'notes'), /Did you mean catalogue\/notes\?/)
    assert.match(await run('init', 'diary', '--template', 'catalogue/notes'), /warning: catalogue\/notes is untested/)
    const env = join(cwd, 'diary/.env')
    assert.equal(statSync(env).mode & 0o777, 0o600)
    await run('deploy', 'diary', '--grant', 'net', '--healthy-for', '0s')
    await asksForLogin('diary')
    await assert.rejects(
      run('deploy', 'diary', '--host', 'diary.apps.localhost', '--login', 'none'),
      /x-p2p-login: it contradicts --login/,
    )

    const file = join(cwd, 'diary/compose.yaml')
    const text = readFileSync(file, 'utf8')
    writeFileSync(file, text.replace('x-p2p-hosts', 'x-unused'))
    await assert.rejects(run('deploy', 'diary'), /services\.web\.x-p2p-login: the service has no host/)

    writeFileSync(file, text.replace('x-p2p-login: operator', 'x-p2p-login: none'))
    await run('deploy', 'diary')
    await serves('diary', `the password is ${/PASSWORD="(\w+)"/.exec(readFileSync(env, 'utf8'))?.[1]}`)
    await run('templates', 'disconnect')
    assert.doesNotMatch(await run('templates'), /catalogue\//)
    await run('hosts', 'default', '--remove')
    assert.match(await run('hosts', 'default'), /No default domain/)
    assert.match(await run('hosts'), /diary\.apps\.localhost/)
  })
  assert.deepEqual(errors, [])
})

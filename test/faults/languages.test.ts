/* Takes an app with a database in each language from `p2p init` to a stored form post, on a node without that language. */
import { startEngine, type TestEngine } from '../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { APPS, type AppName, exampleOf } from '../../scripts/gallery.ts'
import { startCluster } from '../e2e/support/cluster.ts'
import { type Cleanup, eventually, freePort, makeHome, p2pRunner } from '../e2e/support/node-process.ts'
import { loadStandIn } from '../e2e/support/stand-ins.ts'
import { scenario } from './support/define-scenario.ts'
import { Browser } from './support/gallery/browser.ts'

interface App {
  /** The file with the page's heading. */
  page: string
  /** Writes the lock file, whose versions and checksums are those of the stand-in's packages. */
  lock?: string
  /** Runs after the second deploy. The note and the new heading must still be there afterwards. */
  more?(site: Site): Promise<void>
}

interface Site {
  browser: Browser
  run: (...args: string[]) => Promise<string>
  deploy: () => Promise<string>
  edit: (file: string, from: string | RegExp, to: string) => void
}

let started: Promise<TestEngine> | undefined

async function storeNote(cleanup: Cleanup, name: AppName, app: App): Promise<string> {
  const engine = await (started ??= startEngine('docker'))
  const standIns = new Map(APPS).get(name)?.standIns ?? []
  const [image = ''] = await Promise.all(standIns.map((each) => loadStandIn(engine, each)))
  for (const path of ['python3', 'ruby', 'php', 'go', 'java'].map((program) => `/usr/bin/${program}`))
    if (existsSync(path)) execFileSync('mount', ['--bind', '/dev/null', path])
  const home = makeHome(cleanup)
  const [cwd, host] = [join(home.directory, 'notes'), `unix://${engine.socketPath}`]
  cpSync(exampleOf(name), cwd, { recursive: true })
  if (app.lock)
    engine.docker(
      'run',
      '--rm',
      '--network=none',
      `--volume=${cwd}:/app`,
      '--workdir=/app',
      image,
      'sh',
      '-c',
      app.lock,
    )
  const cluster = await startCluster(cleanup, home, {
    workers: {},
    config: { container_engine: host, rate_limit_enabled: false },
    start: { env: { PATH: '/usr/bin:/usr/sbin' } },
  })
  const run = p2pRunner({
    cwd,
    includesStderr: true,
    env: { DOCKER_HOST: host, XDG_CONFIG_HOME: join(home.directory, 'xdg') },
  })
  const [port, caFile, text] = [await freePort(), join(home.directory, 'ca.pem'), randomUUID()]
  writeFileSync(caFile, JSON.parse(readFileSync(cluster.operatorFile, 'utf8')).ca_certificate)
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(await freePort()), '--https-port', String(port))
  const browser = new Browser('notes.example', { port, caFile, cookieFile: join(home.directory, 'cookies') })
  const edit: Site['edit'] = (file, from, to) =>
    writeFileSync(join(cwd, file), readFileSync(join(cwd, file), 'utf8').replace(from, to))
  const deploy = (): Promise<string> => run('deploy', '--healthy-for', '1s')
  const pageWith = (...parts: string[]): Promise<string> =>
    eventually(
      () => browser.open('/').catch(String),
      (page) => parts.every((part) => page.includes(part)),
    )
  try {
    await run('init', '--from', '.')
    edit('p2p.yaml', '# hosts:', 'hosts:')
    const first = await deploy()
    assert.match(first, /notes-web is a container with a generated Dockerfile/)
    assert.doesNotMatch(first, /classic builder/)
    const page = await pageWith('<h1>Notes')
    for (const [, url = ''] of page.matchAll(/href="(.*?)"/g)) assert.match(await browser.open(url), /font-family/)
    const form = new URLSearchParams({ ...(await browser.fieldsOf('/')), text })
    const action = /action="(.*?)"/.exec(page)?.[1] ?? '/'
    assert.ok(
      (await browser.open(action, '--header', `origin: ${browser.origin}`, '--data-raw', String(form))).includes(text),
    )
    assert.match(await run('exec', 'notes-web', '--', 'id', '-un'), /^app$/m)

    edit(app.page, '<h1>Notes', '<h1>All notes')
    const second = await deploy()
    await pageWith('All notes', text)
    await app.more?.({ browser, run, deploy, edit })
    await pageWith('All notes', text)
    return [first, second].map((output) => /Built .*/.exec(output)?.[0]).join('; ')
  } catch (error) {
    console.log(await run('logs', 'notes').catch(String))
    throw error
  } finally {
    await cluster.coordinator.stop()
  }
}

scenario('notes-django', 'a native extension, static files, a worker and bad input', (cleanup) =>
  storeNote(cleanup, 'notes-django', {
    page: 'notes/templates/notes.html',
    async more({ run, deploy, edit }) {
      const worker = `{ path: ., build: { command: false }, volumes: [mail], env: { BOX: "{volume:mail}" }, command: 'touch "$BOX/sent" && sleep 600' }`
      edit('p2p.yaml', /$/, `  worker: ${worker}\n`)
      await deploy()
      assert.match(await run('exec', 'notes-worker', '--', 'ls', '/data/mail'), /sent/)
      edit('p2p.yaml', 'build: {', 'build: { packages: [no-such-package],')
      await assert.rejects(
        deploy(),
        /Unable to locate package no-such-package.*Correct the package's name in "build\.packages"/s,
      )
      edit('.python-version', '3.13', 'pypy')
      await assert.rejects(deploy(), /\.python-version asks for Python pypy, which is not a known version/)
    },
  }),
)

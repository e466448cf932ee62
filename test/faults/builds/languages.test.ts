/* Takes an app with a database in each language from `p2p init` to a stored form post, on a node without that language. */
import { startEngine, type TestEngine } from '../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { APPS, type AppName, exampleOf } from '../../../scripts/gallery.ts'
import { downloadedPackages } from '../../../scripts/parts.ts'
import { startCluster } from '../../e2e/support/cluster.ts'
import { type Cleanup, eventually, freePort, makeHome, p2pRunner } from '../../e2e/support/node-process.ts'
import { PYTHON_INDEX, startMirror, useMirrorInImage } from '../../e2e/support/package-mirror.ts'
import { loadNodeStandIn, loadStandIn, tagsOf } from '../../e2e/support/stand-ins.ts'
import { scenario } from '../support/define-scenario.ts'
import { Browser } from '../support/gallery/browser.ts'
import { hideLanguages } from '../support/gallery/platform.ts'

interface App {
  /** The file with the page's heading. */
  page: string
  /** Changes the copy of the app, or the engine's images. */
  prepare?(folder: string, engine: TestEngine): void
  /** Writes the lock file, whose versions and checksums are those of the mirror or the stand-in. */
  lock?: string
  /** A line of the first build's log. */
  builds: RegExp
  /** Runs after the second deploy. The note and the new heading must still be there afterwards. */
  more?(site: Site): Promise<void>
}

interface Site {
  cwd: string
  browser: Browser
  /** Runs a script in the app's folder, in the stand-in for its language. */
  inImage: (script: string) => Promise<unknown>
  run: (...args: string[]) => Promise<string>
  deploy: () => Promise<string>
  edit: (file: string, from: string | RegExp, to: string) => void
}

const unknownPackage = (cause: RegExp): RegExp =>
  new RegExp(`${cause.source}.*Correct the package's name or version`, 's')

let started: Promise<TestEngine> | undefined

async function storeNote(cleanup: Cleanup, name: AppName, app: App): Promise<string> {
  const engine = await (started ??= startEngine('docker'))
  const { standIns = [], language } = new Map(APPS).get(name) ?? {}
  const [image = ''] = await Promise.all(standIns.map((each) => loadStandIn(engine, each)))
  if (language) {
    await startMirror(cleanup, downloadedPackages(name))
    for (const tag of standIns.slice(0, 1).flatMap(tagsOf)) useMirrorInImage(cleanup, engine, tag)
  }
  hideLanguages()
  const home = makeHome(cleanup)
  const cwd = join(home.directory, 'notes')
  const host = `unix://${engine.socketPath}`
  cpSync(exampleOf(name), cwd, { recursive: true })
  app.prepare?.(cwd, engine)
  const inImage: Site['inImage'] = (script) => {
    const options = ['--rm', '--network=host', `--volume=${cwd}:/app`, '--workdir=/app']
    return promisify(execFile)('/usr/bin/docker', [`--host=${host}`, 'run', ...options, image, 'sh', '-ec', script])
  }
  if (app.lock) await inImage(app.lock)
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
  const port = await freePort()
  const caFile = join(home.directory, 'ca.pem')
  const text = randomUUID()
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
    assert.match(first, app.builds)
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
    await app.more?.({ cwd, browser, inImage, run, deploy, edit })
    await pageWith('All notes', text)
    return [first, second].map((output) => /Built .*/.exec(output)?.[0]).join('; ')
  } catch (error) {
    console.log(await run('logs', 'notes').catch(String))
    throw error
  } finally {
    await cluster.coordinator.stop()
  }
}

/** The Django app's requirements, for uv and for Poetry. */
const PYPROJECT = `[project]
name = "notes"
version = "1"
requires-python = ">=3.13,<4"
dependencies = ["asgiref", "django", "packaging", "psycopg2-binary", "shout", "sqlparse", "whitenoise"]
[tool.uv.sources]
shout = { path = "shout" }
[tool.poetry]
package-mode = false
dependencies = { shout = { path = "shout" } }
source = [{ name = "mirror", url = "${PYTHON_INDEX}" }]
`

async function deployWithLockFiles({ cwd, inImage, deploy, edit }: Site): Promise<void> {
  rmSync(join(cwd, 'requirements.txt'))
  const tools = [
    ['uv', /\+ django==/, /needs to be updated.*uv lock/s],
    ['poetry', /poetry export.*Successfully built shout/s, /changed significantly.*poetry lock/s],
  ] as const
  for (const [tool, installs, isStale] of tools) {
    writeFileSync(join(cwd, 'pyproject.toml'), PYPROJECT)
    await inImage(`python -m venv /tools; /tools/bin/pip install ${tool}; /tools/bin/${tool} lock`)
    assert.match(await deploy(), installs)
    edit('pyproject.toml', '"packaging",', '')
    await assert.rejects(deploy(), isStale)
    rmSync(join(cwd, `${tool}.lock`))
  }
}

scenario('notes-django', 'a native extension, static files, a worker, pip, uv, Poetry and bad input', (cleanup) =>
  storeNote(cleanup, 'notes-django', {
    page: 'notes/templates/notes.html',
    builds: /Successfully built shout/,
    async more(site) {
      const { run, deploy, edit } = site
      const worker = `{ path: ., build: { command: "echo $MODEL >~/.cache/model" }, volumes: [mail], env: { MODEL: small, BOX: "{volume:mail}" }, command: 'touch "$BOX/sent" && sleep 600' }`
      edit('p2p.yaml', /$/, `  worker: ${worker}\n`)
      await deploy()
      assert.match(await run('exec', 'notes-worker', '--', 'ls', '/data/mail'), /sent/)
      edit('p2p.yaml', 'MODEL: small', 'MODEL: small, BANNER: sale')
      assert.match(await deploy(), /Building notes-worker/)
      assert.match(
        await run('exec', 'notes-worker', '--', 'sh', '-c', 'echo $BANNER $(cat ~/.cache/*)'),
        /^sale small$/m,
      )
      edit('p2p.yaml', /^ {2}worker: .*\n/m, '')
      edit('requirements.txt', /$/, 'no-such-package\n')
      await assert.rejects(deploy(), unknownPackage(/No matching distribution found for no-such-package/))
      await deployWithLockFiles(site)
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

scenario('notes-rails', 'precompiled assets, a protected form and a command in its container', (cleanup) =>
  storeNote(cleanup, 'notes-rails', {
    page: 'app/views/notes/index.html.erb',
    prepare(_folder, engine) {
      // The lock file names the patch version.
      const version = engine.docker('run', '--rm', '--network=none', 'ruby:3.3', 'ruby', '-e', 'print RUBY_VERSION')
      engine.docker('tag', 'ruby:3.3', `ruby:${version}`)
    },
    lock: 'bundle lock --local',
    builds: /Writing notes-\w+\.css/,
    async more({ run }) {
      assert.match(
        await run('exec', 'notes-web', '--', 'rails', 'runner', 'puts Rails.env, Note.count'),
        /^production\n1$/m,
      )
    },
  }),
)

scenario('notes-laravel', 'Apache, assets that Node.js builds, a generated key and a volume', (cleanup) =>
  storeNote(cleanup, 'notes-laravel', {
    page: 'resources/views/notes.blade.php',
    prepare(folder, engine) {
      loadNodeStandIn(engine, join(folder, '..'))
      writeFileSync(join(folder, 'public/address.php'), '<?php echo $_SERVER["REMOTE_ADDR"];')
    },
    lock: 'composer update --no-install',
    builds: /node build-assets\.mjs/,
    async more({ browser }) {
      assert.match(await browser.open('/'), /Last saved at/)
      assert.equal(await browser.open('/address.php', '--header', 'x-forwarded-for: 192.0.2.1'), '127.0.0.1')
    },
  }),
)

scenario('notes-chi', 'a second program that migrates, and an unknown module', (cleanup) =>
  storeNote(cleanup, 'notes-chi', {
    page: 'notes.html',
    lock: 'go mod tidy',
    builds: /go build -trimpath -o bin\/migrate/,
    async more({ deploy, edit }) {
      edit('main.go', '"os"', '"os"\n_ "modules.example/no-such-package"')
      await assert.rejects(deploy(), /no required module provides package modules\.example\/no-such-package.*go get/s)
    },
  }),
)

scenario('notes-spring', 'a JAR that Maven builds, and an unknown dependency', (cleanup) =>
  storeNote(cleanup, 'notes-spring', {
    page: 'src/main/java/Notes.java',
    builds: /'app\.jar' -> '\.\/target\/notes-1\.0\.jar'/,
    async more({ deploy, edit }) {
      edit('pom.xml', 'spring-jdbc', 'no-such-package')
      await assert.rejects(deploy(), unknownPackage(/Could not resolve dependencies.*no-such-package/))
    },
  }),
)

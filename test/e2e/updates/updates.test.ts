/*
 * Runs `p2p outdated` and `p2p update` with a real node, registry and Docker, in a network that has no route to a public
 * registry. The links lead to reports of the same case in other products.
 */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { createServer, get } from 'node:http'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { test } from 'node:test'
import { pack } from 'tar-stream'
import type { ApiOutdatedItem } from '../../../src/client/session/outdated-items.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type Cleanup, eventually, freePort, p2p, p2pRunner } from '../support/node-process.ts'
import { pushImage, pushIndex, startRegistry, takeManifestDownloads } from '../support/registry.ts'
import { PASSWORD } from '../support/two-projects.ts'
import { startVisitedNode } from '../support/visited-node.ts'

const REGISTRY_PORT = 5_000
const REGISTRY = `127.0.0.1:${REGISTRY_PORT}`
const HTPASSWD = 'ada:$2a$04$abcdefghijklmnopqrstuuinwY/tkBVrn3xrxQI/TgnMHhkvl85RW'
const LOGIN = JSON.stringify({ auths: { [REGISTRY]: { auth: btoa('ada:sesame') } } })

/** Answers one request with the image's build, the service's variable and the file that a Dockerfile has added. */
const RESPOND = String.raw`#!/bin/sh
read -r request || exit
while read -r name value && [ -n "$value" ]; do :; done
body=$(echo build $BUILD $NOTE $(cat /page.txt 2>/dev/null))
printf 'HTTP/1.1 %s X\r\nContent-Length: %s\r\nConnection: close\r\n\r\n%s' $STATUS $(expr length "$body") "$body"`

type Environment = Record<string, string>

interface BuildOptions {
  port?: number
  status?: number
  env?: string[]
  /** Further fields of the image's configuration. */
  settings?: object
}

/** Each build has its own date, variables and command, and lacks the program of the others. */
async function buildImage(build: number, { port = 80, status = 200, env = [], settings }: BuildOptions = {}) {
  const program = `respond-${build}`
  const defaults = {
    Env: ['PATH=/bin', `BUILD=${build}`, `STATUS=${status}`, ...env],
    Cmd: ['nc', '-ll', '-p', String(port), '-e', `/${program}`],
    ExposedPorts: { [`${port}/tcp`]: {} },
    StopSignal: 'SIGKILL',
  }
  const { config, layers } = await busyboxImage({ ...defaults, ...settings }, [{ name: program, content: RESPOND }])
  const created = new Date(Date.UTC(2_026, build, 1))
  return { config: { ...JSON.parse(config), created }, layers }
}

/** Points the repository's tag `1` at a build. */
async function publish(repository: string, build: number, options?: BuildOptions) {
  return pushImage(`${REGISTRY}/${repository}`, '1', await buildImage(build, options))
}

function imageOf(repository: string): string {
  return `${REGISTRY}/${repository}:1`
}

/** A registry that keeps its address and images across restarts. */
function createRegistry(t: Cleanup) {
  const directory = temporaryDirectory(t)
  const accessLog = join(directory, 'access.log')
  let stop = (): unknown => undefined
  t.after(() => stop())

  const restart = async (settings: object = {}): Promise<void> => {
    await stop()
    await startRegistry({ after: (cleanUp) => (stop = cleanUp) }, directory, {
      port: REGISTRY_PORT,
      settings,
      accessLog,
    })
  }
  return { restart, stop: async () => stop(), takePulls: () => takeManifestDownloads(accessLog) }
}

/** Packs a `node` that reports the given version, and otherwise runs the real one. */
function nodePackage(name: string, version: string): Promise<Buffer> {
  const program = `#!/bin/sh\n[ "$1" = --version ] && exec echo v${version}\nRELEASE=${version} exec ${process.execPath} "$@"`
  const archive = pack()
  archive.entry({ name: 'package/package.json' }, JSON.stringify({ name, version }))
  archive.entry({ name: 'package/bin/node', mode: 0o755 }, program)
  archive.finalize()
  return buffer(archive)
}

/** An npm registry that has only releases of Node.js. */
async function startNpm(t: Cleanup, releases: string[]) {
  const port = await freePort()
  const npm = { url: `http://127.0.0.1:${port}/`, releases, requests: 0 }
  const server = createServer(({ url = '' }, response) => {
    npm.requests++
    const [, name = '', wanted] = url.split('/')
    if (wanted) return void nodePackage(name, wanted).then((archive) => response.end(archive))

    const describe = (version: string) => ({
      name,
      version,
      dist: { tarball: `${npm.url}${name}/${version}/node.tgz` },
    })
    const versions = Object.fromEntries(releases.map((version) => [version, describe(version)]))
    response.end(JSON.stringify({ name, versions, 'dist-tags': { latest: releases[0] } }))
  })
  await once(server.listen(port, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return npm
}

test('projects get newer builds of their images', { skip: NO_ENGINE || isLeftOut('docker-registry') }, async (t) => {
  const engine = await startEngine()
  const withDocker = { DOCKER_HOST: `unix://${engine.socketPath}` }
  const registry = createRegistry(t)
  await registry.restart()

  const npm = await startNpm(t, [process.versions.node, '20.1.0'])
  const { cwd, port, cluster, run, visitDuring } = await startVisitedNode(t, {
    config: { container_engine: withDocker.DOCKER_HOST },
    start: { env: { npm_config_registry: npm.url } },
  })
  const { ca_fingerprint: fingerprint } = JSON.parse(await p2pRunner({ cwd })('ca', 'show', '--output', 'json'))
  process.env['XDG_CACHE_HOME'] = join(cwd, 'cache')
  process.env['DOCKER_HOST'] = `unix://${join(cwd, 'no-engine.sock')}`

  const site = (project: string, keys: object) => ({ hosts: [`${project}.example`], 'healthy-for': '0s', ...keys })
  const worker = (image: string) => ({ image, command: 'sleep 9999', 'healthy-for': '0s' })
  const shop = {
    worker: worker(imageOf('app')),
    web: site('shop', { image: imageOf('app'), env: { NOTE: 'of shop' } }),
  }
  const blog = { web: site('blog', { path: '.' }) }

  /** Deploys from a folder that is then deleted, so that no update has a checkout. */
  async function deploy(name: string, services: object, env: Environment = {}, ...flags: string[]): Promise<string> {
    const folder = join(cwd, 'checkout')
    await writeFolder(folder, {
      'p2p.yaml': JSON.stringify({ name, services }),
      Dockerfile: `FROM ${imageOf('base')}\nCOPY page.txt /\n`,
      'page.txt': 'with a page',
    })
    const output = await p2pRunner({ cwd, env, includesStderr: true })('deploy', folder, ...flags)
    rmSync(folder, { recursive: true })
    return output
  }

  /** @returns the state of each service */
  async function states(args: string[], env: Environment = {}): Promise<Record<string, string>> {
    const items: ApiOutdatedItem[] = JSON.parse(await p2pRunner({ cwd, env })('outdated', '--json', ...args))
    return Object.fromEntries(items.map(({ service, state }) => [service, state]))
  }

  /** Checks each project's result, in order, and the exit code. @returns all output */
  async function update(args: string[], results: string[], exitCode = 0, env: Environment = {}): Promise<string> {
    const { code, stdout, stderr } = await p2p(['update', ...args], { cwd, env })
    const rows = stdout.trim().split('\n').slice(1)
    const found = rows.map((row) => row.split(/ +/, 2).join(' '))
    assert.deepEqual([found, code], [results, exitCode], stderr + stdout)
    return stderr + stdout
  }

  async function serves(project: string, expected: string): Promise<void> {
    const read = async (): Promise<string> => {
      const request = get({ host: '127.0.0.1', port, headers: { host: `${project}.example` }, agent: false })
      const [response] = await once(request, 'response')
      return text(response)
    }
    await eventually(read, (body) => body === expected)
  }

  async function buildOf(service: string): Promise<number> {
    return Number.parseInt(await run('exec', service, '--', 'sh', '-c', 'echo $BUILD'), 10)
  }

  /** Adds an operator of the shop. @returns the environment in which that user is signed in */
  async function addMember(name: string, ...flags: string[]): Promise<Environment> {
    const password = { P2P_USER_PASSWORD: PASSWORD }
    const rights = ['--role', 'operator', '--project', 'shop', ...flags]
    await p2pRunner({ cwd, env: password })('users', 'add', name, '--password', ...rights)

    const env = { ...password, XDG_CONFIG_HOME: join(cwd, name) }
    await p2pRunner({ cwd, env })('login', cluster.url, '--name', name, '--fingerprint', fingerprint)
    return env
  }

  const containers = (): string[] =>
    engine
      .docker('ps', '--format={{.ID}} {{.Names}}')
      .split('\n')
      // The node examines the files of a container in another one.
      .filter((line) => !line.includes(' p2p-writes-'))
      .map((line) => line.replace(/ .*/, ''))
  // A replaced container may still be exiting, so only new ones count.
  const startedSince = (before: string[]): string[] => containers().filter((id) => !before.includes(id))
  const shopIs = (state: string) => ({ 'shop-web': state, 'shop-worker': state })

  const first = await publish('app', 1)
  await publish('base', 1)
  await deploy('shop', shop)
  await deploy('blog', blog)
  const member = await addMember('bo')

  await t.test('a new cluster asks no registry, and a private one only after its operator has', async () => {
    assert.deepEqual(await states(['--cached', 'shop']), shopIs('unknown'))
    assert.match(await p2pRunner({ cwd, env: member })('outdated'), /unknown.*has a private address/s)
    assert.equal(npm.requests, 0)

    assert.match(await run('outdated'), /node c1 +runtime +Node\.js +current/)

    registry.takePulls()
    assert.deepEqual(await states([], member), shopIs('current'))
    await update(['--dry-run'], ['blog unchanged', 'shop unchanged'])
    assert.deepEqual(registry.takePulls(), [])
  })

  // https://github.com/Finsys/dockhand/issues/1367 and https://github.com/PrivateBin/docker-nginx-fpm-alpine/issues/137
  await t.test('a new build for another platform, or an attestation, restarts nothing', async () => {
    const { config, layers } = await buildImage(2)
    const other = await pushImage(`${REGISTRY}/app`, undefined, {
      config: { ...config, architecture: 's390x' },
      layers,
    })
    const images = { 'unknown/unknown': other, 'linux/s390x': other, [`linux/${config.architecture}`]: first }
    await pushIndex(`${REGISTRY}/app`, '1', images)
    const before = containers()

    assert.deepEqual(await states(['shop']), shopIs('current'))
    await update([], ['blog unchanged', 'shop unchanged'])
    assert.deepEqual(startedSince(before), [])
    assert.deepEqual(registry.takePulls(), ['app'])
  })

  await t.test('a moved tag is outdated, and a dry run or a mistyped name changes nothing', async () => {
    engine.docker('pull', imageOf('app'))
    await publish('app', 2)
    await publish('base', 2)
    const before = containers()

    registry.takePulls()
    const table = await run('outdated')
    assert.deepEqual(registry.takePulls(), ['app', 'base'])
    assert.match(table, /shop-web +image +\S+app:1 +outdated +2026-02-01, \w{8} +2026-03-01, \w{8}/)
    assert.match(table, /blog-web +base image +\S+base:1 +outdated/)
    await eventually(
      () => run('status'),
      (status) => status.includes('newer build'),
    )

    // The leader downloads nothing more, and this computer each new manifest once.
    await update(['--dry-run'], ['blog planned', 'shop planned'])
    assert.deepEqual(registry.takePulls(), ['app', 'base'])
    assert.match(await update(['shop', 'bolg'], [], 1), /bolg/)
    assert.deepEqual(startedSince(before), [])
  })

  await t.test('a member sees only their project', async () => {
    assert.deepEqual(await states([], member), shopIs('outdated'))
    await update(['--dry-run'], ['shop planned'], 0, member)
    await assert.rejects(states(['blog'], member), /Project blog is not deployed/)
    assert.doesNotMatch(await update(['blog'], [], 1, member), /base:1/)
  })

  await t.test('a project that a member only views is not updated, and their own is still checked', async () => {
    const viewer = await addMember('cy', '--view', 'blog')
    await update(['blog'], [], 77, viewer)

    await publish('app', 1)
    assert.deepEqual(await states(['blog', 'shop'], viewer), { 'blog-web': 'outdated', ...shopIs('current') })
  })

  // Lost variables: https://github.com/containrrr/watchtower/issues/63
  // Two users of one image: https://github.com/containrrr/watchtower/issues/1212
  // The old image's command: https://github.com/Finsys/dockhand/issues/1371
  // A new build of the same source: https://github.com/coollabsio/coolify/issues/3537
  await t.test('images and base images are updated in the given order, while the site responds', async () => {
    await publish('app', 2)
    await serves('shop', 'build 1 of shop')
    registry.takePulls()
    const updating = update(['shop', 'blog'], ['shop updated', 'blog updated'])
    assert.deepEqual(await visitDuring(updating, 'shop.example'), [200])
    // Only the leader has seen a tag move since the dry run.
    assert.deepEqual(registry.takePulls(), ['app'])

    await serves('shop', 'build 2 of shop')
    await serves('blog', 'build 2 with a page')
    assert.equal(await buildOf('shop-worker'), 2)
    assert.deepEqual(await states(['shop', 'blog']), { ...shopIs('current'), 'blog-web': 'current' })
  })

  // https://github.com/Dokploy/dokploy/issues/3522
  await t.test("a later deploy keeps the update, although the user's Docker has the old image", async () => {
    const before = containers()
    assert.match(await deploy('shop', shop, withDocker), /Not using the older/)
    assert.doesNotMatch(await deploy('blog', blog), /Building/)
    assert.deepEqual(startedSince(before), [])
  })

  // https://github.com/containrrr/watchtower/issues/93
  await t.test('a tag that returns to an older build is not followed', async () => {
    await publish('app', 1)
    await update(['shop'], ['shop unchanged'])
    assert.match(await run('outdated', 'shop'), /unknown.*an older image than the one that runs/s)
  })

  await t.test('a broken image reaches no visitor, its project is put back, and the next is updated', async () => {
    await publish('app', 3, { status: 500 })
    await publish('base', 3)
    const updating = update(['shop', 'blog'], ['shop failed', 'blog updated'], 1)
    assert.deepEqual(await visitDuring(updating, 'shop.example'), [200])
    assert.match(await updating, /shop\.example\/ responds with 500/)

    await serves('shop', 'build 2 of shop')
    await serves('blog', 'build 3 with a page')
    assert.equal(await buildOf('shop-worker'), 2)
    assert.deepEqual(await states(['shop']), shopIs('outdated'))
  })

  await t.test('without the registry, nothing is current, an update fails, and a rollback works', async () => {
    await registry.stop()
    assert.match(await run('outdated', 'blog'), /unknown.*cannot be reached/s)
    assert.match(await update(['blog'], ['blog failed'], 1), /pull failed/)

    await run('rollback', 'blog', '--yes')
    await serves('blog', 'build 2 with a page')
  })

  await t.test("the leader checks with the project's login, and an update pulls with the user's", async () => {
    await writeFolder(cwd, { htpasswd: HTPASSWD, 'docker/config.json': LOGIN })
    await registry.restart({ auth: { htpasswd: { realm: 'test', path: join(cwd, 'htpasswd') } } })
    await p2pRunner({ cwd, input: LOGIN })('secrets', 'set', 'shop/DOCKER_AUTH_CONFIG')
    assert.deepEqual(await states(['shop', 'blog']), { ...shopIs('outdated'), 'blog-web': 'unknown' })

    await update(['blog'], ['blog updated'], 0, { DOCKER_CONFIG: join(cwd, 'docker') })
    await serves('blog', 'build 3 with a page')
  })

  await t.test("an agent's update waits for approval, and can be undone", async () => {
    await registry.restart()
    await publish('app', 4)
    const token = await p2pRunner({ cwd })('users', 'add', 'assistant', '--program', 'agent', '--project', 'shop')
    const agent = { P2P_URL: cluster.url, P2P_FINGERPRINT: fingerprint, P2P_TOKEN: token.trim() }
    const output = await update([], ['shop proposed'], 3, agent)
    assert.equal(await buildOf('shop-web'), 2)

    const [, proposal = ''] = /--proposal (\w+)/.exec(output) ?? assert.fail(output)
    await run('repos', 'approve', 'shop', '--proposal', proposal, '--yes')
    await serves('shop', 'build 4 of shop')

    await run('undo', 'shop', '--yes')
    await serves('shop', 'build 2 of shop')
  })

  await t.test('a stopped service stays stopped', async () => {
    await run('stop', 'shop-worker')
    assert.match(await update(['shop'], ['shop updated']), /Skipped \S+ of shop-worker/)
    assert.deepEqual(await states(['shop']), { 'shop-web': 'current', 'shop-worker': 'manual' })
    assert.doesNotMatch(engine.docker('ps', '--format', '{{.Names}}'), /shop-worker/)
  })

  await t.test('data is kept, and an image that needs other settings is left to a deploy', async () => {
    const checking = (program: string) => ({ Healthcheck: { Test: ['CMD', 'ls', program], Interval: 1e9 } })
    const settings = { Volumes: { '/data': {} }, ...checking('/respond-2') }
    const wiki = { web: site('wiki', { image: imageOf('wiki') }) }
    await publish('wiki', 2, { settings })
    await deploy('wiki', wiki)
    await run('exec', 'wiki-web', '--', 'touch', '/data/kept')

    await publish('wiki', 2, { settings, env: ['NOTE=patched'] })
    await update(['wiki'], ['wiki updated'])
    await serves('wiki', 'build 2 patched')
    await run('exec', 'wiki-web', '--', 'ls', '/data/kept')

    const changes: [BuildOptions, RegExp][] = [
      [{ settings: { ...settings, Volumes: { '/srv': {} } } }, /manual.*keeps data in \/srv/s],
      [{ settings: { ...settings, ...checking('/respond-3') } }, /manual.*HEALTHCHECK/s],
      [{ settings, port: 8_080 }, /manual.*no longer exposes port 80\b/s],
    ]
    for (const [options, reason] of changes) {
      await publish('wiki', 3, options)
      assert.match(await run('outdated', 'wiki'), reason)
    }
    await update(['wiki'], ['wiki unchanged'])

    await publish('wiki', 3, { settings: { ...settings, ...checking('/respond-3') }, port: 8_080 })
    await deploy('wiki', wiki, {}, '--pull')
    await serves('wiki', 'build 3')
  })

  await t.test('a build gets the newest Node.js that its app allows, and a later deploy keeps it', async () => {
    await writeFolder(join(cwd, 'api'), {
      'p2p.yaml': JSON.stringify({ name: 'api', services: { web: site('api', { path: '.', build: true }) } }),
      'package.json': JSON.stringify({ engines: { node: '20' }, scripts: { start: 'node server.js' } }),
      '.npmrc': `registry=${npm.url}\naudit=false\nupdate-notifier=false\n`,
      'server.js': `require('http').createServer((_, out) => out.end(process.env.RELEASE)).listen(process.env.PORT)`,
    })
    await run('deploy', 'api')
    await serves('api', '20.1.0')

    npm.releases.push('20.2.0', '21.0.0')
    assert.match(await run('outdated', 'api'), /Node\.js 20 +outdated +20\.1\.0 +20\.2\.0/)
    await update(['api'], ['api updated'])
    await serves('api', '20.2.0')

    await run('deploy', 'api')
    assert.deepEqual(await states(['api']), { 'api-web': 'current' })
  })
})

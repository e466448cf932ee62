/*
 * Runs the CLI in this process against a real registry and a real bundle store. The registry demands tokens and redirects to a storage
 * server, and a proxy in front of it injects faults. Every image name has a loopback or invalid host, so that no test contacts a public registry.
 */
import assert from 'node:assert/strict'
import { createPrivateKey, hash, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { zstdCompressSync } from 'node:zlib'
import { SignJWT } from 'jose'
import { pack } from 'tar-stream'
import { toSnakeCase } from '../../../src/base/json/field-names.ts'
import { silentLogger as log } from '../../../src/base/logging/log.ts'
import { ENGINE_LABEL } from '../../../src/base/cluster/member.ts'
import { ArtifactRepository } from '../../../src/bundles/index.ts'
import { SimulatedRandom, simulatedSigner } from '../../../src/testing/index.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { CLUSTER, COORDINATOR, chunksOf, writeFolder } from '../../unit/bundles/archive/support.ts'
import { world } from '../../unit/bundles/store/support.ts'
import { fakeUser, NOW_MS } from '../../unit/cli/fake-context.ts'
import { problem, stubNode, testAuthority, writeOperatorFile } from '../../unit/cli/stub-node.ts'
import { isLeftOut } from '../support/left-out.ts'
import { pushImage, pushIndex, startRegistry } from '../support/registry.ts'

const PASSWORD = 'open:sesame'
const BASIC = Buffer.from(`ada:${PASSWORD}`).toString('base64')
const REFRESH_TOKEN = 'refresh-sesame'
const [BASE, AMD, ARM, NEWER] = [1, 2, 3, 4].map((seed) => Buffer.from(new SimulatedRandom(seed).bytes(60_000))) as [
  Buffer,
  Buffer,
  Buffer,
  Buffer,
]
/** An engine that has the image in `$HOME/image.tar` if `$HOME/inspect` exists. */
const DOCKER = `#!/bin/sh
PATH=/usr/bin:/bin
echo "$1" >>"$HOME/calls"
case $1 in
  image) case $3 in *Created*) cat "$HOME/history" ;; *) cat "$HOME/inspect" ;; esac ;;
  save) cat "$HOME/image.tar" ;;
  pull) cp "$HOME/pulled" "$HOME/inspect" ;;
  compose) cat "$HOME/compose.json" ;;
esac
`

type Handler = (incoming: IncomingMessage, response: ServerResponse) => unknown

const configFor = (architecture: string) => ({ os: 'linux', architecture, config: { Cmd: ['sh'] } })
const diffIdOf = (layer: Buffer): string => hash('sha256', layer)

async function listen(t: TestContext, handler: Handler): Promise<string> {
  // Closing an idle connection could race with a request, and add a retry.
  const server = createServer({ keepAliveTimeout: 0 }, (incoming, response) => void handler(incoming, response))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Anyone may read the repositories under `public/`, and only ada the others. */
async function startRegistries(t: TestContext) {
  const directory = temporaryDirectory(t)
  const { ca, cert, key } = await testAuthority()
  writeFileSync(join(directory, 'ca.pem'), ca)
  const state = {
    requests: [] as string[],
    /** The blobs that the storage server has sent, with any `Range` or `Authorization` header. */
    downloads: [] as string[],
    /** Each answers a request itself if it returns true. */
    atRegistry: undefined as Handler | undefined,
    atStorage: undefined as ((content: Buffer, response: ServerResponse) => unknown) | undefined,
  }
  const tokens = await listen(t, async (incoming, response) => {
    const query = new URLSearchParams(incoming.url?.split('?')[1] ?? (await text(incoming)))
    const login = incoming.headers.authorization ?? query.get('refresh_token')
    if (login !== null && ![`Basic ${BASIC}`, REFRESH_TOKEN].includes(login)) return response.writeHead(401).end()
    const [type, name = ''] = query.get('scope')?.split(':') ?? []
    const access = login || name.startsWith('public/') ? [{ type, name, actions: ['pull'] }] : []
    const token = await new SignJWT({ access, iss: 'test', aud: query.get('service') ?? '' })
      .setProtectedHeader({ alg: 'ES256', x5c: [new X509Certificate(cert).raw.toString('base64')] })
      .setExpirationTime('1h')
      .sign(createPrivateKey(key))
    return response.end(JSON.stringify(incoming.method === 'POST' ? { access_token: token } : { token }))
  })
  const storage = await listen(t, ({ url = '', headers: { range, authorization } }, response) => {
    state.downloads.push([`sha256:${url.split('/').at(-2)}`, range ?? [], authorization ?? []].flat().join(' '))
    const content = readFileSync(join(directory, url)).subarray(Number(/\d+/.exec(range ?? '0')))
    response.writeHead(range ? 206 : 200, { 'content-length': content.length })
    if (!state.atStorage?.(content, response)) response.end(content)
  })
  const settings = {
    auth: {
      token: {
        realm: `http://${tokens}/token`,
        service: 'a, b',
        issuer: 'test',
        rootcertbundle: join(directory, 'ca.pem'),
      },
    },
    middleware: { storage: [{ name: 'redirect', options: { baseurl: `http://${storage}` } }] },
  }
  const [open, guarded] = await Promise.all([startRegistry(t, directory), startRegistry(t, directory, { settings })])
  const host = await listen(t, (incoming, response) => {
    state.requests.push(incoming.url ?? '')
    if (state.atRegistry?.(incoming, response)) return
    const forwarded = request(`http://${guarded}${incoming.url}`, { headers: incoming.headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 500, answer.headers)),
    )
    forwarded.on('error', () => response.destroy()).end()
  })
  return Object.assign(state, { open, host })
}

/** A user without an engine, and a coordinator that stores what is uploaded and then refuses to plan. */
async function startUser(t: TestContext, platform = 'linux/amd64') {
  const user = fakeUser(t)
  const authority = await testAuthority()
  const machine = world(1)
  const node = await stubNode(t, authority)
  const store = await machine.open()
  const repository = new ArtifactRepository(
    { store, signer: simulatedSigner(COORDINATOR), clock: machine.clock, log },
    { cluster: CLUSTER },
  )
  mkdirSync(join(user.home, '.docker'), { recursive: true })
  Object.assign(user.environment, { HOME: user.home, PATH: user.home })
  writeOperatorFile(user, node.url, authority)
  const metadata = { labels: { [ENGINE_LABEL]: platform }, version: '99.0.0' }
  const nodes = [{ node_id: 'w1', role: 'worker', status: 'alive', metadata }]
  Object.assign(node.answers, {
    'POST /auth/token': { body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' } },
    'GET /cluster/nodes': { body: { nodes } },
    'GET /api/deployments': { body: { deployments: [] } },
    'GET /api/artifacts': { body: { artifacts: [] } },
    'GET /api/projects': { body: { projects: [] } },
    'GET /api/deployments/app': problem('P2P_DEPLOY_UNKNOWN_SERVICE', 404),
    'POST /api/projects/shop/plan': problem('P2P_DEPLOY_REFUSED', 400),
  })
  node.answers['GET /api/layers'] = ({ path }) => ({
    body: { layers: toSnakeCase(repository.findLayers(path.match(/[0-9a-f]{64}/g) ?? [])) },
  })
  node.answers['POST /api/artifacts'] = async ({ body }) => {
    const {
      digest,
      size_bytes: sizeBytes,
      diff_id: diffId,
    } = body as { digest: string; size_bytes: number; diff_id?: string }
    node.answers[`PUT /api/artifacts/${digest}`] = async (part) => {
      await repository.append(digest, 0, chunksOf(part.body as Buffer))
      return { body: toSnakeCase(await repository.commit(digest)) }
    }
    return { body: toSnakeCase(await repository.begin({ digest, sizeBytes, diffId })) }
  }
  const write = (path: string, content: string | Buffer): void =>
    writeFileSync(join(user.home, path), content, { mode: 0o755 })
  const run = async (...argv: string[]) => {
    const { stderr } = await user.run('deploy', ...argv)
    assert.doesNotMatch(stderr, new RegExp(`sesame|${BASIC}`))
    return stderr
  }
  const deploy = (image: string, ...more: string[]) => run('--image', image, '--name', 'app', '--grant', 'net', ...more)
  const has = (...layers: Buffer[]): boolean[] =>
    layers.map((layer) => repository.findLayers([diffIdOf(layer)]).length > 0)
  /** Makes the coordinator say that a service runs the bundle that was stored last. */
  const markDeployed = async (service: string): Promise<void> => {
    const [image] = await repository.findImages(store.list().at(-1)?.digest ?? '')
    node.answers['GET /api/images'] = { body: { images: [{ service, ...image }] } }
  }
  node.answers['GET /api/images'] = { body: { images: [] } }
  return { user, node, markDeployed, write, run, deploy, has, bundles: () => store.list().length }
}

test('p2p deploy takes images from a registry', { skip: isLeftOut('docker-registry') }, async (t) => {
  const registry = await startRegistries(t)
  const { open, host } = registry
  const push = (repository: string, tag: string | undefined, architecture: string, ...layers: Buffer[]) =>
    pushImage(`${open}/${repository}`, tag, { config: configFor(architecture), layers })
  const amd = await push('public/app', 'amd', 'amd64', BASE, AMD, BASE)
  const arm = await push('public/app', 'arm', 'arm64', ARM)
  const tuned = await push('public/app', undefined, 'amd64', NEWER)
  const index = await pushIndex(`${open}/public/app`, '1', {
    'unknown/unknown': tuned,
    'linux/amd64/v3': tuned,
    'linux/arm64/v8': arm,
    'linux/amd64': amd,
  })
  await push('team/app', '1', 'amd64', AMD)
  const image = `${host}/public/app:1`
  const layerDownloads = (...images: (typeof amd)[]): string[] =>
    registry.downloads.filter((line) => images.some(({ blobs }) => blobs.some(({ digest }) => line.startsWith(digest))))
  t.beforeEach(
    () => void Object.assign(registry, { requests: [], downloads: [], atRegistry: undefined, atStorage: undefined }),
  )

  await t.test("fetches the nodes' platform, and shows no token to the storage server", async (t) => {
    const { deploy, has, bundles } = await startUser(t)
    assert.match(await deploy(image), /linux\/amd64: 3 layers, 2 new/)
    assert.deepEqual([has(BASE, AMD, ARM, NEWER), bundles()], [[true, true, false, false], 1])
    assert.deepEqual(
      layerDownloads(amd, arm, tuned).sort(),
      amd.blobs
        .slice(1)
        .map(({ digest }) => digest)
        .sort(),
    )
    const other = await startUser(t, 'linux/arm64')
    assert.match(await other.deploy(`${host}/public/app:gone@${index.digest}`), /linux\/arm64: 1 layer, 1 new/)
    assert.deepEqual(other.has(AMD, ARM), [false, true])
    await deploy(image, '--platform', 'linux/amd64/v3')
    assert.deepEqual(has(NEWER), [true])
  })

  await t.test('keeps the image that the cluster runs until --pull, whatever this machine has seen', async (t) => {
    const { user, markDeployed, write, run, deploy, has } = await startUser(t)
    const name = `${host}/public/stable`
    const config = { ...configFor('amd64'), created: '2026-02-01T00:00:00Z' }
    const publish = (...layers: Buffer[]) => pushImage(`${open}/public/stable`, 'latest', { config, layers })
    await publish(BASE)
    await deploy(name)
    await publish(BASE, AMD)
    assert.match(await deploy(name), /^Pulling .*2 layers, 1 new/s)
    await markDeployed('app')
    await publish(BASE, AMD, NEWER)
    registry.requests = []
    const kept = /Keeping the .* that app is deployed with; --pull checks.*\n.*2 layers, 0 new/
    assert.match(await deploy(`${name}:latest`), kept)
    writeFileSync(join(user.folder, 'p2p.yaml'), `name: shop\nservices:\n  added: { image: "${name}" }\n`)
    assert.match(await run('.'), kept)

    write('docker', DOCKER)
    write('inspect', 'stale linux/amd64')
    write('history', `"2026-01-01T00:00:00Z" ["${name}@sha256:0"]`)
    assert.match(await deploy(name), /Not using the older .* in docker.*Keeping the .*2 layers, 0 new/s)
    for (const history of ['"2026-01-01T00:00:00Z" []', `"2026-03-01T00:00:00Z" ["${name}@sha256:0"]`]) {
      write('history', history)
      assert.match(await deploy(name), /Cannot export/)
    }
    assert.deepEqual([registry.requests, has(NEWER)], [[], [false]])
    write('inspect', '')
    assert.match(await deploy(name, '--pull'), /3 layers, 1 new/)
  })

  await t.test('--pull fetches only the new layer', async (t) => {
    const { deploy, has } = await startUser(t)
    await push('public/moving', 'latest', 'amd64', BASE, AMD)
    await deploy(`${host}/public/moving`)
    const config = configFor('amd64')
    const newer = await pushImage(`${open}/public/moving`, 'latest', {
      config,
      layers: [BASE, NEWER],
      compress: zstdCompressSync,
    })
    Object.assign(registry, { requests: [], downloads: [] })
    assert.match(await deploy(`${host}/public/moving`, '--pull'), /2 layers, 1 new/)
    assert.deepEqual([layerDownloads(newer), has(NEWER)], [[newer.blobs[1]?.digest], [true]])
  })

  await t.test('signs in with config.json, a credential helper or an identity token', async (t) => {
    const helper = (login: object) =>
      `#!/bin/sh\nread server\n[ "$1 $server" = "get ${host}" ] && echo '${JSON.stringify(login)}'`
    const configs = [
      { auths: { [host]: { auth: BASIC } } },
      { auths: { [`https://${host}/v1/`]: { username: 'ada', password: PASSWORD } }, credsStore: 'gone' },
      { auths: { [host]: { auth: btoa('nobody:'), identitytoken: REFRESH_TOKEN } } },
      { auths: { [host]: {} }, credsStore: 'password' },
      { credsStore: 'gone', credHelpers: { [host]: 'token' } },
    ]
    const { write, deploy } = await startUser(t)
    write('docker-credential-password', helper({ Username: 'ada', Secret: PASSWORD }))
    write('docker-credential-token', helper({ Username: '<token>', Secret: REFRESH_TOKEN }))
    for (const config of configs) {
      write('.docker/config.json', JSON.stringify(config))
      assert.match(await deploy(`${host}/team/app:1`, '--pull'), /1 layer, \d new/, JSON.stringify(config))
    }
    write('.docker/config.json', JSON.stringify(configs[0]))
    registry.atRegistry = ({ url, headers }, response) =>
      headers.authorization === `Basic ${BASIC}`
        ? response.writeHead(307, { location: `http://${open}${url}` }).end()
        : response.writeHead(401, { 'www-authenticate': 'Basic realm="Team"' }).end()
    assert.match(await deploy(`${host}/team/app:1`, '--pull'), /1 layer, 0 new/)
  })

  await t.test('follows a redirect to another registry, which gets an anonymous token and no login', async (t) => {
    const { write, deploy, has } = await startUser(t)
    const front = await listen(t, ({ url = '', headers }, response) =>
      headers.authorization === `Basic ${BASIC}`
        ? response.writeHead(307, { location: `http://${host}${url.replace('/vendor/', '/public/')}` }).end()
        : response.writeHead(401, { 'www-authenticate': 'Basic realm="Vendor"' }).end(),
    )
    write('.docker/config.json', JSON.stringify({ auths: { [front]: { auth: BASIC } } }))
    const schemes = new Set<string | undefined>()
    registry.atRegistry = ({ headers }) => void schemes.add(headers.authorization?.split(' ')[0])
    assert.match(await deploy(`${front}/vendor/app:1`), /3 layers, 2 new/)
    assert.deepEqual(
      [has(BASE, AMD), [...schemes]],
      [
        [true, true],
        [undefined, 'Bearer'],
      ],
    )
    assert.doesNotMatch(registry.downloads.join(), /Bearer|Basic/)
    // The token server would grant this repository to the login.
    assert.match(
      await deploy(`${front}/team/app:1`),
      /redirects to .*, where the image does not exist or needs a login/,
    )
  })

  await t.test('explains a missing or wrong login, and needs none for a public image', async (t) => {
    const { write, deploy, bundles } = await startUser(t)
    const secret = `${host}/team/app:1`
    assert.match(
      await deploy(secret),
      new RegExp(`or needs a login\\..*run "docker login ${host}", or add .*config\\.json`),
    )
    write('.docker/config.json', JSON.stringify({ auths: { [host]: { auth: btoa('ada:old sesame') } } }))
    assert.match(await deploy(secret), /has rejected your login\. Run "docker login/)
    write('.docker/config.json', `{"auths": ${PASSWORD}`)
    assert.match(await deploy(secret), /config\.json is not a valid Docker configuration/)
    write('.docker/config.json', JSON.stringify({ auths: { 'localhost:1': { auth: BASIC } }, credsStore: 'desktop' }))
    assert.match(await deploy(secret), /docker-credential-desktop is not installed\n.*needs a login/)
    assert.equal(bundles(), 0)
    assert.match(await deploy(image), /3 layers, 2 new/)
  })

  await t.test('waits after a 429, renews an expired token and resumes a broken download', async (t) => {
    const { user, deploy, has } = await startUser(t)
    const faults = { limits: 2, expiries: 1, breaks: 1 }
    registry.atRegistry = ({ url, headers }, response) => {
      if (url?.endsWith(amd.blobs[1]?.digest ?? '') && faults.expiries-- > 0) headers.authorization = 'Bearer expired'
      return faults.limits-- > 0 && response.writeHead(429, { 'retry-after': '7' }).end()
    }
    registry.atStorage = (content, response) => {
      if (content.length < 50_000 || faults.breaks-- <= 0) return false
      response.write(content.subarray(0, 20_000), () => response.socket?.end())
      return true
    }
    assert.match(await deploy(image), /limiting your requests; retrying in 7 s.*3 layers, 2 new/s)
    assert.deepEqual(has(BASE, AMD), [true, true])
    assert.equal(user.nowMs - NOW_MS, 7_000 + 7_000 + 1_000)

    for (const seconds of [1, 3_600]) {
      registry.requests = []
      registry.atRegistry = (_, response) => response.writeHead(429, { 'retry-after': String(seconds) }).end()
      assert.match(await deploy(image, '--pull'), /limiting your requests\. Try again later, or run "docker login/)
      assert.equal(registry.requests.length, seconds === 1 ? 5 : 1)
    }
  })

  await t.test('stores nothing that does not match its digest', async (t) => {
    const { deploy, has, bundles } = await startUser(t)
    for (const isTarget of [(size: number) => size < 1_000, (size: number) => size > 1_000]) {
      registry.atStorage = (content, response) => isTarget(content.length) && response.end(content.fill(1, 20, 21))
      assert.match(await deploy(image), /does not match the digest sha256:/)
    }
    registry.atRegistry = (_, response) => response.writeHead(200, { 'docker-content-digest': amd.digest }).end('{}')
    for (const name of [image, `${image}@${index.digest}`])
      assert.match(await deploy(name), /does not match the digest/)
    assert.deepEqual([has(BASE, AMD), bundles()], [[false, false], 0])
    Object.assign(registry, { atRegistry: undefined, atStorage: undefined })
    assert.match(await deploy(image), /^Pulling .*3 layers, 2 new/s)
  })

  await t.test('refuses bad names, other platforms and servers that are no registry', async (t) => {
    const { deploy, bundles } = await startUser(t)
    await pushIndex(`${open}/public/app`, 'arm-only', { 'linux/arm64/v8': arm, 'unknown/unknown': tuned })
    const refusals = {
      [`${host}/public/app:2`]: /no image public\/app with this tag\. Check the name and the tag/,
      [`${host}/public/ap:1`]: /no image public\/ap with this tag/,
      [`${host}/public/app@sha256:${'0'.repeat(64)}`]: /with this digest\. Check the name and the digest/,
      [`${host}/public/app@sha256:12ab`]: /the digest is invalid/,
      [`${host}/public/App`]: /the name is invalid\. Use lowercase/,
      [`${host}/public/app:arm`]: /it is for linux\/arm64, but the nodes need linux\/amd64/,
      [`${host}/public/app:arm-only`]: /it is for linux\/arm64\/v8, but the nodes need linux\/amd64/,
      [`127.0.0.1:${await freePort()}/app`]: /cannot be reached \(ECONNREFUSED\)/,
    }
    for (const [name, refusal] of Object.entries(refusals)) assert.match(await deploy(name), refusal)
    registry.atRegistry = (_, response) => response.end('<html>')
    assert.match(await deploy(image), /it is not a container image/)
    registry.atRegistry = (_, response) => response.end(Buffer.alloc(5_000_000))
    assert.match(await deploy(image), /too large a response/)
    registry.atRegistry = ({ url }, response) => response.writeHead(302, { location: url }).end()
    assert.match(await deploy(image), /keeps redirecting/)
    registry.atRegistry = (_, response) => response.writeHead(302, { location: `ftp://${host}/?key=sesame` }).end()
    assert.match(await deploy(image), /refers to ftp:.*not secure/)
    assert.equal(bundles(), 0)
  })

  await t.test('reaches another machine through HTTPS_PROXY, and checks its certificate', async (t) => {
    const { user, deploy } = await startUser(t)
    const untrusted = await stubNode(t, await testAuthority([{ type: 'dns', value: 'registry.invalid' }]))
    const targets: unknown[] = []
    const proxy = createServer().on('connect', ({ url }, client) => {
      targets.push(url)
      client.write('HTTP/1.1 200 OK\r\n\r\n')
      pipeline(client, connect(untrusted.port, '127.0.0.1'), client, () => {})
    })
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    t.after(() => proxy.close())
    user.environment['HTTPS_PROXY'] = `127.0.0.1:${(proxy.address() as AddressInfo).port}`
    assert.match(await deploy('registry.invalid/app'), /cannot be reached .*set NODE_EXTRA_CA_CERTS/)
    assert.match(await deploy(image), /3 layers, 2 new/)
    assert.deepEqual([targets, untrusted.requests], [['registry.invalid:443'], []])
  })

  await t.test('a project fetches a shared layer once, and names the line of each unknown image', async (t) => {
    const { user, write, run, bundles } = await startUser(t)
    const other = await push('public/other', '1', 'amd64', NEWER, AMD, BASE)
    const project = (...images: string[]): string =>
      `name: shop\nservices:\n${images.map((name, at) => `  s${at}:\n    image: ${name}\n`).join('')}`
    writeFileSync(join(user.folder, 'p2p.yaml'), project(`${host}/public/app:2`, `${host}/team/app:1`))
    assert.match(
      await run('.'),
      /p2p\.yaml:4:12: Cannot pull .*this tag.*\n.*p2p\.yaml:6:12: Cannot pull .*needs a login/,
    )
    writeFileSync(join(user.folder, 'p2p.yaml'), project(image, `${host}/public/other:1`, image))
    assert.match(await run('.'), /refused with P2P_DEPLOY_REFUSED/)
    assert.deepEqual([layerDownloads(other).length, bundles()], [3, 3])

    write('docker', DOCKER)
    for (const [name, outcome] of [
      [`${host}/public/app:2`, /compose\.yaml:4:12: Cannot pull .*this tag/],
      [image, /3 layers, 0 new.*refused with P2P_DEPLOY_REFUSED/s],
    ] as const) {
      writeFileSync(join(user.folder, 'compose.yaml'), project(name))
      write(
        'compose.json',
        JSON.stringify({ name: 'shop', services: { s0: { image: name, networks: { default: null } } } }),
      )
      assert.match(await run('compose.yaml'), outcome)
    }
  })

  await t.test('a project mixes images and programs, and its hints name p2p.yaml', async (t) => {
    const { user, run } = await startUser(t)
    const worker = '  worker: { path: worker, command: sleep 60 }\n'
    const app = `  app: { image: "${image}", container: { mounts: { /etc/app.conf: app.conf } } }\n`
    const files = { 'app.conf': 'a=1', 'worker/.env': 'A=1', 'worker/notes.txt': '', 'empty/notes.txt': '' }
    await writeFolder(user.folder, files)
    const deploy = (services: string, ...flags: string[]): Promise<string> => {
      writeFileSync(join(user.folder, 'p2p.yaml'), `name: shop\nservices:\n${services}`)
      return run('.', ...flags)
    }
    const mixed = await deploy(worker + app, '--pull', '--platform', 'linux/amd64')
    assert.match(mixed, /Excluded: \.env\..* in p2p\.yaml\n.*Packed shop-app: 1 file.*refused with P2P_DEPLOY_REFUSED/s)
    assert.match(await deploy(worker, '--pull'), /has no effect, because shop-worker is not a container/)
    assert.match(await deploy(worker.replace('path', 'pull: true, path') + app), /has no effect/)
    assert.match(
      await deploy('  web: { path: empty }\n'),
      /set "command" in p2p\.yaml.*put "web": \{"files":"\."\} in p2p\.yaml/,
    )
  })

  await t.test(
    "the engine's image wins if it is for the nodes' platform, and the engine is the last resort",
    async (t) => {
      const { user, write, deploy, has } = await startUser(t)
      const saveAs = async (architecture: string): Promise<void> => {
        const archive = pack()
        const rootfs = { diff_ids: [`sha256:${diffIdOf(NEWER)}`] }
        archive.entry({ name: 'config' }, JSON.stringify({ ...configFor(architecture), rootfs }))
        archive.entry({ name: 'layer' }, NEWER)
        archive.entry({ name: 'manifest.json' }, JSON.stringify([{ Config: 'config', Layers: ['layer'] }]))
        archive.finalize()
        write('image.tar', await buffer(archive))
        write('inspect', `${architecture} linux/${architecture}`)
        write('calls', '')
      }
      const calls = (): string[] => readFileSync(join(user.home, 'calls'), 'utf8').match(/^(save|pull)$/gm) ?? []
      write('docker', DOCKER)
      await saveAs('arm64')
      assert.match(await deploy(image), /Not using the .* in docker.*3 layers, 2 new/s)
      assert.deepEqual([calls(), has(NEWER)], [[], [false]])
      assert.match(
        await deploy(`${host}/public/own`),
        /is for linux\/arm64.*docker build --platform linux\/amd64.*has no image/,
      )

      await saveAs('amd64')
      registry.requests = []
      write('pulled', 'amd64 linux/amd64')
      assert.match(await deploy(image), /1 layer, 1 new/)
      assert.match(await deploy(image, '--pull'), /1 layer, 0 new/)
      assert.deepEqual([calls(), registry.requests], [['save', 'pull'], []])

      write('inspect', '')
      assert.match(await deploy(`${host}/team/app:1`), /needs a login\. Trying docker pull\n.*1 layer, 0 new/)
    },
  )
})

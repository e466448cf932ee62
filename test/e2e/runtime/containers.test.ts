import {
  busyboxImage,
  ENGINE_TEMPORARY,
  NO_ENGINE,
  startBuilder,
  startEngine,
  type TestEngine,
} from '../support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { after, before, describe, type TestContext, test } from 'node:test'
import { DeployError } from '../../../src/base/errors.ts'
import { createServiceData } from '../../../src/data/index.ts'
import type { DataMove } from '../../../src/deploy/contract/deployment.ts'
import { systemFiles as files } from '../../../src/platform/index.ts'
import { dataDirectoryOf, engineFiles, type ServiceSpec, type UseListeners } from '../../../src/runtime/index.ts'
import type { ContainerImage } from '../../../src/service/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { startContainerNode } from '../support/container-node.ts'
import { markerSearch, plantMarkers } from '../support/markers.ts'
import { eventually } from '../support/node-process.ts'

const WAIT = 'trap exit TERM; sleep 1000 & wait'
const WEB = { ports: { http: 0 }, web: { port: 'http' } }
const NOBODY = 65_534
const ON_ONE_ENGINE = {
  skip: (process.env['P2P_TEST_ENGINE'] ?? 'docker') !== 'docker' && 'the engine plays no part in it',
}
const shell = (line: string) => ({ command: 'sh', args: ['-c', line] })

/** Starts a server in a network namespace that stands for another machine. @returns its address */
async function startOutside(t: TestContext): Promise<string> {
  const setUp = `ip netns add outside && ip link add uplink type veth peer name eth0 netns outside &&
    ip address add 192.0.2.1/24 dev uplink && ip link set uplink up &&
    ip -n outside address add 192.0.2.2/24 dev eth0 && ip -n outside link set eth0 up`
  execFileSync('sh', ['-c', setUp])
  const script = 'net.createServer((socket) => socket.on("error", () => {}).end()).listen(80, () => console.log())'
  const server = spawn('ip', ['netns', 'exec', 'outside', process.execPath, '-e', script])
  t.after(() => server.kill())
  await once(server.stdout, 'data')
  return '192.0.2.2'
}

describe('containers', { skip: NO_ENGINE }, () => {
  let engine: TestEngine
  let image: ContainerImage
  let root: string
  let nodes = 0
  before(async () => {
    engine = await startEngine()
    image = await busyboxImage()
    root = '/run/nodes'
    mkdirSync(root)
  })
  after(() => engine.stop())
  const start = (t: TestContext, uses?: UseListeners) =>
    startContainerNode(t, engine.socketPath, join(root, `node${++nodes}`), uses)
  const containers = (): string => engine.docker('ps', '--all', '--quiet')
  const eventuallyGone = () =>
    eventually(
      async () => containers(),
      (all) => all === '',
    )

  test('a container that responds to nothing, although its port is open, is restarted', async (t) => {
    const node = await start(t)
    const container = { ...shell(`httpd -f -p {port} & echo $! >/tmp/pid; ${WAIT}`), ports: { http: 8080 } }
    await node.host.deploy(node.specOf(await busyboxImage({ User: '1000' }), { ...WEB, container }))
    const reportSilence = async () => {
      await node.host.reportSilence('app#1', { silentMs: 60_000, timeoutMs: 60_000, doOthersRespond: false })
      return node.instances('app')[0]
    }
    await eventually(reportSilence, (instance) => !instance?.isSilent)

    await node.exec('kill -STOP $(cat /tmp/pid)')
    assert.equal((await reportSilence())?.isSilent, true)
    await eventually(reportSilence, (instance) => instance?.restarts === 1 && instance.state === 'running')
    assert.match(JSON.stringify(node.log), /hung: .*stopped by a signal/)
  })

  test('serves requests with its variables, secret files and mounts, logs, runs commands and stops with the signal of its image', async (t) => {
    const node = await start(t)
    const line = 'trap "echo bye; exit" USR1; echo "$HOST $PORT $A" >&2; httpd -p {port} -h /www; sleep 1000 & wait'
    const own = await busyboxImage({ StopSignal: 'SIGUSR1', User: '1000' })
    const container = {
      ...shell(line),
      ports: { http: 8080 },
      env: { KEY: '{file:key}' },
      files: { key: '{secret:key}' },
      fileMounts: { '/etc/app/key': 'key' },
      mounts: { '/www': 'site' },
    }
    const manifest = { ...WEB, container, secrets: ['key'], limits: { memoryMb: 64, cpus: 0.5 } }
    await node.host.deploy(node.specOf(own, manifest, { secrets: { key: 'sesame' }, env: { A: 'a b' } }))
    const port = node.instances('app')[0]?.ports?.['http']
    assert.equal(await (await fetch(`http://127.0.0.1:${port}/`)).text(), 'mounted')
    assert.equal(engine.docker('ps', '--format', '{{.Ports}}'), `127.0.0.1:${port}->8080/tcp`)
    assert.doesNotMatch(engine.docker('inspect', containers()), /sesame/)
    assert.deepEqual(await node.exec('cat $KEY - /etc/app/key; id -u >&2; exit 3', { input: '!' }), {
      code: 3,
      stdout: 'sesame!sesame',
      stderr: '1000\n',
    })
    const terminal = { command: ['sh', '-c', 'test -t 1 && echo $TERM'], columns: 80, rows: 24, type: 'xterm' }
    assert.equal((await node.exec('', { terminal })).stdout, 'xterm\r\n')

    assert.equal((await node.exec('', { command: 'missing', args: [] })).code, 127)
    assert.equal((await node.exec('', { command: '/www/index.html', args: [] })).code, 126)

    const cancel = new AbortController()
    const sleeping = node.exec('sleep 777 & echo; wait', {
      signal: cancel.signal,
      takeOutput: (stdout) => stdout.once('data', () => cancel.abort(new Error('gone'))),
    })
    await assert.rejects(sleeping, /gone/)
    assert.doesNotMatch((await node.exec('ps')).stdout ?? '', /sleep 777/)

    await node.host.stop('app')
    const lines = node.log.map(({ message }) => message)
    assert.ok(lines.includes('0.0.0.0 8080 a b') && lines.includes('bye'), lines.join('\n'))
    assert.equal(containers(), '')
  })

  test('keeps the old instance if the new one cannot start, and names the cause', async (t) => {
    const node = await start(t)
    const serving = (address: string) => ({
      ...WEB,
      container: { ...shell(`httpd -p ${address}; ${WAIT}`), ports: { http: 80 } },
    })
    await node.host.deploy(node.specOf(image, serving('80')))
    const old = containers()
    const cancel = new AbortController()
    const deaf = node.host.deploy(node.specOf(image, serving('127.0.0.1:80')), { signal: cancel.signal })
    await node.until(() => node.instances('app').some(({ reason }) => reason?.includes('listen on 0.0.0.0')))
    cancel.abort(new Error('cancelled'))
    await assert.rejects(deaf, /cancelled/)

    const stopFirst = { update: { order: 'stop-first' } }
    const fresh = await busyboxImage({}, [{ name: 'new', content: 'intact' }])
    const corrupt: ContainerImage = {
      ...fresh,
      async *archive(...request) {
        yield Buffer.from(
          (await buffer(fresh.archive(...request))).toString('latin1').replace('intact', 'broken'),
          'latin1',
        )
      },
    }
    await assert.rejects(node.host.deploy(node.specOf(corrupt, stopFirst)), /container engine/i)
    await assert.rejects(
      node.host.deploy(node.specOf({ ...fresh, platform: 'linux/riscv64' }, stopFirst)),
      /--platform/,
    )
    const allowed = temporaryDirectory(t)
    symlinkSync('/etc', join(allowed, 'link'))
    const mounting = (source: string, read: string) =>
      node.specOf(image, { ...stopFirst, permissions: { read: [read] }, container: { mounts: { '/m': source } } })
    await assert.rejects(node.host.deploy(mounting(join(allowed, 'link'), allowed)), /resolves to \/etc/)
    await assert.rejects(node.host.deploy(mounting('/run/test-engine', '/run')), /would expose .*engine\.sock/)
    assert.equal(containers(), old)
  })

  test('keeps the old instance if the disk is too full for the new image, however often it is tried', async (t) => {
    // The containerd image store has room for the archive, but not for the unpacked files. Other stores unpack in a temporary directory.
    const [disk, size] = engine.kind === 'docker' ? ['/run/small-disk', '40m'] : [ENGINE_TEMPORARY, '16m']
    mkdirSync(disk, { recursive: true })
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${size}`, 'tmpfs', disk])
    const small = engine.kind === 'docker' ? await startBuilder(engine, join(disk, 'data')) : engine
    try {
      const node = await startContainerNode(t, small.socketPath, join(root, `node${++nodes}`))
      const manifest = { permissions: {}, container: shell(WAIT), update: { order: 'stop-first' } }
      await node.host.deploy(node.specOf(image, manifest))
      const old = small.docker('ps', '--quiet')
      const large = await busyboxImage({}, [{ name: 'large', content: Buffer.alloc(20_000_000) }])
      for (let attempt = 0; attempt < 2; attempt++)
        await assert.rejects(node.host.deploy(node.specOf(large, manifest)), /no space left.*Free up disk space/s)
      assert.equal(small.docker('ps', '--quiet'), old)
      await node.host.remove('app')
    } finally {
      if (small !== engine) await small.stop()
      execFileSync('umount', ['-l', disk])
    }
  })

  test('reports why a container exited', async (t) => {
    const node = await start(t)
    const never = { restart: { policy: 'never' }, health: { kind: 'script', command: 'false' } }
    await assert.rejects(
      node.host.deploy(node.specOf(image, { ...never, container: shell('echo Error: no database >&2; exit 4') })),
      /exited with code 4: Error: no database/,
    )
    await node.host.remove('app')
    await assert.rejects(
      node.host.deploy(
        node.specOf(image, { ...never, limits: { memoryMb: 16 }, container: { command: 'tail', args: ['/dev/zero'] } }),
      ),
      /limits\.memoryMb/,
    )
  })

  test('reaches used ports from a release command, and other containers by alias', async (t) => {
    const uses: UseListeners = {
      async open(_service, _uses, { host = '', accepts } = {}) {
        const server = createServer(
          (socket) => void Promise.resolve(accepts?.(socket.remoteAddress ?? '')).then((is) => socket.end(`${is} `)),
        )
        await once(server.listen(0, host), 'listening')
        return {
          addresses: { db: { host, port: (server.address() as { port: number }).port } },
          release: () => server.close(),
        }
      },
      problems: () => [],
      clientNodes: () => [],
      onChange: () => () => {},
    }
    const node = await start(t, uses)
    const release = (container: object, line: string) =>
      node.exec(line, { isRelease: true, spec: node.specOf(image, { uses: { db: 'db:sql' }, container }) })
    const ask = 'nc {uses:db.host} {uses:db.port} -e sh -c "cat >&2"'
    assert.deepEqual(await release({}, ask), { code: 0, stdout: '', stderr: 'true ' })
    const container = {
      ...shell(`echo cache >/tmp/index.html; httpd -h /tmp; ${WAIT}`),
      ports: { http: 80 },
      network: { name: 'shop', aliases: ['cache'] },
    }
    await node.host.deploy(node.specOf(image, { ...WEB, container }, { name: 'cache' }))
    assert.deepEqual(await release({ network: { name: 'shop' } }, `${ask}; wget -qO- cache`), {
      code: 0,
      stdout: 'cache\n',
      stderr: 'true ',
    })
    const offline = node.specOf(image, { permissions: {} })
    assert.equal(
      (await node.exec('cat; ls /sys/class/net | grep eth', { spec: offline, input: 'only this' })).stdout,
      'only this',
    )
    const plain = node.specOf(image, { ...WEB, container: { ports: { http: 80 }, portVariables: false } })
    assert.equal((await node.exec('echo $HOST$PORT', { spec: plain })).stdout, '\n')
    await assert.rejects(node.exec('', { spec: plain, command: 'missing' }), {
      details: { reason: 'command-not-found' },
    })
    await node.host.remove('cache')
    await node.engine.keepOnly(() => new Set())
    assert.doesNotMatch(engine.docker('network', 'ls'), /shop/)
  })

  test('keeps its hostname when it is restarted or updated, and gives each instance its own', async (t) => {
    const node = await start(t)
    const specOf = (container: object, changes = {}) =>
      node.specOf(image, { container: { ...shell(WAIT), ...container } }, changes)
    const hostnames = () =>
      containers()
        .split('\n')
        .map((id) => engine.docker('exec', id, 'hostname'))
        .sort()
    await node.host.deploy(specOf({}))
    await node.host.deploy(specOf({}, { instances: 2 }))
    assert.deepEqual(hostnames(), ['app', 'app-2'])
    await node.host.restart('app')
    assert.deepEqual(hostnames(), ['app', 'app-2'])
    const named = specOf({ hostname: 'broker', domainname: 'shop.example', network: { name: 'shop' } })
    await node.host.deploy(named)
    assert.equal((await node.exec('hostname -s; hostname -f')).stdout, 'broker\nbroker.shop.example\n')
    assert.equal((await node.exec('hostname -s', { spec: named })).stdout, 'broker\n')
    assert.equal((await node.exec('hostname -s', { spec: named, isRelease: true })).stdout, 'broker-release\n')
  })

  test('stops before its successor starts if it can write to a granted folder', ON_ONE_ENGINE, async (t) => {
    const node = await start(t)
    const folder = temporaryDirectory(t)
    const line = 'trap "echo stop >>/db/log; exit" TERM; echo start >>/db/log; httpd; sleep 1000 & wait'
    const container = { ...shell(line), ports: { http: 80 }, mounts: { '/db': folder } }
    const deploy = (generation: number, more = {}) =>
      node.host.deploy(
        node.specOf(image, { ...WEB, container, permissions: { net: true, write: [folder] }, ...more }, { generation }),
      )
    await deploy(1)
    await deploy(2)
    await node.host.restart('app')
    await deploy(3, { update: { order: 'start-first' } })
    assert.equal(
      readFileSync(join(folder, 'log'), 'utf8').replaceAll('\n', ' '),
      'start stop start stop start start stop ',
    )
  })

  test('reaches no container outside its own network, but still reaches other machines', async (t) => {
    const node = await start(t)
    const serving = (network?: string) => ({
      ...WEB,
      container: {
        ...shell(`echo reached >/tmp/index.html; httpd -h /tmp; ${WAIT}`),
        ports: { http: 80 },
        ...(network && { network: { name: network } }),
      },
    })
    await node.host.deploy(node.specOf(image, serving(), { name: 'lone' }))
    // After this listing, Podman would start the next container of the network without isolating it.
    await node.engine.networks.join('first', node.specOf(image, serving('shop')))
    engine.docker('network', 'ls')
    await node.host.deploy(node.specOf(image, serving('shop'), { name: 'shop-db' }))
    const addressOf = (service: string): string =>
      engine.docker(
        'inspect',
        '--format',
        '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}',
        engine.docker('ps', '--quiet', '--filter', `name=p2p-${service}-`),
      )
    const targets = { lone: addressOf('lone'), shop: addressOf('shop-db'), outside: await startOutside(t) }
    const search = `${Object.entries(targets)
      .map(([name, address]) => `(nc -w 2 ${address} 80 -e true && echo ${name}) &`)
      .join(' ')} wait`
    const reached = async (options = {}) => (await node.exec(search, options)).stdout?.trim().split('\n').sort()
    await node.host.deploy(node.specOf(image, serving()))
    assert.deepEqual(await reached(), ['outside'])
    assert.deepEqual(await reached({ isRelease: true, spec: node.specOf(image, serving()) }), ['outside'])
    assert.deepEqual(await reached({ spec: node.specOf(image, serving('lone')) }), ['outside'])
    assert.deepEqual(await reached({ spec: node.specOf(image, serving('shop')) }), ['outside', 'shop'])
    assert.deepEqual(await reached({ spec: node.specOf(image, { permissions: {} }) }), [''])
  })

  test('finds no file or socket of the node or of another service without a grant', async (t) => {
    const node = await start(t)
    const markers = await plantMarkers(t, join(root, 'markers'), ['granted'])
    const inState = await plantMarkers(t, node.state, ['services/db/data/rows'])
    const granted = join(root, 'markers/granted')
    const neighbour = {
      permissions: { write: [granted] },
      container: { ...shell(WAIT), mounts: { [granted]: granted }, volumes: { '/rows': 'rows' } },
    }
    await node.host.deploy(node.specOf(image, neighbour, { name: 'db' }))
    const search = markerSearch({ directories: [...markers.directories, ...inState.directories] })
    const found = async (manifest: object, line = search) =>
      (await node.exec(line, { spec: node.specOf(image, manifest) })).stdout
    assert.equal(await found(neighbour), `found: ${granted}/marker ${granted}/marker.sock\n`)
    const anywhere = 'find / -path /proc -prune -o -path /sys -prune -o \\( -name "marker*" -o -type s \\) -print'
    assert.equal(await found({ permissions: {} }, search + anywhere), 'found:\n')
  })

  test('mounts nothing outside its grants through a link that it has created or deployed', ON_ONE_ENGINE, async (t) => {
    const node = await start(t)
    const uploads = temporaryDirectory(t)
    const prices = temporaryDirectory(t)
    const foreign = temporaryDirectory(t)
    const granted = { read: [prices], write: [uploads] }
    const mounting = (source: string, write = [source], changes = {}) =>
      node.specOf(image, { permissions: { write }, container: { mounts: { '/m': source } } }, { granted, ...changes })
    const links = `cd /m; mkdir v1; ln -s v1 inner; ln -s ${foreign} outer; ln -s ${prices} prices`
    assert.equal((await node.exec(links, { spec: mounting(uploads) })).code, 0)
    await node.exec('touch /m/written', { spec: mounting(join(uploads, 'inner')) })
    assert.ok(existsSync(join(uploads, 'v1/written')))
    const refused = (spec: ServiceSpec) => assert.rejects(node.exec('true', { spec }), /resolves to .* no permission/)
    const outer = join(uploads, 'outer')
    await refused(mounting(outer))
    await refused(mounting(outer, [outer], { granted: { read: [], write: [uploads, outer] } }))
    await refused(mounting(join(uploads, 'prices')))
    const bundled = mounting('link', [])
    symlinkSync(foreign, join(bundled.folder, 'link'))
    await refused(bundled)

    const data = dataDirectoryOf(node.state, 'app')
    mkdirSync(data, { recursive: true })
    symlinkSync(foreign, join(data, 'rows'))
    await refused(mounting(join(data, 'rows'), [data], { granted: { read: [], write: [join(data, 'rows')] } }))
    const spec = node.specOf(image, { container: { volumes: { '/db': 'rows' } } })
    await assert.rejects(node.exec('true', { spec }), /is a file or a symbolic link/)
  })

  test('seeds a shared volume once, and mounts it read-only or in part', async (t) => {
    const node = await start(t)
    const volumes = { files: { name: 'files', directory: 'gone', folder: 'www' } }
    const run = async (line: string, options: object) => {
      const container = { volumes: { '/v': 'files' }, volumeOptions: { '/v': options } }
      const { stdout, stderr } = await node.exec(line, {
        spec: node.specOf(image, { user: '1000', container }, { volumes }),
      })
      return `${stdout}${stderr}`
    }
    assert.equal(
      await run('cd /v; cat index.html; echo new >index.html; mkdir a; touch a/b', { seed: 'site' }),
      'mounted',
    )
    assert.match(await run('cat /v/index.html; touch /v/c', { seed: 'site', readOnly: true }), /^new\n.*Read-only/)
    assert.ok(existsSync(join(dataDirectoryOf(node.state, 'gone'), 'www/a/b')))
    const { isPodman, prefix } = await node.engine.client.version()
    if (isPodman || prefix !== '/v1.45') await assert.rejects(run('ls /v', { subpath: 'a' }), /Use Docker 26 or later/)
    else assert.equal(await run('ls /v', { subpath: 'a' }), 'b\n')
  })

  test('has room for many networks, and removes those that are unused', async (t) => {
    const node = await start(t)
    const inProject = (name: string) => node.specOf(image, { container: { network: { name } } })
    const own = () => engine.docker('network', 'ls', '--quiet', '--filter', `label=p2p.installation=node${nodes}`)
    // Every Docker gets its subnets from the same code, so the old one only has to exceed the 31 of its built-in pools.
    const count = engine.kind === 'docker-20' ? 34 : 100
    for (let i = 0; i < count; i++)
      await node.engine.networks.join(`c${i}`, i % 2 ? inProject(`p${i}`) : node.specOf(image, {}, { name: `s${i}` }))
    assert.equal(own().split('\n').length, count)
    assert.equal((await node.exec('ip route | grep default', { spec: inProject(`p${count - 1}`) })).code, 0)
    for (let i = 1; i < count; i++) node.engine.networks.leave(`c${i}`)
    await node.engine.keepOnly(() => new Set())
    assert.match(own(), /^\w+$/)
  })

  test('removes only its own unwanted images, and reloads an image that the engine has lost', async (t) => {
    const node = await start(t)
    const other = await start(t)
    const old = await busyboxImage({}, [{ name: 'old' }])
    const names = [
      await node.engine.images.ensure(old),
      await node.engine.images.ensure(image),
      await other.engine.images.ensure(old),
    ]
    await node.engine.keepOnly(() => new Set([image.bundle]))
    const listed = engine.docker('images', '--format', '{{.Repository}}:{{.Tag}}').split('\n')
    assert.deepEqual(
      names.map((name) => listed.includes(name)),
      [false, true, true],
    )
    engine.docker('rmi', names[2] as string)
    let loads = 0
    const corruptedOnce: ContainerImage = {
      ...old,
      async *archive(...request) {
        if (loads++ === 0) throw new DeployError('P2P_ARTIFACT_DIGEST_MISMATCH', 'corrupted on disk')
        yield* old.archive(...request)
      },
    }
    assert.equal((await other.exec('ls /old', { spec: other.specOf(corruptedOnce, {}) })).code, 0)
  })

  test('loads an image only once for all of its bundles', async (t) => {
    const node = await start(t)
    const first = await busyboxImage({}, [{ name: 'shared' }])
    const second: ContainerImage = { ...first, bundle: image.id, archive: () => assert.fail('it was loaded again') }
    for (const each of [first, second]) await node.engine.images.ensure(each)
    await node.engine.keepOnly(() => new Set([second.bundle]))
    assert.equal((await node.exec('ls /shared', { spec: node.specOf(second, {}) })).code, 0)
  })

  test('removes an image that came after the last clean-up, and loads it again when it is needed', async (t) => {
    const node = await start(t)
    const later = await busyboxImage({}, [{ name: 'later' }])
    await node.engine.keepOnly(() => new Set())
    const name = await node.engine.images.ensure(later)
    const isListed = (): boolean => engine.docker('images', '--format', '{{.Repository}}:{{.Tag}}').includes(name)

    await node.engine.keepOnly(() => new Set())
    assert.equal(isListed(), false)
    await node.engine.images.ensure(later)
    assert.equal(isListed(), true)
  })

  test('moves, exports and imports a volume that the node cannot read', async (t) => {
    const from = await start(t)
    const to = await start(t)
    const own = await busyboxImage({ User: '999' }, [
      { name: 'db/', uid: 999, mode: 0o700 },
      { name: 'db/seed', content: 'seed ', uid: 999, mode: 0o600 },
    ])
    const spec = from.specOf(own, { container: { volumes: { '/db': 'rows' } } })
    const run = (node: typeof from, line: string) => node.exec(line, { spec })
    const dataOf = (node: typeof from) =>
      createServiceData(
        { files, engineFiles: engineFiles(node.engine) },
        { directoryOf: (name) => dataDirectoryOf(node.state, name) },
      )
    for (const path of [engine.socketPath, from.state, to.state]) chmodSync(path, 0o777)
    process.seteuid?.(NOBODY)
    try {
      assert.equal(
        (
          await run(
            from,
            'cd /db; mkdir -m 700 sub; echo -n kept >sub/row; ln sub/row hard; ln -s /db/hard soft; chmod 700 .',
          )
        ).code,
        0,
      )
      assert.throws(() => readdirSync(join(dataDirectoryOf(from.state, 'app'), 'rows')), /EACCES/)
      const source = dataOf(from)
      const target = dataOf(to)
      const { sizeBytes } = await source.measure('app')
      const move = { id: 'm1', sizeBytes, from: 'a', to: 'b', state: 'copying' } as DataMove
      await run(from, 'mkdir /db/old; touch /db/old/row /db/sub/old')
      await target.receiveAhead(
        'app',
        move,
        async () => source.live.sendAhead('app', move.id),
        () => {},
      )
      await using backup = await source.live.snapshot('app', new AbortController().signal)
      await run(from, 'rm -r /db/old /db/sub/old')
      await backup.complete()
      const listing = async (chunks: AsyncIterable<Uint8Array>): Promise<string> => {
        const copies: Buffer[] = []
        for await (const chunk of chunks) copies.push(Buffer.from(chunk))
        const lines = execFileSync('tar', ['-tv', '--numeric-owner'], { input: Buffer.concat(copies) }).toString()
        // Podman's own archives have no groups, and round the times.
        return lines.replace(/\/\d+ +(\d+) \S+ \S+/g, ' $1')
      }
      assert.equal(await listing(backup.archive(assert.fail)), await listing(source.archive('app', assert.fail)))
      // A database whose writer has crashed has a -wal file, but may lack the -shm file that a reader needs.
      const database = new DatabaseSync(join(from.state, 'db'))
      database.exec('PRAGMA journal_mode = wal; CREATE TABLE orders (n)')
      const copies = ['db', 'db-wal'].map(
        (name) => `echo ${readFileSync(join(from.state, name), 'base64')} | base64 -d >/db/${name}`,
      )
      database.close()
      await run(from, copies.join(';'))
      const live = await listing(source.live.archive('app', assert.fail))
      assert.deepEqual(live.match(/rows\/db.*/g), ['rows/db'])
      assert.match(live, /^-rw-r--r-- 999 8192 rows\/db$/m)
      assert.equal((await run(from, 'stat -c %u /db/db-shm; rm /db/db*')).stdout, '999\n')
      await source.setAside('app', move, () => {}, true)
      assert.ok(readdirSync(join(from.state, 'services/app')).some((name) => name.includes('changes')))
      await target.receive(
        'app',
        move,
        async (position) => source.send('app', move, position),
        () => {},
      )
      await source.drop('app', move)
      assert.deepEqual(readdirSync(join(from.state, 'services/app')), ['volumes'])
      const show = async () => (await run(to, 'cat /db/seed /db/soft; stat -c " %u %a" /db /db/sub/row')).stdout
      assert.equal(await show(), 'seed kept 999 700\n 999 644\n')
      assert.equal((await run(to, 'cd /db; echo * sub/*')).stdout, 'hard seed soft sub sub/row\n')

      const archive = await buffer(target.archive('app', assert.fail))
      await run(to, 'echo changed >/db/hard')
      const incoming = await target.beginImport('app')
      await assert.rejects(incoming.unpack(Readable.from([archive.subarray(0, -2_000)]), 0), /truncated/)
      await incoming.unpack(Readable.from([archive]), 0)
      await incoming.commit()
      assert.equal(await show(), 'seed kept 999 700\n 999 644\n')

      const replaced = async () => (await target.listUnused('app')).filter(({ kind }) => kind === 'replaced')
      const changed = (await replaced())[0] ?? assert.fail('the replaced volume is not listed')
      assert.ok((await target.measureUnused(changed, new AbortController().signal)).sizeBytes)
      await (await target.beginImport('app', changed)).commit()
      assert.match((await show()) ?? '', /changed/)
      await target.deleteUnused((await replaced())[0] ?? assert.fail('the imported volume is not listed'))
      assert.deepEqual(readdirSync(join(to.state, 'services/app')), ['data', 'volumes'])
    } finally {
      process.seteuid?.(0)
    }
    assert.equal(engine.docker('volume', 'ls', '--quiet'), '')
  })

  describe('without its node', () => {
    const startParent = async (t: TestContext, state: string, ...rest: string[]) => {
      const args = [
        '--conditions=source',
        join(import.meta.dirname, '../support/container-parent.ts'),
        engine.socketPath,
        state,
        ...rest,
      ]
      const parent = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
      t.after(() => parent.kill('SIGKILL'))
      await Promise.race([once(parent.stdout, 'data'), once(parent, 'exit')])
      assert.notEqual(containers(), '')
      return parent
    }

    test('a container is stopped with its own signal when the node is killed', async (t) => {
      const state = join(root, 'killed')
      ;(await startParent(t, state)).kill('SIGKILL')
      await eventuallyGone()
      assert.ok(existsSync(join(dataDirectoryOf(state, 'app'), 'files/stopped')))
    })

    test('a singleton is killed when the lease of a frozen node runs out', async (t) => {
      ;(await startParent(t, join(root, 'frozen'), '5000')).kill('SIGSTOP')
      await eventuallyGone()
    })

    test('the script for the service manager stops the containers', async (t) => {
      const state = join(root, 'managed')
      ;(await startParent(t, state)).kill('SIGSTOP')
      execFileSync('sh', [join(state, 'stop')])
      assert.equal(containers(), '')
    })

    test('a starting node removes the containers of its installation, and no others', async (t) => {
      const name = await (await start(t)).engine.images.ensure(image)
      const leave = (installation: string) =>
        engine
          .docker(
            'run',
            '--detach',
            '--network',
            'none',
            '--pids-limit',
            '99',
            '--label',
            `p2p.installation=${installation}`,
            name,
            'sleep',
            '1000',
          )
          .slice(0, 12)
      leave(`node${nodes + 1}`)
      const foreign = leave('another')
      await (await start(t)).engine.ready()
      assert.equal(containers(), foreign)
      engine.docker('kill', foreign)
      engine.docker('rm', '--force', foreign)
    })
  })

  test('reports a stopped engine, and runs exactly one container once it is back', async (t) => {
    const node = await start(t)
    const spec = node.specOf(image, { container: shell(WAIT), restart: { backoffMsMax: 500 } })
    await node.host.deploy(spec)
    const lease = { isHeld: () => true, killAtMs: () => Number.POSITIVE_INFINITY, onChange: () => () => {} }
    await node.host.deploy({ ...spec, name: 'singleton', lease })
    const singleton = engine.docker('ps', '--quiet', '--filter', 'name=p2p-singleton')
    const pid = Number(engine.docker('inspect', '--format', '{{.State.Pid}}', singleton))
    assert.ok(pid > 1)
    const { isPodman } = await engine.client.version()
    await engine.stop()
    // Another node can take a singleton over only once it has stopped here.
    const removed = node.host.remove('singleton').then(() => 'removed')
    await node.until(() => node.instances('app')[0]?.reason?.includes('Start Docker or Podman') ?? false)
    // Podman's containers outlive its API service.
    if (isPodman) {
      assert.equal(await Promise.race([removed, Promise.resolve('waiting')]), 'waiting')
      process.kill(pid, 'SIGTERM')
    }
    await removed
    await assert.rejects(node.host.deploy({ ...spec, generation: 2 }), /Cannot reach the container engine/)
    assert.match((await node.engine.problem()) ?? '', /Start Docker or Podman/)
    await engine.start()
    assert.equal(await node.engine.problem(), undefined)
    await node.until(() =>
      node.instances('app').every(({ state, health }) => state === 'running' && health === 'healthy'),
    )
    await eventually(
      async () => containers(),
      (all) => /^\w+$/.test(all),
    )
    assert.match(engine.docker('ps', '--all', '--format', '{{.Names}}'), /^p2p-app-[\w-]+$/)
  })
})

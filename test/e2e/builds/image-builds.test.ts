/* Deploys Dockerfiles from a machine without an engine. They are built on one node, and run on another. */
import { busyboxImage, NO_ENGINE, startBuilder, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { chmodSync, globSync, statfsSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { DESCRIBE, writeGeneratedBuild } from '../support/generated-builds.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type Cleanup, eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { pushImage, startRegistry } from '../support/registry.ts'
import { delayFailedBuilds } from '../support/slow-engine.ts'

const ADDRESS = [10, 99, 0, 1]
const TOKEN = 'the-value-of-the-token'

/** Resolves every name to this machine, which serves a page on port 8000 of all its addresses. */
function startInternet(t: Cleanup): void {
  const address = ADDRESS.join('.')
  execFileSync('ip', ['address', 'add', address, 'dev', 'lo'])
  writeFileSync('/etc/resolv.conf', `nameserver ${address}\n`)
  const dns = createSocket('udp4', (query, { port, address: client }) => {
    const question = query.subarray(12, query.indexOf(0, 12) + 5)
    const answers = question.at(-3) === 1 ? [Buffer.of(192, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, ...ADDRESS)] : []
    const header = Buffer.of(...query.subarray(0, 2), 129, 128, 0, 1, 0, answers.length, 0, 0, 0, 0)
    dns.send([header, question, ...answers], port, client)
  }).bind(53, address)
  const web = createServer((_, response) => response.end('page')).listen(8_000)
  t.after(() => void [dns.close(), web.close()])
}

test('a node builds a Dockerfile', { skip: NO_ENGINE || isLeftOut('loop devices') }, async (t) => {
  const runner = await startEngine()
  startInternet(t)
  const home = makeHome(t)
  const cwd = home.directory
  const disk = '/run/small-disk'
  execFileSync('sh', ['-c', `truncate -s 1G disk && mkfs.ext4 -q disk && mount --mkdir -o loop disk ${disk}`], { cwd })
  const builder = await startBuilder(runner, join(disk, 'engine'))
  const isCurrent = builder.kind === 'docker'
  const registry = await startRegistry(t, cwd)
  const { config, layers } = await busyboxImage()
  const { digest } = await pushImage(`${registry}/base`, '1', { config: JSON.parse(config), layers })
  const builderSocket = await delayFailedBuilds(t, builder.socketPath)
  const cluster = await startCluster(t, home, {
    config: { container_engine: `unix://${runner.socketPath}`, rate_limit_enabled: false },
    workers: { builder: { container_engine: `unix://${builderSocket}` } },
  })
  await p2pRunner({ cwd })('login', '--credential-file', cluster.operatorFile)
  const folder = join(cwd, 'site')
  const base = `${registry}/base:1`
  const dockerfile = `# syntax=docker/dockerfile:1
ARG BASE=${base}
FROM --platform=$BUILDPLATFORM \${BASE} AS pages
ARG GREETING TARGETOS
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/cache <<EOF
./generate >/index.html
echo "$GREETING from $TARGETOS" >>/index.html
EOF

FROM \${BASE} AS web
ENV DATA=/data PORT=8000
COPY --link --from=pages /index.html /www/
VOLUME $DATA
STOPSIGNAL SIGKILL
EXPOSE \${PORT}
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]

FROM ${registry}/unused
`
  await writeFolder(folder, {
    'docker/web.dockerfile': dockerfile,
    '.dockerignore': 'docker\n*.log\n',
    generate: '#!/bin/sh\necho $(ls -A) $(cat link)\n',
    'page.txt': 'first',
    'debug.log': '',
    'mounted/note.txt': 'mounted',
  })
  chmodSync(join(folder, 'generate'), 0o755)
  symlinkSync('page.txt', join(folder, 'link'))
  const env = { DOCKER_HOST: `unix://${join(cwd, 'no-engine.sock')}` }
  const run = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await p2p(args, { cwd, env })
    return code === 0 ? stdout + stderr : assert.fail(stdout + stderr)
  }
  const deploy = (build: object, more: object = {}, ...flags: string[]): Promise<string> => {
    const web = {
      path: '.',
      build: { label: { node: 'builder' }, memory: 128 },
      label: { role: 'coordinator' },
      container: { build, mounts: { '/www/mounted': 'mounted' } },
      'healthy-for': '0s',
      ...more,
    }
    writeFileSync(join(folder, 'p2p.yaml'), stringify({ name: 'site', services: { web } }))
    return run('deploy', 'site', ...flags)
  }
  const build = { dockerfile: 'docker/web.dockerfile', target: 'web', args: { GREETING: 'Hello' } }
  const page = (path = ''): Promise<string> => run('exec', 'site-web', '--', 'wget', '-qO-', `127.0.0.1:8000/${path}`)
  const images = (): string[] => [...new Set(builder.docker('images', '--all', '--quiet').split('\n'))]
  const cached = /WORKDIR \/source\n.*(Using cache|CACHED)/
  /** Its first step needs BuildKit. */
  const withStep = (step: string) => ({
    inline: `FROM ${base}\nCOPY --chmod=644 page.txt /\nVOLUME /data\nEXPOSE 8000\n${step}`,
  })
  const limit = Math.min(65_536, Number(execFileSync('sh', ['-c', 'ulimit -Hn'])))
  const setToken = (input: string) => p2pRunner({ cwd, input })('secrets', 'set', 'site/TOKEN')

  await t.test('with its target, arguments and ignore file, for another node', async () => {
    const output = await deploy(build)
    assert.match(output, /\/data is kept.*Building site-web on builder.*WORKDIR/s)
    assert.equal(output.includes('classic builder'), !isCurrent, output)
    assert.match(await page(), /^generate link mounted page\.txt first\nHello from linux\n/)
    assert.match(await page('mounted/note.txt'), /^mounted/)
    assert.match(runner.docker('ps', '--format', '{{.Names}}'), /site-web/)
  })

  await t.test('an equal source builds nothing, and a change reuses steps and leaves no old ones', async () => {
    const output = await deploy(build)
    assert.match(output, /Keeping the \S+\/base:1/)
    assert.doesNotMatch(output, /Building/)
    const before = images()
    writeFileSync(join(folder, 'page.txt'), 'second')
    assert.match(await deploy(build), cached)
    assert.match(await page(), / second\n/)
    assert.equal(images().length, before.length)
  })

  await t.test(
    "a new secret runs no step again, and the container does not have the engine's limit of open files",
    async () => {
      const built = (): Promise<string> => run('exec', 'site-web', '--', 'stat', '-c', '%y', '/www/index.html')
      const before = await built()
      assert.match(await deploy(build, { secrets: { KEY: { generate: true } } }), /builder reuses its build/)
      assert.equal(await built(), before)
      assert.equal(Number.parseInt(await run('exec', 'site-web', '--', 'sh', '-c', 'ulimit -n'), 10), limit)
    },
  )

  await t.test('a failure names its cause, and changes nothing', async () => {
    const unprivileged = await deploy(withStep('RUN mount -t tmpfs none /tmp; ulimit -n && false')).catch(String)
    assert.match(
      unprivileged,
      new RegExp(`\\| (#\\d )?${limit}\n.*&& false" exited with code 1: mount: permission denied`, 's'),
    )

    builder.docker('tag', images()[0] as string, `${registry}/private:9`)
    const failures: [step: string, cause: RegExp][] = [
      ['RUN dd if=/dev/zero of=/dev/null bs=400M count=1', /its limit is 128 MB\. Raise "build\.memory"/],
      ['COPY debug.log /', /no files that git or \.dockerignore ignores/],
      [`COPY --from=${registry}/private:9 / /`, /Cannot pull \S+private:9/],
      ['RUN --network=host true', /Dockerfile:\d: .*--network=host.*Remove the option/],
      ['RUN --security=insecure true', /Dockerfile:\d: .*--security=insecure.*Remove the option/],
      ['ADD http://127.0.0.1:8000/page /', /connection refused/],
    ]
    for (const [step, cause] of failures)
      await assert.rejects(deploy({ inline: `FROM ${base}\nVOLUME /data\n${step}` }), cause)
    assert.match(await page(), / second\n/)
  })

  /** The first step can be reused. The second prints the secret, and fails with its length and the number of runs that the cache mount has seen. */
  const counting = withStep(
    'RUN --mount=type=secret,id=token --mount=type=secret,id=npm-token cat /run/secrets/* >/TOKEN; true\n' +
      'RUN --mount=type=cache,target=/c cat /TOKEN; echo; echo >>/c/runs; echo $(wc -c </TOKEN) bytes, run $(wc -l </c/runs) && false',
  )
  const withToken = { build: { label: { node: 'builder' }, secrets: ['TOKEN'] } }

  await t.test('a step gets the current value of a secret, which the log hides', async () => {
    for (const value of [TOKEN, `${TOKEN}-2`]) {
      await setToken(value)
      const output = await deploy(counting, withToken).catch(String)
      assert.match(output, new RegExp(`&& false" exited with code 1: .*\\b${value.length} bytes, run 1`))
      assert.ok(!output.includes(TOKEN), output)
    }
  })

  await t.test('a cache mount outlasts a build, but not a reboot', async () => {
    await assert.rejects(deploy(counting, withToken), /bytes, run 2/)
    for (const file of globSync('**/builds/*/boot', { cwd })) writeFileSync(join(cwd, file), 'an earlier boot')
    await assert.rejects(deploy(counting, withToken), /bytes, run 1/)
  })

  await t.test("another project's equal steps get no secret, no layer made with it, and no cache mount", async () => {
    await assert.rejects(deploy(counting, {}, '--name', 'other'), /Add NPM_TOKEN to "build\.secrets".* 0 bytes, run 1/s)
    await assert.rejects(deploy(counting, withToken, '--name', 'other'), /other\/TOKEN/)
  })

  await t.test("a secret build argument of fly.toml reaches its step after p2p init's advice", async () => {
    const app = join(cwd, 'fly')
    await writeFolder(app, { Dockerfile: `FROM ${base}`, 'fly.toml': '[build.args]\nNPM_TOKEN = "old"\nMODE = "slim"' })
    const run = p2pRunner({ cwd: app, includesStderr: true })
    await run('login', '--credential-file', cluster.operatorFile)
    const advice = await run('init', 'fly', '--from', '.')

    const [step] = /RUN --mount.*&&/.exec(advice) ?? assert.fail(advice)
    await writeFolder(app, {
      Dockerfile: `FROM ${base}\nARG MODE\n${step} echo "$MODE \${#NPM_TOKEN}" && false\nCMD ["true"]`,
    })
    await p2p(['secrets', 'set', 'fly/NPM_TOKEN'], { cwd: app, input: TOKEN })
    await assert.rejects(run('deploy'), new RegExp(`slim ${TOKEN.length}`))
  })

  await t.test('a generated Dockerfile and context give the same files as docker build', async () => {
    const generated = join(cwd, 'generated')
    writeGeneratedBuild(generated, `${registry}/base@${digest}`, isCurrent)
    const settings = { label: { node: 'builder' }, env: { WORD: 'a "word"' }, secrets: { token: 'site/TOKEN' } }
    const app = { path: '.', build: settings, grant: ['net'], 'healthy-for': '0s' }
    writeFileSync(join(generated, 'p2p.yaml'), stringify({ name: 'generated', services: { app } }))
    writeFileSync(join(cwd, 'token'), TOKEN)
    await setToken(TOKEN)
    await run('deploy', 'generated')
    const options = ['--secret=id=token,src=token', '--build-arg=WORD=a "word"', '--network=host', '--tag=by-hand']
    const variables = { ...process.env, DOCKER_BUILDKIT: '1', DOCKER_HOST: `unix://${builder.socketPath}` }
    await promisify(execFile)('/usr/bin/docker', ['build', ...options, generated], { cwd, env: variables })
    const expected = builder.docker('run', '--rm', 'by-hand', 'sh', '-c', DESCRIBE)
    for (const kind of [/ -> /, /😀/, /\d 755 0:0/, / 750 7:8/, /downloaded/]) assert.match(expected, kind)
    assert.equal((await p2pRunner({ cwd })('exec', 'generated-app', '--', 'sh', '-c', DESCRIBE)).trim(), expected)
  })

  await t.test('a build has limits and its own network, and a cancel ends its step', async () => {
    writeFileSync(join(folder, 'Dockerfile'), `FROM ${base}\nVOLUME /data\nEXPOSE 8000\nRUN sleep 601`)
    assert.match(
      await deploy({}, { container: undefined, grant: ['net'] }, '--detach'),
      /Port http is 8000 in the container/,
    )
    const isRunning = async (): Promise<boolean> => /^sleep 601/m.test(String(execFileSync('ps', ['-eo', 'args'])))
    await eventually(isRunning, Boolean)
    const [{ HostConfig }] = JSON.parse(builder.docker('inspect', builder.docker('ps', '--quiet', '--latest')))
    const Memory = isCurrent ? 2 ** 28 : 2 ** 27
    assert.partialDeepStrictEqual(HostConfig, { Memory, MemorySwap: Memory, CpuShares: 256, Privileged: false })
    assert.match(HostConfig.NetworkMode, /^p2p_\.build-/)
    const [{ id }] = JSON.parse(await p2pRunner({ cwd })('operations', '-o', 'json'))
    await run('operations', 'cancel', String(id))
    await eventually(isRunning, (is) => !is)
  })

  await t.test(
    "Compose's build goes to a node if this machine has no engine",
    { skip: !isCurrent && 'no Compose' },
    async () => {
      const services = { app: { build: { context: '../site', ...build, args: { GREETING: 'Compose' } } } }
      await writeFolder(join(cwd, 'pushed'), { 'compose.yaml': JSON.stringify({ services }) })
      const flags = ['--grant', 'net', '--label', 'node=builder', '--healthy-for', '0s']
      const output = await run('deploy', 'pushed/compose.yaml', ...flags)
      assert.match(
        output,
        /A node will build the image of pushed-app, because the engine of docker is not running here/,
      )
      // Another project has just built the same steps.
      assert.doesNotMatch(output, cached)
      assert.match(await run('exec', 'pushed-app', '--', 'cat', '/www/index.html'), /Compose from linux/)
    },
  )

  await t.test('the classic builder takes over where BuildKit cannot start', async () => {
    execFileSync('mount', ['--bind', '/usr/bin/false', '/usr/sbin/dockerd'])
    writeFileSync(join(folder, 'page.txt'), 'third')
    assert.match(await deploy(build), /Using Docker's classic builder, because/)
    assert.match(await page(), / third\n/)
    await assert.rejects(deploy(withStep('')), /Dockerfile:2: COPY --chmod needs BuildKit, which cannot run here/)
    // Only the classic builder uses the engine's own socket, whose response to a failed build ends late.
    await assert.rejects(deploy({ inline: `FROM ${base}\nVOLUME /data\nRUN false` }), /code:? 1\b/)
    execFileSync('umount', ['/usr/sbin/dockerd'])
  })

  await t.test('a build that fills the disk is stopped, and its cache is removed', async () => {
    const steps = withStep('RUN for n in $(seq 400); do head -c 4000000 /dev/zero >/$n; sleep 0.02; done')
    await assert.rejects(deploy(steps), /the disk is almost full.*Free up space/)
    const freeShare = async ({ bfree, blocks } = statfsSync(disk)): Promise<number> => bfree / blocks
    await eventually(
      () => freeShare(),
      (share) => share > 0.5,
    )
    assert.match(await page(), / third\n/)
  })

  for (const node of Object.values(cluster.nodes).reverse()) await node.stop()
  assert.equal(builder.docker('ps', '--all', '--quiet', '--filter=name=p2p-builder'), '')
  await Promise.all([builder.stop(), runner.stop()])
})

import assert from 'node:assert/strict'
import { chmodSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import type { TestEngine } from './engine.ts'
import { eventually, p2p, p2pRunner } from './node-process.ts'

interface Setting {
  /** The user is signed in there. */
  cwd: string
  /** The engines of the node `builder` and of the coordinator. */
  builder: TestEngine
  runner: TestEngine
  /** It has BusyBox under the tag 1 of any name. */
  registry: string
}

/** Deploys Dockerfiles from a machine without an engine. They are built on one node, and run on another. */
export async function checkNodeBuilds(t: TestContext, { cwd, builder, runner, registry }: Setting): Promise<void> {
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

  await t.test('with its target, arguments and ignore file, for another node', async () => {
    const output = await deploy(build)
    assert.match(output, /\/data is kept.*Building site-web on builder.*\| Step \d+\/\d+ : WORKDIR/s)
    assert.match(await page(), /^generate link mounted page\.txt first\nHello from linux\n/)
    assert.match(await page('mounted/note.txt'), /^mounted/)
    assert.match(runner.docker('ps', '--format', '{{.Names}}'), /site-web/)
    assert.equal(builder.docker('ps', '--all', '--quiet'), '')
  })

  await t.test('an equal source builds nothing, and a change reuses steps and leaves no old ones', async () => {
    const output = await deploy(build)
    assert.match(output, /Keeping the \S+\/base:1/)
    assert.doesNotMatch(output, /Building/)
    const before = images()
    writeFileSync(join(folder, 'page.txt'), 'second')
    assert.match(await deploy(build), /WORKDIR \/source\n.*Using cache/)
    assert.match(await page(), / second\n/)
    assert.equal(images().length, before.length)
  })

  await t.test('a failure names its cause, and changes nothing', async () => {
    builder.docker('tag', images()[0] as string, `${registry}/private:9`)
    const failures: [step: string, cause: RegExp][] = [
      ['RUN echo written && false', /\| written\n.*returned a non-zero code: 1/s],
      ['RUN dd if=/dev/zero of=/dev/null bs=300M count=1', /its limit is 128 MB\. Raise "build\.memory"/],
      ['COPY debug.log /', /no files that git or \.dockerignore ignores/],
      [`COPY --from=${registry}/private:9 / /`, /Cannot pull \S+private:9/],
    ]
    for (const [step, cause] of failures)
      await assert.rejects(deploy({ inline: `FROM ${base}\nVOLUME /data\n${step}` }), cause)
    assert.match(await page(), / second\n/)
  })

  await t.test('a step is a container with limits and its own network, and a cancel removes it', async () => {
    writeFileSync(join(folder, 'Dockerfile'), `FROM ${base}\nVOLUME /data\nEXPOSE 8000\nRUN sleep 600`)
    assert.match(
      await deploy({}, { container: undefined, grant: ['net'] }, '--detach'),
      /Port http is 8000 in the container/,
    )
    const containers = async (): Promise<string> => builder.docker('ps', '--quiet')
    const [{ HostConfig, Mounts }] = JSON.parse(builder.docker('inspect', await eventually(containers, Boolean)))
    assert.partialDeepStrictEqual(HostConfig, { Memory: 2 ** 27, MemorySwap: 2 ** 27, CpuShares: 2, Privileged: false })
    assert.match(HostConfig.NetworkMode, /^p2p_\.build-/)
    assert.ok(Mounts.every(({ Type }: { Type: string }) => Type === 'volume'))
    const [{ id }] = JSON.parse(await p2pRunner({ cwd })('operations', '-o', 'json'))
    await run('operations', 'cancel', String(id))
    await eventually(containers, (all) => all === '')
  })

  await t.test("Compose's build goes to a node if this machine has no engine", async () => {
    const services = { app: { build: { context: '../site', ...build, args: { GREETING: 'Compose' } } } }
    await writeFolder(join(cwd, 'pushed'), { 'compose.yaml': JSON.stringify({ services }) })
    const flags = ['--grant', 'net', '--label', 'node=builder', '--healthy-for', '0s']
    const output = await run('deploy', 'pushed/compose.yaml', ...flags)
    assert.match(output, /A node will build the image of pushed-app, because the engine of docker is not running here/)
    // Another project has just built the same steps.
    assert.match(output, /WORKDIR \/source\n.*\| Step/)
    assert.match(await run('exec', 'pushed-app', '--', 'cat', '/www/index.html'), /Compose from linux/)
  })
}

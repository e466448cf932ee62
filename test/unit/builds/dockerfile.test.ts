import assert from 'node:assert/strict'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { imageSource } from '../../../src/builds/dockerfile/image-source.ts'
import { forBuildKit } from '../../../src/builds/dockerfile/for-buildkit.ts'
import { forClassicBuilder } from '../../../src/builds/dockerfile/for-classic-builder.ts'
import { planDockerfile } from '../../../src/builds/dockerfile/stages.ts'
import { parseImageConfig } from '../../../src/bundles/index.ts'
import { commitFolder } from '../../support/git-repository.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

const platform = 'linux/arm64'
const BASES: Record<string, object> = {
  postgres: { Env: ['PGDATA=/pg'], Volumes: { '/pg': {} }, ExposedPorts: { '5432/tcp': {} }, Shell: ['bash', '-c'] },
  triggers: { OnBuild: ['COPY --from=other / /'] },
}

function configOf(name: string): string {
  return JSON.stringify({ os: 'linux', architecture: 'arm64', rootfs: {}, config: BASES[name] })
}

function plan(text: string, args: Record<string, string> = {}, target?: string) {
  const baseOf = async (name: string) => ({ tag: `<${name}>`, config: parseImageConfig(configOf(name)) })
  return planDockerfile({ name: 'Dockerfile', text, target, platform }, { args, baseOf })
}

async function translate(...args: Parameters<typeof plan>): Promise<string> {
  return forClassicBuilder(await plan(...args), 'own')
}

async function linesOf(...args: Parameters<typeof translate>): Promise<string[]> {
  return (await translate(...args)).trimEnd().split('\n').slice(1)
}

test('names only its own stages and base images, and drops the stages that the target does not need', async () => {
  const text = [
    'ARG VERSION=20',
    `from node:\${VERSION}-$TARGETARCH as Build`,
    'FROM unused',
    'FROM scratch AS final',
    'COPY --from=build --link --chown="1:1" /a /b /c/',
    'COPY --from=0 ["/d e", "/f"]',
    'COPY --from=tools:1 /uv /bin/',
    'FROM later',
  ].join('\r\n')
  assert.deepEqual(await linesOf(text, { VERSION: '22' }, 'final'), [
    'ARG VERSION=20',
    'FROM <node:22-arm64> AS p2p-stage-1',
    'LABEL own=',
    'FROM scratch AS p2p-stage-3',
    'LABEL own=',
    'COPY --from=p2p-stage-1 --chown=1:1 [".//a",".//b","/c/"]',
    'COPY --from=p2p-stage-1 [".//d e","/f"]',
    'COPY --from=<tools:1> [".//uv","/bin/"]',
  ])
})

test('writes each command in the exec form, and replaces mounts', async () => {
  const text = `FROM postgres
RUN one \\
  # a comment

  && two
RUN --mount=type=cache,target=/cache --mount=source=lock,target=lock ["three"]
SHELL ["sh", "-ec"]
RUN <<-EOF
\tFROM other
\tEOF
RUN cat <<'EOF' >file
$A
EOF
ADD $SOURCE /`
  assert.deepEqual((await linesOf(text)).slice(2), [
    'RUN ["bash","-c","one   && two"]',
    'COPY ["./lock","lock"]',
    'RUN ["three"]',
    'SHELL ["sh", "-ec"]',
    'RUN ["sh","-ec","FROM other"]',
    `RUN ["sh","-ec","cat <<'EOF' >file\\n$A\\nEOF"]`,
    'ADD ["./$SOURCE","/"]',
  ])
})

test("foresees the image's ports, volumes and health check", async () => {
  const text = `ARG PORT=80
FROM postgres AS first
ENV A="/a b" B=$PGDATA/b
ENV OLD /old style
FROM first
ARG PORT UDP=1
EXPOSE $PORT 7-8/UDP
VOLUME ["$A", "\${C:-$B}", "\${UDP:+/set}", "$OLD"]
HEALTHCHECK --interval=1m30s --start-interval=1s --retries=2 CMD true`
  const { declared } = await plan(text)
  assert.deepEqual(Object.keys(declared.ExposedPorts ?? {}), ['5432/tcp', '80/tcp', '7/udp', '8/udp'])
  assert.deepEqual(Object.keys(declared.Volumes ?? {}), ['/pg', '/a b', '/pg/b', '/set', '/old style'])
  assert.partialDeepStrictEqual(declared.Healthcheck, { Test: ['CMD-SHELL', 'true'], Interval: 9e10, Retries: 2 })
})

test('the classic builder refuses what would need more power than a container has, and names the line', async () => {
  const refused: [step: string, cause: RegExp][] = [
    ['RUN --network=host true', /RUN --network=host/],
    ['RUN --security=insecure true', /RUN --security=insecure/],
    ['RUN --mount=type=ssh true', /type=ssh/],
    ['RUN --mount=type=secret,id=a true', /type=secret/],
    ['ADD https://example.test/file /', /ADD with a URL needs BuildKit/],
    [`ADD \${A:-https}://example.test/file /`, /ADD with a URL/],
    ['ADD --from=other / /', /ADD --from/],
    ['COPY --chown="1 --from=other" / /', /COPY --chown/],
    ['COPY --from=$OTHER / /', /not the name of an image/],
    ['COPY --chmod=755 a /', /--chmod needs BuildKit/],
    ['ONBUILD RUN true', /ONBUILD/],
    ['FROM triggers', /triggers, which has ONBUILD/],
    ['FROM --platform=linux/amd64 base', /linux\/amd64 for linux\/arm64/],
    ['INCLUDE other', /unknown instruction INCLUDE/],
  ]
  for (const [step, cause] of refused)
    await assert.rejects(translate(`FROM base\n${step}`), { message: new RegExp(`^Dockerfile:2: .*${cause.source}`) })
  await assert.rejects(translate('# syntax=other/frontend\nFROM base'), /the syntax other\/frontend/)
  await assert.rejects(translate('FROM base AS a\nCOPY --from=a / /'), /depends on itself/)
  await assert.rejects(translate('FROM base', {}, 'test'), /no stage test/)
})

test('BuildKit gets each instruction on its line, with the tags of its images, and no other syntax', async () => {
  const text = `# syntax=docker/dockerfile:1
FROM base@sha256:1 AS first
RUN --mount=from=tools,target="/a b" one \\
  two
FROM unused
FROM first
COPY --link --chmod=755 <<EOF /file
FROM other
EOF`
  assert.deepEqual(forBuildKit(await plan(text), true).split('\n'), [
    '',
    'FROM <base@sha256:1> AS p2p-stage-1',
    'RUN --mount="from=<tools>,target=/a b" one   two',
    '',
    '',
    'FROM p2p-stage-1 AS p2p-stage-3',
    ...text.split('\n').slice(-3),
    '',
  ])
  await assert.rejects(plan('FROM base', { BUILDKIT_SYNTAX: 'other' }), /BUILDKIT_SYNTAX/)
})

test('an earlier BuildKit mounts no subfolder of a cache', async () => {
  const write = async (step: string): Promise<string> => forBuildKit(await plan(`FROM base\n${step}`), false)
  const mounts = ['type=cache,source=a', 'SRC=a,TYPE="cache"', 'type=$T,source=a', 'type=ca\\che,source=a']
  for (const step of [
    ...mounts.map((each) => `RUN --mount=${each},target=/a true`),
    'ONBUILD RUN true',
    'FROM triggers',
    'RUN <<A\nA',
  ])
    await assert.rejects(write(step), /Dockerfile:2: .* needs Docker 26/, step)
  assert.match(await write('RUN --mount=type=cache,target=/a --mount=type=secret,id=b true'), /id=b true/)
})

test('the context has what neither git nor .dockerignore ignores, and no link that leaves it', async (t) => {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, { Dockerfile: 'FROM base', '.dockerignore': '*.md\n!kept.md\n.*', '.gitignore': 'dist' })
  commitFolder(folder)
  await writeFolder(folder, { 'kept.md': '', 'other.md': '', 'dist/old.js': '', 'production.vars': '' })
  const reserved = [{ path: join(folder, 'production.vars'), hasVariables: true }]
  const storeBase = async (name: string) => ({ config: configOf(name), layers: [] })
  const sourceOf = (build: object) => imageSource(build, { folder, platform, reserved, storeBase })
  const { files, bases } = await sourceOf({ secrets: {}, network: 'default' })
  assert.deepEqual(
    files.map(({ path }) => path),
    ['.p2p/context/Dockerfile', '.p2p/context/kept.md', '.p2p/context.json'],
  )
  assert.equal(bases[0]?.name, 'base')
  for (const build of [{ network: 'host' }, { ssh: ['default'] }, { contexts: { a: '..' } }, { cacheFrom: ['other'] }])
    await assert.rejects(sourceOf(build), /is a build option that a node does not support/)
  await assert.rejects(sourceOf({ dockerfile: 'missing' }), /"missing" cannot be read/)
  symlinkSync('..', join(folder, 'up'))
  await assert.rejects(sourceOf({}), /"up" is a symbolic link that leaves the folder/)
})

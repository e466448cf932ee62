import assert from 'node:assert/strict'
import { createReadStream, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { prepareContext } from '../../../src/builds/dockerfile/build-tasks.ts'
import { imageSource } from '../../../src/builds/dockerfile/image-source.ts'
import { NO_PERMISSIONS } from '../../../src/bundles/index.ts'
import { pullFailed } from '../../../src/builds/registry/image-reference.ts'
import { packForBuild } from '../../../src/project-file/project/pack-for-build.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

interface Situation {
  node?: object
  deployed?: { service: string; container?: object }
  manifest?: Record<string, unknown>
  build?: object
  pullError?: Error
  files?: Record<string, string>
}

/** @returns the kind of a Flask app's bundle, and its notes */
async function formIn(
  t: TestContext,
  { node, deployed, manifest = {}, build = {}, pullError, files }: Situation,
): Promise<string> {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, {
    'app.py': 'app = Flask(__name__)',
    'requirements.txt': 'flask',
    '.python-version': '3.12',
    ...files,
  })
  const metadata = { labels: { engine: 'linux/amd64' }, runtimes: { python: '3.12' }, ...node }
  const lists = {
    nodes: [{ node_id: 'w1', status: 'alive', metadata }],
    deployments: deployed ? [{ deployment: { ...deployed, artifact: 'a' } }] : [],
    artifacts: [{ ...deployed, digest: 'a' }],
  }
  const session = { call: async () => lists } as unknown as Session
  const image = { config: '{"os":"linux","architecture":"amd64","rootfs":{}}', isJob: false, upload: async () => [] }
  const packed = await packForBuild(
    { session, folder, build, variables: [], labels: {}, siblings: ['worker'] },
    join(temporaryDirectory(t), 'bundle'),
    {
      name: 'web',
      project: { manifest, listens: true, hasHosts: true, permissions: NO_PERMISSIONS, volumes: [] },
      imageOf: async () => (pullError ? Promise.reject(pullError) : image),
    },
  )
  return `${packed.manifest.kind}: ${packed.notes?.join('. ')}`
}

test('a new service gets a generated Dockerfile where it can, and a deployed one keeps its form', async (t) => {
  const pullError = pullFailed('python:3.12', 'no route', { isUnreachable: true })
  const container = { service: 'web', container: {} }
  const unused = { files: { Dockerfile: 'FROM a' }, build: { dockerfile: false } }
  const outcomes: [Situation, RegExp][] = [
    [{}, /^container: .*Python 3\.12/],
    [{ manifest: { container: false } }, /^exec/],
    [unused, /^container: .*generated Dockerfile/],
    [{ ...unused, node: { labels: {} } }, /^exec: .*no container engine/],
    [{ ...unused, manifest: { container: { build: {} } } }, /Error: "build\.dockerfile" is false/],
    [{ manifest: { user: 'www-data' } }, /^exec: .*because it has "user"/],
    [{ node: { labels: {} } }, /^exec: .*no container engine/],
    [{ deployed: { service: 'web' } }, /^exec: .*set "container: \{\}"/],
    [{ deployed: { service: 'worker' } }, /^exec/],
    [{ deployed: { service: 'web' }, manifest: { container: {} } }, /^container/],
    [{ deployed: container, manifest: { files: ['.'] } }, /Error: web is a container, so it cannot have "files"/],
    [{ pullError }, /^exec: Warning: .*no route/],
    [{ pullError, deployed: container }, /Error: Cannot pull/],
    [{ pullError, node: { runtimes: {} } }, /Error: Cannot pull/],
    [{ pullError: pullFailed('python:3.12', 'no such tag') }, /Error: .*no such tag.*\.python-version/],
    [
      { pullError: pullFailed('python:3.12', '', { isMissing: true }) },
      /Python 3\.12 has no official image .* version in \.python-version$/,
    ],
    [
      { node: { labels: {} }, build: { packages: ['ffmpeg'] } },
      /Error: "build\.packages" is for a generated Dockerfile/,
    ],
  ]
  for (const [situation, expected] of outcomes) assert.match(await formIn(t, situation).catch(String), expected)
})

test('the source of a generated image does not depend on the variables', async (t) => {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, { 'app.py': 'app = Flask(__name__)', 'requirements.txt': 'flask' })
  const storeBase = async () => ({ config: '{"os":"linux","architecture":"amd64","rootfs":{}}', layers: [] })
  const pack = async (variables: string[]) => {
    const nodes = [{ node_id: 'w1', status: 'alive', metadata: { labels: { engine: 'linux/amd64' } } }]
    const session = { call: async () => ({ nodes, deployments: [] }) } as unknown as Session
    const file = join(temporaryDirectory(t), 'bundle')
    const packed = await packForBuild(
      { session, folder, build: { command: 'echo $MODEL' }, variables, labels: {}, siblings: [] },
      file,
      {
        name: 'web',
        project: { manifest: {}, listens: true, hasHosts: true, permissions: NO_PERMISSIONS, volumes: [] },
        async imageOf({ build = {} }) {
          const source = await imageSource(build, { folder, platform: 'linux/amd64', reserved: [], storeBase })
          return { config: source.config, source, isJob: false, upload: async () => [] }
        },
      },
    )
    return { ...packed, file }
  }
  const { digest, sizeBytes, build, file } = await pack(['MODEL'])
  assert.equal((await pack(['BANNER', 'MODEL'])).digest, digest)
  assert.deepEqual(build?.reads, ['*'])
  const work = temporaryDirectory(t)
  const request = { args: { MODEL: 'a', BANNER: 'b' }, label: 'a', tags: ['base'], isCurrent: true }
  await prepareContext(work, { content: createReadStream(file), digest, sizeBytes }, request)
  const { buildKit, classic } = JSON.parse(readFileSync(join(work, 'dockerfiles.json'), 'utf8'))
  for (const { text } of [buildKit, classic]) assert.match(text, /\nARG BANNER MODEL\n.*echo \$MODEL/s)
})

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { pack } from 'tar-stream'
import { ENGINE_LABEL } from '../../../src/base/cluster/member.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { prepareMembers } from '../../../src/project-file/project/prepare-members.ts'
import type { ProjectFileService, WantedService } from '../../../src/project-file/project/project.ts'
import { withSharedLists } from '../../../src/project-file/project/uploads.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { packImage } from '../../../src/builds/packing/pack-bundle.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { imageWith } from '../bundles/image/support.ts'

const LAYER = { diffId: 'a'.repeat(64), digest: 'b'.repeat(64), sizeBytes: 1 }
const DOCKER = `#!/bin/sh
echo "$1" >>"$HOME/calls"
case $1 in image) cat "$HOME/id" ;; save) cat "$HOME/image.tar" ;; esac
`

function rethrow(_member: ProjectFileService, error: unknown): never {
  throw error
}

test('an unchanged project needs no export, and no request for each service', async (t) => {
  const home = temporaryDirectory(t)
  const archive = pack()
  archive.entry({ name: 'config' }, imageWith({ Cmd: ['sh'] }, [LAYER]).config)
  archive.entry({ name: 'manifest.json' }, JSON.stringify([{ Config: 'config' }]))
  archive.finalize()
  writeFileSync(join(home, 'image.tar'), await buffer(archive))
  writeFileSync(join(home, 'docker'), DOCKER, { mode: 0o755 })
  const cli = {
    environment: { HOME: home, PATH: `${home}:${process.env['PATH']}` },
    workingDirectory: home,
    stderr: { write() {} },
    wallMs: () => 0,
    interruption: () => ({ signal: t.signal, dispose() {} }),
  } as unknown as CliContext
  const digests: string[] = []
  const layers = [{ diff_id: LAYER.diffId, digest: LAYER.digest, size_bytes: 1 }]
  const deploy = async (id: string) => {
    writeFileSync(join(home, 'id'), `${id} linux/amd64`)
    writeFileSync(join(home, 'calls'), '')
    const routes: string[] = []
    const everything = {
      nodes: [{ metadata: { labels: { [ENGINE_LABEL]: 'linux/amd64' } } }],
      deployments: digests.map((artifact) => ({ deployment: { artifact } })),
      artifacts: digests.map((digest) => ({ digest })),
      artifact: {},
      images: [],
      layers,
    }
    const call = async (route: string) => (routes.push(route), everything)
    const session = { call, events: assert.fail, open: assert.fail, at: assert.fail } as unknown as Session
    const members = ['web', 'api', 'worker'].map(
      (name): ProjectFileService => ({
        name,
        namesImage: true,
        async prepare(uploads) {
          const bundle = await uploads.upload({ job: true }, (file, shared) =>
            packImage('app:1', file, { ...shared, name }),
          )
          return { service: name, request: { artifact: bundle?.digest ?? '' } }
        },
      }),
    )
    const services = await prepareMembers(cli, withSharedLists(session, 'shop'), 'shop', members, rethrow)
    digests.push(...(services ?? []).map(({ request }) => request.artifact ?? ''))
    return { routes, exports: readFileSync(join(home, 'calls'), 'utf8').match(/^save$/gm)?.length ?? 0 }
  }
  assert.equal((await deploy('one')).exports, 1)
  const { routes, exports } = await deploy('one')
  assert.equal(exports, 0)
  assert.deepEqual(routes, [...new Set(routes)])
  assert.ok(!routes.includes('POST /api/artifacts'))
  assert.equal((await deploy('two')).exports, 1)
  layers.length = 0
  await assert.rejects(deploy('two'), /exported app:1 without its layer/)
  assert.match(readFileSync(join(home, 'calls'), 'utf8'), /^save$/m)
})

test('services with an image are prepared ahead, and are cancelled silently when an earlier one fails', async (t) => {
  let printed = ''
  const cli = {
    stderr: { write: (text: string) => (printed += text) },
    interruption: () => ({ signal: t.signal, dispose() {} }),
  } as unknown as CliContext
  const started: string[] = []
  const cacheStarted = Promise.withResolvers<void>()
  const member = (
    name: string,
    namesImage: boolean,
    work: (signal: AbortSignal) => Promise<unknown>,
  ): ProjectFileService => ({
    name,
    namesImage,
    async prepare(uploads): Promise<WantedService | undefined> {
      await uploads.upload({ job: true }, async (_file, { signal }) => {
        started.push(name)
        await work(signal)
        throw new Error(`${name} has failed`)
      })
      return undefined
    },
  })
  const members = [
    member('web', false, () => cacheStarted.promise),
    member('worker', false, async () => {}),
    member('cache', true, (signal) => (cacheStarted.resolve(), once(signal, 'abort'))),
  ]
  await assert.rejects(prepareMembers(cli, {} as Session, 'shop', members, rethrow), /web has failed/)
  assert.deepEqual(started.toSorted(), ['cache', 'web'])
  assert.equal(printed, '')
})

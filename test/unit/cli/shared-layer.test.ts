import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { silentLogger as log } from '../../../src/base/logging/log.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { uploadBundle } from '../../../src/client/session/upload-bundle.ts'
import { ArtifactRepository } from '../../../src/bundles/index.ts'
import { SimulatedRandom, simulatedSigner } from '../../../src/testing/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { never, world } from '../bundles/store/support.ts'
import { CLUSTER as cluster, COORDINATOR, chunksOf, sha256 } from '../bundles/archive/support.ts'

test('several deploys can upload the same layer at once', async (t) => {
  const here = world(1)
  const { clock } = here
  const store = await here.open()
  const repository = new ArtifactRepository({ store, signer: simulatedSigner(COORDINATOR), clock, log }, { cluster })
  const content = Buffer.from(new SimulatedRandom(1).bytes(2_000_000))
  const gzipped = gzipSync(content)
  const layer = { digest: sha256(gzipped), diffId: sha256(content), sizeBytes: gzipped.length }
  const file = join(temporaryDirectory(t), 'layer')
  writeFileSync(file, gzipped)
  const call = async (_route: string, { bytes, query }: { bytes?: Buffer; query?: { offset: string } }) => {
    if (!bytes) return repository.begin(layer)
    const status = await repository.append(layer.digest, Number(query?.offset), chunksOf(bytes))
    return status.offset === layer.sizeBytes ? repository.commit(layer.digest) : status
  }
  const upload = () =>
    uploadBundle({ call } as unknown as Session, {
      ...layer,
      file,
      signal: never,
      pause: () => nextTurn(),
      wallMs: () => 0,
      onProgress: () => {},
      onLost: assert.fail,
    })
  await Promise.all([upload(), upload(), upload()])
  assert.deepEqual(store.layer(layer.digest), layer)
})

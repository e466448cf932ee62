import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { randomInt } from '../../../../src/base/random.ts'
import { ArtifactRepository } from '../../../../src/bundles/store/artifact-repository.ts'
import { BundleFolders } from '../../../../src/bundles/archive/bundle-folders.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { MANY_FILES } from '../../../../src/bundles/archive/spare-folders.ts'
import { folderThreadUrl } from '../../../../src/platform/release-files.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { SimulatedRandom, simulatedSigner, simulatedVerifier } from '../../../../src/testing/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { never, readAll, world } from '../store/support.ts'
import { chunksOf, CLUSTER, COORDINATOR, sha256 } from './support.ts'
import { SEED } from '../../../support/seed.ts'

const VERSIONS = 4
/** Sizes at which a file is padded, read or decompressed in another way. */
const EDGE_SIZES = [0, 511, 512, 513, 65_535, 65_536, 600_000, 1_100_000]
const MODIFIED = new Date('2020-01-01')

/** Creates an app of random files. All have the same modification time, before and after every edit. */
function randomApp(folder: string, seed: number): { edit(): void } {
  const random = new SimulatedRandom(seed)
  const below = (bound: number): number => randomInt(random, bound)
  const paths: string[] = []
  let count = 0
  const write = (path: string, bytes: Uint8Array): void => {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, bytes)
    utimesSync(path, MODIFIED, MODIFIED)
  }
  const add = (bytes = random.bytes(below(1_500))): void => {
    const folders = Array.from({ length: below(4) }, () => `folder-${below(4)}`)
    const path = join(folder, ...folders, `${['a', 'größe ', 'long'.repeat(20)][below(3)]}${count++}.dat`)
    paths.push(path)
    write(path, bytes)
  }
  const remove = (path: string): void => {
    paths.splice(paths.indexOf(path), 1)
    rmSync(path)
  }
  const flipBit = (path: string): void => {
    const bytes = readFileSync(path)
    const at = below(bytes.length)
    if (bytes.length > 0) write(path, bytes.with(at, (bytes[at] as number) ^ 1))
  }
  const edits: ((path: string) => void)[] = [
    flipBit,
    remove,
    () => add(),
    (path) => write(path, random.bytes(below(70_000))),
    (path) => chmodSync(path, statSync(path).mode ^ 0o100),
    (path) => {
      add(readFileSync(path))
      remove(path)
    },
    (path) => {
      remove(path)
      write(join(path, 'was-a-file'), random.bytes(9))
    },
    () => flipBit(paths[below(EDGE_SIZES.length)] as string),
  ]
  for (const size of EDGE_SIZES) add(random.bytes(size))
  while (paths.length < MANY_FILES + 50) add()
  write(join(folder, 'manifest.json'), Buffer.from('{"name":"app","exec":{"command":"node"}}'))
  return {
    edit() {
      for (const edit of edits) edit(paths[below(paths.length)] as string)
    },
  }
}

/** Returns the checksum and the executable bit of each file, by path. */
function filesIn(folder: string): Record<string, string> {
  const found: Record<string, string> = {}
  for (const path of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const facts = statSync(join(folder, path))
    if (!facts.isFile() || path === 'p2p-bundle.json') continue
    found[path.replaceAll(sep, '/')] = `${sha256(readFileSync(join(folder, path)))} ${facts.mode & 0o100}`
  }
  return found
}

test(`after random edits, a patch and a spare copy give the same files as a complete bundle and tar (seed ${SEED})`, {
  skip: process.platform === 'win32',
}, async (t) => {
  const top = temporaryDirectory(t)
  const source = join(top, 'app')
  const app = randomApp(source, SEED)
  const w = world(SEED)
  const store = await w.open()
  const repository = new ArtifactRepository(
    { store, signer: simulatedSigner(COORDINATOR), clock: w.clock, log: silentLogger },
    { cluster: CLUSTER },
  )
  const folders = new BundleFolders(
    { files: systemFiles, verifier: simulatedVerifier, log: silentLogger },
    { directory: join(top, 'bundles'), cluster: CLUSTER, threadUrl: folderThreadUrl() },
  )
  await folders.start(never)
  const deployed = new Map<string, Record<string, string>>()
  try {
    for (let version = 0; version < VERSIONS; version++, app.edit()) {
      const sent = join(top, `sent-${version}`)
      const whole = join(top, `whole-${version}`)
      const packed = await packBundle(source, sent, { baseOf: (service) => repository.findBase(service) })
      assert.equal(packed.patch !== undefined, version > 0)
      await repository.begin(packed)
      await repository.append(packed.digest, 0, chunksOf(readFileSync(sent)))
      const { artifact } = await repository.commit(packed.digest)
      const { digest } = await packBundle(source, whole)
      assert.equal(artifact?.digest, digest)

      const expected = filesIn(source)
      const extracted = join(top, `tar-${version}`)
      mkdirSync(extracted)
      execFileSync('tar', ['xzf', '-', '-C', extracted], { input: await readAll(store.read(digest)) })
      assert.deepEqual(filesIn(extracted), expected)

      const statement = repository.sign(digest)
      assert.ok(statement)
      const { folder } = await folders.unpack(statement, store.read(digest), never, {
        readAgain: (signal) => store.read(digest, 0, signal),
      })
      deployed.set(folder, expected)
    }
    assert.equal(deployed.size, VERSIONS)
    for (const [folder, expected] of deployed) assert.deepEqual(filesIn(folder), expected)
  } finally {
    await folders.stop()
  }
})

test('fails, and leaves no bundle, if a file changes after it was hashed', async (t) => {
  const top = temporaryDirectory(t)
  const source = join(top, 'app')
  const output = join(top, 'bundle')
  randomApp(source, SEED)
  const path = join(source, 'folder-2.txt')
  writeFileSync(path, 'one')
  const onProgress = (fraction: number): void => {
    // Hashing accounts for the first quarter.
    if (fraction === 0.25) writeFileSync(path, 'two')
  }
  await assert.rejects(packBundle(source, output, { onProgress }), {
    details: { reason: 'changed', entry: '"folder-2.txt"' },
  })
  assert.deepEqual(readdirSync(top), ['app'])
})

import assert from 'node:assert/strict'
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import type { DataMove } from '../../../../src/deploy/contract/deployment.ts'
import type { DataPosition } from '../../../../src/data/directories/data-stream.ts'
import { createServiceData, installationId, type ServiceData } from '../../../../src/data/index.ts'
import { systemFiles, systemRandom } from '../../../../src/platform/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const MOVE: DataMove = { id: '7', from: 'n1', to: 'n2', state: 'copying', sizeBytes: 0 }
const LARGE = Buffer.alloc(700_000, 'ledger ')

/** The data directory of one service on a node. */
function node(t: TestContext): {
  data: ServiceData
  directory: string
  write: (path: string, text?: string | Buffer) => void
} {
  const root = temporaryDirectory(t, 'p2p-moved-')
  const directory = join(root, 'wiki', 'data')
  mkdirSync(directory, { recursive: true })
  return {
    data: createServiceData({ files: systemFiles }, { directoryOf: () => directory }),
    directory,
    write(path, text = path) {
      mkdirSync(dirname(join(directory, path)), { recursive: true })
      writeFileSync(join(directory, path), text)
    },
  }
}

/** Returns a directory's file contents and link targets by path. */
function tree(root: string): Record<string, string> {
  const entries = readdirSync(root, { recursive: true, encoding: 'utf8' }).sort()
  return Object.fromEntries(
    entries.map((path) => {
      const facts = lstatSync(join(root, path))
      if (facts.isDirectory()) return [path, '/']
      return [
        path,
        facts.isSymbolicLink() ? `-> ${readlinkSync(join(root, path))}` : readFileSync(join(root, path), 'latin1'),
      ]
    }),
  )
}

/** Yields `count` items, then simulates a dropped connection. */
async function* upTo(items: AsyncIterable<unknown>, count: number): AsyncGenerator {
  let left = count
  for await (const item of items) {
    if (left-- === 0) throw new Error('the connection broke')
    yield item instanceof Uint8Array ? item : JSON.parse(JSON.stringify(item))
  }
}

test('transfers data intact wherever the connection drops', async (t) => {
  const from = node(t)
  for (const path of ['a/b/c.txt', 'a.txt', 'a/empty', 'z']) from.write(path)
  from.write('a/ledger.db', LARGE)
  from.write('a/empty', '')
  mkdirSync(join(from.directory, 'hollow'))
  symlinkSync('a/ledger.db', join(from.directory, 'latest'))
  chmodSync(join(from.directory, 'a.txt'), 0o640)
  const before = tree(from.directory)
  const { sizeBytes } = await from.data.measure('wiki')
  await from.data.setAside('wiki', MOVE)
  assert.deepEqual(existsSync(from.directory), false)

  for (let count = 0; ; count++) {
    const to = node(t)
    to.write('left from another time')
    const positions: DataPosition[] = []
    let arrived = 0
    const receive = (limit: number): Promise<void> =>
      to.data.receive(
        'wiki',
        { ...MOVE, sizeBytes },
        async (position) => {
          positions.push(position)
          return upTo(from.data.send('wiki', MOVE, position), limit)
        },
        (bytes) => (arrived = bytes),
      )
    const hasBroken = await receive(count).then(
      () => false,
      (error: Error) => /broke/.test(error.message),
    )
    if (hasBroken) await receive(Number.POSITIVE_INFINITY)
    assert.deepEqual(tree(to.directory), before)
    assert.equal(lstatSync(join(to.directory, 'a.txt')).mode & 0o777, 0o640)
    assert.equal(arrived, sizeBytes)
    assert.deepEqual(tree(join(to.directory, '../data-replaced')), {
      'left from another time': 'left from another time',
    })
    if (hasBroken) continue
    assert.ok(count > 15, 'the connection dropped at every earlier item')
    break
  }
  await from.data.takeBack('wiki', MOVE)
  assert.deepEqual(tree(from.directory), before)
})

test('never writes outside the directory, and refetches files corrupted in transit', async (t) => {
  const to = node(t)
  const receive = (...items: unknown[]): Promise<void> =>
    to.data.receive(
      'wiki',
      MOVE,
      async () =>
        (async function* () {
          yield* items
        })(),
      () => {},
    )
  const outside = join(to.directory, '../../stolen')
  const file = (path: string) => ({ entry: { kind: 'file', path, mode: 0o600, sizeBytes: 1, modifiedMs: 0 } })
  for (const path of ['../../stolen', '/etc/stolen', 'a/../../../stolen', 'nowhere/x']) {
    await assert.rejects(receive(file(path), Buffer.from('x')), { code: 'P2P_DEPLOY_INVALID' })
  }
  const link = { entry: { kind: 'link', path: 'way', target: dirname(outside) } }
  await assert.rejects(receive(link, file('way/stolen'), Buffer.from('x')), { code: 'P2P_DEPLOY_INVALID' })
  assert.equal(existsSync(outside), false)
  await to.data.discard('wiki')
  await assert.rejects(receive(file('x'), Buffer.from('x'), { sha256: 'another' }), {
    code: 'P2P_ARTIFACT_DIGEST_MISMATCH',
  })
  const { sha256 } = { sha256: '2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881' }
  await receive(file('x'), Buffer.from('x'), { sha256 }, { entries: 1 })
  assert.deepEqual(tree(to.directory), { x: 'x' })
})

test('does not resume from the leftovers of another move', async (t) => {
  const from = node(t)
  const to = node(t)
  for (const path of ['a', 'b']) from.write(path)
  for (const path of ['a', 'b']) to.write(`../data-arriving-6/${path}`, 'x')
  await from.data.setAside('wiki', MOVE)
  await to.data.receive(
    'wiki',
    MOVE,
    async (position) => from.data.send('wiki', MOVE, position),
    () => {},
  )
  assert.deepEqual([tree(to.directory), readdirSync(dirname(to.directory))], [{ a: 'a', b: 'b' }, ['data']])
})

test('rejects a hard link to a file outside the directory', async (t) => {
  const to = node(t)
  to.write('../secret')
  const link = { entry: { kind: 'link', path: 'up', target: '..' } }
  for (const target of ['../secret', 'up/secret', 'up']) {
    const items = Readable.from([{ format: 2 }, link, { entry: { kind: 'hardlink', path: 'x', target } }])
    await assert.rejects(
      to.data.receive(
        'wiki',
        MOVE,
        async () => items,
        () => {},
      ),
      /is not a valid path inside the data directory|is not a file/,
    )
    await to.data.discard('wiki')
  }
})

test('rejects data that does not fit before fetching it, stating both sizes', async (t) => {
  const to = node(t)
  const receiving = to.data.receive(
    'wiki',
    { ...MOVE, sizeBytes: 2 ** 60 },
    () => assert.fail('the data must not be requested'),
    () => {},
  )
  await assert.rejects(receiving, {
    code: 'P2P_ARTIFACT_NO_ROOM',
    message: /needs 1048576\.0 TiB, but this node has only .* free/,
  })
})

test('ignores file system directories when checking whether a service has data', async (t) => {
  const { data, directory, write } = node(t)
  assert.equal(await data.has('wiki'), false)
  mkdirSync(join(directory, 'lost+found'))
  assert.equal(await data.has('wiki'), false)
  write('page')
  assert.equal(await data.has('wiki'), true)
  rmSync(directory, { recursive: true })
  assert.equal(await data.has('wiki'), false)
})

test('keeps the installation ID stable and regenerates a partially written ID', async (t) => {
  const { directory } = node(t)
  const file = join(directory, 'state', 'id')
  const read = (): Promise<string> => installationId({ files: systemFiles, random: systemRandom }, file)
  const first = await read()
  assert.match(first, /^[0-9a-f]{32}$/)
  assert.equal(await read(), first)
  writeFileSync(file, first.slice(0, 7))
  const second = await read()
  assert.notEqual(second, first)
  assert.equal(await read(), second)
})

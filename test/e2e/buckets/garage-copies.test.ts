/* Three real Garage servers without nodes: what an earlier version has stored, and when a copy counts as complete. */
import assert from 'node:assert/strict'
import { globSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { GARAGE, OLD_GARAGE } from '../../../scripts/parts.ts'
import { messageOf } from '../../../src/base/errors.ts'
import { PINS } from '../../../src/base/pins.ts'
import { bucketSpec } from '../../../src/buckets/agent/bucket-spec.ts'
import { BlockFetcher, IndexSender } from '../../../src/buckets/agent/catch-up.ts'
import { identityOf, updateLayout } from '../../../src/buckets/agent/garage-layout.ts'
import { MissingObjects } from '../../../src/buckets/agent/missing-objects.ts'
import { setUpBucket } from '../../../src/buckets/agent/set-up-bucket.ts'
import type { BucketLayout } from '../../../src/buckets/contract/layout.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { isLeftOut } from '../support/left-out.ts'
import { bytesOf, contentsOf, GarageHost, putInParts, specOf } from '../support/lone-garage.ts'
import { eventually, makeHome } from '../support/node-process.ts'

const MIB = 2 ** 20
const NAMES = ['a', 'b', 'c']

async function startCopies(t: TestContext, program: string) {
  const root = makeHome(t).directory
  const host = new GarageHost(t, root)
  const copies = NAMES.map((nodeId) => ({ nodeId, dataId: 1, isComplete: nodeId === 'a' }))
  const layout: BucketLayout = { epoch: 1, revision: 1, phase: 'joined', kept: 'a', copies }
  const specFor = (name: string) => bucketSpec(specOf(name), name, layout)
  const idOf = async (name: string): Promise<string> => (await identityOf(host.adminOf(name))).serverId

  const connect = async (name: string): Promise<void> => {
    for (const other of NAMES.filter((each) => each !== name))
      await host.adminOf(name).connect(await idOf(other), `127.0.0.1:${host.portOf(other, 'rpc')}`)
  }
  const untilWhole = () =>
    eventually(
      () => Promise.all(NAMES.map((name) => host.adminOf(name).health())),
      (states) => states.every((state) => state === 'whole'),
    )

  for (const name of NAMES) await host.start(specFor(name), program)
  for (const name of NAMES) await connect(name)

  const known = await Promise.all(copies.map(async (copy) => ({ ...copy, serverId: await idOf(copy.nodeId) })))
  await updateLayout(host.adminOf('a'), await host.adminOf('a').cluster(), { ...layout, copies: known })
  await untilWhole()
  await setUpBucket(host.adminOf('a'), specFor('a'), true)
  for (const name of NAMES) await setUpBucket(host.adminOf(name), specFor(name), false)

  const restart = async (name: string, next = program): Promise<void> => {
    await host.remove(name)
    await host.start(specFor(name), next)
    await connect(name)
    await untilWhole()
  }
  return { root, host, idOf, restart }
}

test('the pinned Garage takes over the copies of an earlier one, one at a time, and can give them back', {
  skip: isLeftOut('garage') || isLeftOut('old garage'),
}, async (t) => {
  const { host, restart } = await startCopies(t, OLD_GARAGE)
  const put = (name: string, key: string, sizeBytes: number) =>
    host.send(name, 'PUT', key, {
      body: bytesOf(key, sizeBytes),
      headers: { 'content-type': 'image/png', 'cache-control': 'max-age=5' },
      query: { 'x-amz-meta-name': 'voilà  日本' },
    })
  for (const sizeBytes of [0, 100, 70_000, 2 * MIB + 7]) await put('a', `späť/../a b+${sizeBytes}`, sizeBytes)
  await put('a', 'deleted', 70_000)
  await host.send('a', 'DELETE', 'deleted')
  await putInParts(host, 'a', 'parts', [5 * MIB, 17])
  const unfinished = await putInParts(host, 'a', 'unfinished', [70_000], false)

  const replace = async (name: string, program: string): Promise<void> => {
    await put(name, `last of ${name} before ${program === GARAGE ? 'update' : 'return'}`, 70_000)
    const expected = await contentsOf(host, name)
    await restart(name, program)
    for (const reader of NAMES) assert.deepEqual(await contentsOf(host, reader), expected)
  }
  for (const name of NAMES) await replace(name, GARAGE)
  assert.equal((await identityOf(host.adminOf('a'))).version, PINS.garage.version)

  await unfinished.complete()
  assert.deepEqual((await host.send('b', 'GET', 'unfinished')).body, bytesOf('unfinished0', 70_000))

  for (const name of NAMES) await replace(name, OLD_GARAGE)
})

test('a copy is complete only once it has every block, even after a crash and failed fetches', {
  skip: isLeftOut('garage'),
}, async (t) => {
  const { root, host, idOf, restart } = await startCopies(t, GARAGE)
  const folderOf = (name: string): string => join(root, name, 'garage/blocks')
  const blocksOf = (name: string): string[] => globSync(`${folderOf(name)}/*/*/*`).map((path) => basename(path))
  const [a = '', b = '', c = ''] = await Promise.all(NAMES.map(idOf))

  await host.remove('c')
  for (const key of ['x', 'y', 'z']) await host.send('a', 'PUT', key, { body: bytesOf(key, MIB + 5_000) })
  await restart('c')

  // Each of these files takes the place of a folder for blocks.
  const obstacles = new Set(blocksOf('a').map((block) => join(folderOf('c'), block.slice(0, 2))))
  for (const path of obstacles) writeFileSync(path, '')

  const index = new IndexSender(host.adminOf('a'))
  await eventually(() => index.step([b, c]), Boolean)
  await restart('c')

  const blocks = new BlockFetcher(host.adminOf('c'), systemClock)
  for (let attempt = 1; attempt <= 3; attempt++) {
    const outcome = await eventually(() => blocks.step([a, b]).catch(messageOf), Boolean)
    assert.equal(outcome, 'it could not fetch 6 of the blocks')
  }

  for (const path of obstacles) rmSync(path)
  await eventually(() => blocks.step([a, b]).catch(() => false), Boolean)
  assert.deepEqual(blocksOf('c').sort(), blocksOf('a').sort())
})

for (const [version, program] of Object.entries({ pinned: GARAGE, earlier: OLD_GARAGE })) {
  test(`a copy of the ${version} Garage becomes complete without the blocks that nobody has, and names their objects`, {
    skip: isLeftOut('garage') || isLeftOut('old garage'),
  }, async (t) => {
    const { root, host, idOf, restart } = await startCopies(t, program)
    const [a = '', b = '', c = ''] = await Promise.all(NAMES.map(idOf))
    const blocks = (): string[] => globSync(`${root}/*/garage/blocks/*/*/*`)
    const put = (key: string) => host.send('a', 'PUT', key, { body: bytesOf(key, 9_000) })

    await host.remove('c')
    for (const key of ['späť/a b+c&d', 'replaced', 'deleted']) await put(key)
    await putInParts(host, 'a', 'parts', [70_000])
    await putInParts(host, 'a', 'unfinished', [70_000], false)
    const lost = blocks()
    await put('intact')
    await host.send('a', 'PUT', 'replaced', { body: Buffer.from('small') })
    await host.send('a', 'DELETE', 'deleted')

    // Garage looks at each block once, soon after its upload. It does not notice what is lost later.
    for (const name of ['a', 'b'])
      await host.adminOf(name).call('LaunchRepairOperation?node=self', { body: { repairType: 'clearResyncQueue' } })
    for (const path of lost) rmSync(path)
    await restart('c')

    const index = new IndexSender(host.adminOf('a'))
    await eventually(() => index.step([b, c]), Boolean)
    const fetcher = new BlockFetcher(host.adminOf('c'), systemClock)
    const outcome = await eventually(() => fetcher.step([a, b]).catch(messageOf), Boolean)
    assert.equal(outcome, true)
    assert.equal(blocks().length, NAMES.length)

    const missingOn = () => new MissingObjects(host.adminOf('c'), systemClock).find([a, b])
    assert.deepEqual(await missingOn(), { count: 2, keys: ['parts', 'späť/a b+c&d'] })

    await put('späť/a b+c&d')
    await host.send('a', 'DELETE', 'parts')
    await eventually(missingOn, (missing) => missing === undefined)
  })
}

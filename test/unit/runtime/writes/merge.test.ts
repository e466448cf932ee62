/* Merges generated instances with the real store, tool and transfer, and compares the volume with what GNU cp makes of the same files. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { receiveFolder, sendFolder } from '../../../../src/data/index.ts'
import type { OutsideData } from '../../../../src/deploy/contract/outside-data.ts'
import { companionsOf, mergedItems, mergeSets } from '../../../../src/deploy/coordinator/written/merge-sets.ts'
import { planKeep, requireMerged } from '../../../../src/deploy/coordinator/written/plan-keep.ts'
import type { ListedFile } from '../../../../src/runtime/contract/listed-files.ts'
import { type FetchSet, fillVolume } from '../../../../src/runtime/index.ts'
import { dataDirectoryOf } from '../../../../src/runtime/processes/service-directories.ts'
import { NO_FINDINGS } from '../../../../src/runtime/writes/run-sources.ts'
import { SetAsideStore } from '../../../../src/runtime/writes/set-aside-store.ts'
import { examine } from '../../../../src/runtime/writes/tool/examine.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

type Tree = Record<string, string>

const SQLITE = 'SQLite format 3\0'
const SHIPPED: Tree = { 'main.py': '', 'uploads/default': 'shipped', 'media/logo': 'shipped' }
const LIMITS = { entriesMax: 1_000, bytesMax: 1e9, durationMsMax: Infinity }

const UPLOAD = fc.tuple(
  fc.constantFrom('uploads', 'uploads/2024', 'media'),
  fc.oneof({ weight: 1, arbitrary: fc.nat(99).map((n) => `photo ${n}`) }, fc.constantFrom('default', 'größe', 'same')),
  // Equal sizes and times must not pass for equal content.
  fc.constantFrom('one', 'two'),
)
const DATABASE = fc.constantFrom<Tree>(
  { 'store/app': `${SQLITE}1` },
  { 'store/app': `${SQLITE}2` },
  { 'store/app': `${SQLITE}1`, 'store/app-wal': 'rows' },
)
const INSTANCE = fc.record({
  nodeId: fc.constantFrom('a', 'b'),
  uploads: fc.array(UPLOAD, { minLength: 1, maxLength: 5 }),
  database: fc.option(DATABASE, { freq: 2 }),
})

function writeTree(root: string, tree: Tree, time: number): void {
  for (const [path, content] of Object.entries(tree)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), content)
    utimesSync(join(root, path), time, time)
  }
}

function readTree(root: string): Tree {
  const files = readdirSync(root, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
  const paths = files.map(({ parentPath, name }) => join(parentPath, name))
  return Object.fromEntries(paths.map((path) => [path.slice(root.length + 1), readFileSync(path, 'utf8')]))
}

/** Two instances disagree if a path differs, or if both have the database and any of its files differs. */
function disagree(a: Tree, b: Tree): boolean {
  if ('store/app' in a && 'store/app' in b && a['store/app-wal'] !== b['store/app-wal']) return true
  return Object.keys(a).some((path) => path in b && a[path] !== b[path])
}

/** Runs the instances on two nodes, and sets their files aside. */
async function endInstances(root: string, instances: readonly { nodeId: string; tree: Tree }[]) {
  const lower = join(root, 'lower')
  writeTree(lower, SHIPPED, 1)
  const stores = new Map(['a', 'b'].map((nodeId) => [nodeId, new SetAsideStore(join(root, nodeId), async () => 1e9)]))
  const storeOf = (nodeId: string): SetAsideStore => stores.get(nodeId) as SetAsideStore

  const sets: (OutsideData & { upper: string; pages: string[] })[] = []
  for (const [index, { nodeId, tree }] of instances.entries()) {
    const upper = join(root, `upper-${index}`)
    writeTree(upper, tree, 2)
    const request = { upper, lowers: [lower], base: '', entriesMax: LIMITS.entriesMax }
    const run = {
      ...NO_FINDINGS,
      service: 'web',
      key: `0000000${index}`,
      generation: 1,
      startedMs: 0,
      endedMs: 9,
      base: '',
    }
    const set = await storeOf(nodeId).add(run, async ({ files, shipped }) =>
      examine({ ...request, copy: { ...LIMITS, directory: files, shipped: { directory: shipped, bytesMax: 1e9 } } }),
    )
    assert.ok(set)

    const { pages = [] } = examine({ ...request, lists: true })
    sets.push({ ...set, id: `${nodeId}-${set.key}`, nodeId, hasVolumes: false, upper, pages })
  }
  return { lower, sets, storeOf }
}

test('the volumes get the files of every instance, or the merge is refused', async (t) => {
  const parent = temporaryDirectory(t)
  const seen = { merged: 0, acrossNodes: 0, files: 0, databases: 0 }

  const check = async (generated: (typeof INSTANCE extends fc.Arbitrary<infer T> ? T : never)[]): Promise<void> => {
    const instances = generated.map(({ nodeId, uploads, database }) => ({
      nodeId,
      tree: { ...Object.fromEntries(uploads.map(([folder, name, text]) => [`${folder}/${name}`, text])), ...database },
    }))
    const root = mkdtempSync(join(parent, 'run-'))
    const { lower, sets, storeOf } = await endInstances(root, instances)
    const chosen = sets[0] as (typeof sets)[number]

    const merge = await mergeSets(chosen, companionsOf(chosen, sets), async function* ({ id }) {
      for (const page of sets.find((set) => set.id === id)?.pages ?? []) yield JSON.parse(page) as ListedFile[]
    })
    if (instances.some((a) => instances.some((b) => disagree(a.tree, b.tree)))) {
      assert.throws(() => requireMerged(merge), /cannot be merged.*Nothing has changed.*p2p data keep web --from/)
      if (merge.apart.some(({ reason }) => reason.includes('different content'))) seen.files++
      if (merge.apart.some(({ reason }) => reason.includes('SQLite database'))) seen.databases++
    } else {
      assert.equal(merge.merged.length, sets.length)
      seen.merged++
      if (sets.some(({ nodeId }) => nodeId !== chosen.nodeId)) seen.acrossNodes++
    }

    // With --from, the sets that agree are merged although others do not.
    const expected = join(root, 'expected')
    const uppers = sets.filter((set) => merge.merged.includes(set)).map(({ upper }) => upper)
    for (const source of [lower, ...uppers]) execFileSync('cp', ['-aT', source, expected])

    const stateDirectory = join(root, chosen.nodeId)
    const watch = { stateDirectory, store: storeOf(chosen.nodeId), settle: async () => {} }
    const fetch: FetchSet = (nodeId, key, directory) =>
      receiveFolder(sendFolder(storeOf(nodeId).directoryOf({ ...chosen, key })), directory, {
        service: 'web',
        bytesMax: 1e9,
      })
    const others = merge.merged.slice(1).map(({ nodeId, key }) => ({ nodeId, key }))

    const { added } = planKeep(
      { ...chosen, items: mergedItems(merge.merged) },
      { stored: [], takenNames: [], mayRefill: false },
    )
    for (const { path, volume: folder } of added) {
      const volume = { directory: 'web', folder, isNew: true, paths: [path] }
      await fillVolume(watch, { service: 'web', key: chosen.key, operation: 1, volume, others }, fetch)
      assert.deepEqual(readTree(join(dataDirectoryOf(stateDirectory, 'web'), folder)), readTree(join(expected, path)))
    }

    const written = uppers.flatMap((upper) => Object.keys(readTree(upper)))
    assert.deepEqual(
      written.filter((file) => !added.some(({ path }) => file.startsWith(`${path}/`))),
      [],
    )
  }

  const twoDatabases = [`${SQLITE}1`, `${SQLITE}2`].map((text) => ({
    nodeId: 'a' as const,
    uploads: [],
    database: { 'store/app': text },
  }))
  const twoNodes = (['a', 'b'] as const).map((nodeId) => ({
    nodeId,
    uploads: [['uploads', nodeId, 'one']] as never,
    database: null,
  }))
  const twoVersions = ['one', 'two'].map((text) => ({
    nodeId: 'a' as const,
    uploads: [['uploads', 'same', text]] as never,
    database: null,
  }))
  await fc.assert(fc.asyncProperty(fc.array(INSTANCE, { minLength: 2, maxLength: 3 }), check), {
    numRuns: 20,
    examples: [[twoDatabases], [twoNodes], [twoVersions]],
  })

  t.diagnostic(JSON.stringify(seen))
  assert.ok(Object.values(seen).every((count) => count > 0))
})

test('the files that a build ships are set aside only if they are small', (t) => {
  const root = temporaryDirectory(t)
  writeTree(join(root, 'lower'), { 'data/model.bin': 'x'.repeat(1_000) }, 1)
  writeTree(join(root, 'upper'), { 'data/state.json': '{}' }, 2)

  const setAside = (bytesMax: number) => {
    const [directory = '', shipped = ''] = ['files', 'shipped'].map((name) => mkdtempSync(join(root, name)))
    const copy = { ...LIMITS, directory, shipped: { directory: shipped, bytesMax } }
    const found = examine({ upper: join(root, 'upper'), lowers: [join(root, 'lower')], entriesMax: 100, copy })
    return [Object.keys(readTree(directory)), Object.keys(readTree(shipped)), found.sizeBytes, found.lacksShipped]
  }
  assert.deepEqual(setAside(999), [['data/state.json'], [], 2, true])
  assert.deepEqual(setAside(1_000), [['data/state.json'], ['data/model.bin'], 2, undefined])
})

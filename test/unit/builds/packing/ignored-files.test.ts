import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { chmodSync, rmSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { packBundle, type PackOptions } from '../../../../src/builds/packing/pack-bundle.ts'
import { NO_PERMISSIONS } from '../../../../src/bundles/index.ts'
import { commitFolder, runGit } from '../../../support/git-repository.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

const project = { manifest: {}, listens: true, hasHosts: true, permissions: NO_PERMISSIONS, volumes: [] }

const COMMITTED = {
  '.gitignore': 'node_modules\ndist/\n*.sql\n!schema.sql\n*.key\nuploads/\n*.css\nserver\n',
  Procfile: 'web: ./server',
  'package.json': '{"dependencies":{"pg":"1"}}',
  'schema.sql': '',
  'config/app.json': '',
}
const BUILT = { 'node_modules/pg/index.js': '', 'dist/index.html': '', 'styles/app.css': '', server: '' }
const LOCAL = { 'config/master.key': '', 'dump.sql': '', 'public/uploads/cat.png': '' }

async function checkout(t: TestContext, committed: object = {}) {
  const top = temporaryDirectory(t)
  const folder = join(top, 'shop')
  await writeFolder(folder, { ...COMMITTED, ...committed })
  commitFolder(folder)
  await writeFolder(folder, { ...BUILT, ...LOCAL })
  const pack = async (options: PackOptions = {}, from = folder) => {
    const { manifest, notes = [], ...rest } = await packBundle(from, join(top, randomUUID()), options)
    const paths = manifest.files.map(({ path }) => path)
    const packed = Object.keys({ ...BUILT, ...LOCAL }).filter((path) => paths.includes(path))
    return { ...rest, paths, packed, notes: notes.join('\n') }
  }
  return { top, folder, pack }
}

test('a lone service keeps the files that git ignores, with a warning that "files" silences', async (t) => {
  const { folder, pack } = await checkout(t)
  const { packed, notes } = await pack()
  assert.deepEqual(packed, Object.keys({ ...BUILT, ...LOCAL }))
  assert.match(notes, /Warning: git ignores config\/master\.key, dump\.sql, public\/uploads, which/)
  await writeFolder(folder, { 'manifest.json': '{"files":["!dump.sql","!public"]}' })
  assert.deepEqual((await pack()).packed, [...Object.keys(BUILT), 'config/master.key'])
  await writeFolder(folder, { 'manifest.json': '{"files":[".","config","!dump.sql","public/uploads/cat.png"]}' })
  assert.doesNotMatch((await pack()).notes, /git ignores/)
})

test('a project leaves them out, unless they are built, needed or listed', async (t) => {
  const { folder, pack } = await checkout(t)
  const { packed, leftOut, paths } = await pack({ project })
  assert.deepEqual([packed, leftOut], [Object.keys(BUILT), ['config/master.key', 'dump.sql', 'public/uploads']])
  assert.ok(paths.includes('schema.sql'))
  await writeFolder(folder, { 'manifest.json': '{"files":[".","dump.sql"]}', 'dist/data.json': '' })
  assert.deepEqual((await pack({ project })).packed, [...Object.keys(BUILT), 'dump.sql'])
  assert.deepEqual((await pack({ project }, join(folder, 'dist'))).paths, ['data.json', 'index.html'])
})

test('warns if git cannot list them', async (t) => {
  const { folder, pack } = await checkout(t)
  await writeFolder(folder, { '.git/index': 'corrupt' })
  assert.match((await pack({ project })).notes, /Warning: any files that git ignores are packed/)
})

test("a commit gives the same bundle whatever the checkout's name, times, modes and local files", async (t) => {
  for (const committed of [{}, { 'manifest.json': '{"secrets":["DB"]}' }]) {
    const { top, folder, pack } = await checkout(t, committed)
    const other = join(top, 'other')
    runGit(top, 'clone', folder, other)
    await writeFolder(other, BUILT)
    chmodSync(join(other, 'schema.sql'), 0o600)
    utimesSync(join(other, 'schema.sql'), 1, 1)
    const options = { name: 'shop', project }
    const { digest } = await pack(options)
    assert.equal((await pack(options, other)).digest, digest)
    rmSync(join(other, '.git'), { recursive: true })
    assert.equal((await pack(options, other)).digest, digest)
    if (!('manifest.json' in committed)) assert.equal((await pack({ name: 'shop' }, other)).digest, digest)
  }
})

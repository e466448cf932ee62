import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { systemClock } from '../../../../src/platform/index.ts'
import type { ServiceSpec } from '../../../../src/runtime/service-spec.ts'
import { HomeFolder } from '../../../../src/runtime/host/home-folder.ts'
import { keepHome, recordSharedHomes } from '../../../../src/runtime/processes/program-home.ts'
import { type LayoutRequest, openLayout } from '../../../../src/runtime/processes/program-layout.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

const BARE = { setpriv: undefined, bwrap: undefined, unshareNet: undefined, hasNetPermission: true }
const SANDBOX = { ...BARE, bwrap: '/usr/bin/bwrap' }
const VOLUMES = { files: { name: 'files', directory: 'shop_volumes', folder: 'files' } }
const skip = process.platform === 'win32'

async function node(t: TestContext) {
  const top = realpathSync(temporaryDirectory(t))
  const stateDirectory = join(top, 'state')
  const folder = join(top, 'bundle')
  await writeFolder(folder, { 'media/logo': 'logo', 'tmp/built': 'built' })
  const open = (manifest: object, more: Partial<LayoutRequest> = {}, own: object = {}) => {
    const permissions = { read: [], write: [] }
    const spec = {
      name: 'web',
      folder,
      generation: 1,
      permissions,
      volumes: VOLUMES,
      manifest,
      ...own,
    } as unknown as ServiceSpec
    return openLayout({ stateDirectory, folder, spec, user: undefined, tools: SANDBOX, instance: 'web#1', ...more })
  }
  return { stateDirectory, folder, open }
}

test('a sandbox shows the same paths on every node, and a volume in the folder starts with its files', {
  skip,
}, async (t) => {
  const { folder, open } = await node(t)
  const manifest = { exec: { volumes: { media: 'files' } } }
  const { shown, binds } = await open(manifest)
  assert.deepEqual(shown, {
    data: '/service/data',
    home: '/service/home',
    volumes: { files: '/service/volumes/files' },
  })
  const logo = join(binds.find(({ target }) => target === join(folder, 'media'))?.source ?? '', 'logo')
  assert.equal(readFileSync(logo, 'utf8'), 'logo')
  writeFileSync(logo, 'changed')
  await open(manifest)
  assert.equal(readFileSync(logo, 'utf8'), 'changed')
  await assert.rejects(open(manifest, { tools: BARE }), /cannot mount a volume at media/)
  symlinkSync(join(folder, 'media'), join(folder, 'link'))
  await assert.rejects(open({ scratch: ['link/a'] }), /symbolic link/)
})

test('scratch folders are reset at each start, and a command shares those of its instance', { skip }, async (t) => {
  const { open } = await node(t)
  const manifest = { scratch: ['tmp', 'tmp/pids'] }
  const first = await open(manifest)
  await first.fillScratch()
  const [path = ''] = first.scratch
  writeFileSync(join(path, 'pids/server.pid'), '2')
  const command = await open(manifest, { command: 'web#1.1' })
  await command.fillScratch()
  await command.remove()
  assert.deepEqual([command.scratch, existsSync(join(path, 'pids/server.pid'))], [[path], true])
  const second = await open(manifest)
  await second.fillScratch()
  assert.deepEqual(readdirSync(path, { recursive: true }).map(String).sort(), ['built', 'pids'])
  await second.remove()
  assert.equal(existsSync(path), false)
})

test("a program keeps its user's home if it may have files or is granted settings there", { skip }, async (t) => {
  const { stateDirectory, open } = await node(t)
  mkdirSync(join(stateDirectory, 'services/earlier/data'), { recursive: true })
  await recordSharedHomes(stateDirectory)
  const homeOf = async (tools: LayoutRequest['tools'], own = {}) => (await open({}, { tools }, own)).shown.home
  assert.equal(await homeOf(BARE), join(stateDirectory, 'services/web/home'))
  await recordSharedHomes(stateDirectory)
  assert.equal(await homeOf(BARE), join(stateDirectory, 'services/web/home'))
  assert.equal(await homeOf(BARE, { name: 'earlier' }), undefined)
  assert.equal(await homeOf(SANDBOX, { name: 'earlier' }), '/service/home')
  assert.equal(
    await homeOf(SANDBOX, { permissions: { read: [join(homedir(), '.no-such-tool')], write: [] } }),
    undefined,
  )
})

test('a home that becomes a volume keeps its files, also for a rollback', { skip }, async (t) => {
  const { stateDirectory, open } = await node(t)
  const homeOf = async (manifest: object, own = {}) => (await open(manifest, { tools: BARE }, own)).shown.home ?? ''
  writeFileSync(join(await homeOf({}, { volumes: {} }), 'work'), 'saved')
  const volume = await homeOf({ exec: { volumes: { '~': 'files' } } })
  assert.equal(volume, join(stateDirectory, 'services/shop_volumes/data/files'))
  assert.deepEqual([readFileSync(join(volume, 'work'), 'utf8'), await homeOf({})], ['saved', volume])
})

test('a kept home is in the data directory, also at its earlier path, and can still become a volume', {
  skip,
}, async (t) => {
  const { stateDirectory, open } = await node(t)
  const data = join(stateDirectory, 'services/web/data')
  const homeOf = async (manifest: object) =>
    (await open(manifest, { tools: BARE }, 'exec' in manifest ? {} : { volumes: {} })).shown.home ?? ''
  const first = await homeOf({})
  mkdirSync(data)
  writeFileSync(join(first, 'work'), 'saved')

  assert.equal(await keepHome(stateDirectory, 'web', false), true)
  assert.deepEqual([readFileSync(join(first, 'work'), 'utf8'), await homeOf({})], ['saved', join(data, '.p2p-home')])

  const volume = await homeOf({ exec: { volumes: { '~': 'files' } } })
  assert.deepEqual([readFileSync(join(volume, 'work'), 'utf8'), readdirSync(data)], ['saved', []])
})

test('a link in place of a kept home is never mounted', { skip }, async (t) => {
  const { stateDirectory, folder, open } = await node(t)
  const data = join(stateDirectory, 'services/web/data')
  mkdirSync(data, { recursive: true })
  symlinkSync(folder, join(data, '.p2p-home'))

  const { binds, kept } = await open({}, {}, { volumes: {} })
  assert.deepEqual(kept, [])
  assert.deepEqual(binds.at(-1), { source: '/service/data/.p2p-home', target: '/service/home', isLink: true })

  const volume = (await open({ exec: { volumes: { '~': 'files' } } }, { tools: BARE })).shown.home ?? ''
  assert.deepEqual(readdirSync(volume), [])
})

test('a home stays out of the directory of a database server', { skip }, async (t) => {
  const { stateDirectory, open } = await node(t)
  await open({})
  await writeFolder(join(stateDirectory, 'services/web/data'), { ibdata1: 'rows' })
  assert.equal(await keepHome(stateDirectory, 'web', true), false)
})

test('files in a home that cannot be kept are reported, but caches are not', async (t) => {
  const path = temporaryDirectory(t)
  await writeFolder(path, {
    '.yarnrc': 'a',
    '.npmrc': 'a',
    '.node_repl_history': 'a',
    '.gunicorn/gunicorn.ctl': 'a',
    '.config/configstore/update-notifier-npm.json': 'a',
    '.config/go/telemetry/local/weekends': 'a',
    '.some-tool/update-check.json': 'a',
    '.config/nextjs-nodejs/config.json': 'a',
    '.cache/a': 'a',
    '.npm/_logs/a': 'a',
    '.local/share/a.log': 'a',
    '~flows/all': 'a',
  })
  const found = Promise.withResolvers<string | undefined>()
  const home = new HomeFolder(systemClock, path, async () => false, found.resolve)
  t.after(() => home.close())
  const spec = { generation: 1, manifest: { exec: {} } } as ServiceSpec
  home.follow(spec)
  assert.equal(await found.promise, '~flows')
  home.follow({ ...spec, env: { HOME: '/elsewhere' } })
  assert.equal(home.keptEntry, undefined)
})

test('a home becomes data only with a deploy that has announced that', async (t) => {
  const path = join(temporaryDirectory(t), 'home')
  await writeFolder(path, { 'telemetry.json': 'a' })
  const home = new HomeFolder(
    systemClock,
    path,
    async (mayMove) => mayMove,
    () => {},
  )
  t.after(() => home.close())

  const spec = { generation: 1, manifest: { exec: {} } } as ServiceSpec
  home.follow(spec)
  await home.hasFiles()
  assert.equal(home.keptEntry, 'telemetry.json')

  home.follow({ ...spec, generation: 2, nodeEnv: 'production' })
  await home.hasFiles()
  assert.equal(home.keptEntry, undefined)
})

test('thousands of empty files count as data in a home', async (t) => {
  const path = join(temporaryDirectory(t), 'home')
  await writeFolder(path, Object.fromEntries(Array.from({ length: 2_100 }, (_, index) => [`seen/${index}`, ''])))
  const home = new HomeFolder(
    systemClock,
    path,
    async () => false,
    () => {},
  )
  t.after(() => home.close())

  home.follow({ generation: 1, manifest: { exec: {} } } as ServiceSpec)
  await home.hasFiles()
  assert.equal(home.keptEntry, 'seen')
})

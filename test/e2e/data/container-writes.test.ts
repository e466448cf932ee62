/* Both ways of reading a container's files, against the real engine. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { silentLogger as log } from '../../../src/base/logging/log.ts'
import { systemClock as clock, systemRandom as random } from '../../../src/platform/index.ts'
import { linkInContainer } from '../../../src/runtime/containers/container-files.ts'
import { ContainerEngine, type ServiceSpec, WriteWatch } from '../../../src/runtime/index.ts'

const WRITE = `cd /app; umask 077; mkdir uploads; printf 'SQLite format 3\\0' >db; echo page >'uploads/"{a}'
ln -s /etc/private uploads/link; echo new >media/new; rm media/deleted`

test("a container's files are set aside", { skip: NO_ENGINE }, async (t) => {
  const { socketPath, client, docker, load } = await startEngine()
  const names = ['app/', 'app/main.js', 'app/media/', 'app/media/shipped', 'app/media/deleted', 'etc/private']
  await load(
    await busyboxImage(
      { User: '7' },
      names.map((name) => ({ name, uid: 7 })),
    ),
    'localhost/app:1',
  )

  const stateDirectory = '/run/state'
  execFileSync('mount', ['--mkdir', '-t', 'tmpfs', '-o', 'size=300m', 'tmpfs', stateDirectory])
  const engine = new ContainerEngine({ clock, random, log }, { socketPath, stateDirectory, installation: 'test' })
  const watch = new WriteWatch({ clock, random, log, engine }, stateDirectory)
  t.after(() => engine.stop())

  const start = async (container: string, hasLayers: boolean) => {
    docker('create', '--name', container, '--network', 'none', 'localhost/app:1', 'sleep', '999')
    await linkInContainer({ client, container, path: '/app/kept', signal: t.signal }, '/elsewhere')
    docker('start', container)
    assert.equal(docker('exec', container, 'sh', '-ec', `${WRITE}; readlink kept`), '/elsewhere')

    const spec = { name: container, manifest: {}, secrets: {} } as ServiceSpec
    const run = await watch.watch({ id: container, spec }, { container }, { onLine: () => () => {} })
    if (hasLayers) await run.started(Number(docker('inspect', '--format', '{{.State.Pid}}', container)))
    return async (): Promise<void> => {
      docker('stop', '-t', '0', container)
      await run.ended()
      await watch.settle()
    }
  }
  const setOf = (name: string) => watch.store.list().find(({ service }) => service === name) ?? assert.fail('no set')

  for (const source of ['layers', 'changes']) {
    await t.test(`from its ${source}`, async () => {
      const end = await start(source, source === 'layers')
      const [running] = await watch.inspect(source)
      assert.deepEqual(running?.items.map(({ path }) => path).sort(), ['/app/db', '/app/media', '/app/uploads'])

      await end()
      const folder = join(watch.store.filesOf(setOf(source)), 'app')
      assert.equal(readFileSync(join(folder, 'uploads/"{a}'), 'utf8'), 'page\n')

      const shipped = join(watch.store.directoryOf(setOf(source)), 'shipped/app')
      assert.equal(existsSync(join(shipped, 'media/shipped')), source === 'layers')
      assert.ok(!existsSync(join(shipped, 'media/deleted')))
      for (const path of ['main.js', 'media/deleted', 'uploads/link']) assert.ok(!existsSync(join(folder, path)), path)
      assert.equal(docker('ps', '--all', '--quiet'), '')
    })
  }

  await t.test('or stay in their container if they do not fit, which stops further changes', async () => {
    const end = await start('large', true)
    docker('exec', 'large', 'dd', 'if=/dev/urandom', 'of=/app/uploads/film', 'bs=1M', 'count=40')
    await end()

    const set = setOf('large')
    assert.match(String(set.omissions), /film \(not enough space\)/)
    assert.equal(set.original, 'the stopped container large')
    await watch.settle()
    assert.notEqual(docker('ps', '--all', '--quiet'), '')

    const filler = join(stateDirectory, 'filler')
    writeFileSync(filler, Buffer.alloc(60 * 1_024 ** 2))
    await (await start('other', true))()
    const spec = { name: 'large', manifest: { container: {} }, generation: 2 } as ServiceSpec
    await assert.rejects(watch.requireSpace(spec, 'change'), /p2p data delete large ID/)
    await watch.requireSpace({ ...spec, name: 'other' }, 'change')
    assert.equal(watch.list().filter(({ shortage }) => shortage).length, 1)

    rmSync(watch.store.directoryOf(set), { recursive: true })
    watch.forgetDeleted('large')
    await watch.settle()
    await watch.requireSpace(spec, 'change')
    assert.equal(docker('ps', '--all', '--quiet'), '')
    rmSync(filler)
  })

  await t.test('once a full disk has room again', async () => {
    const end = await start('full', true)
    const filler = join(stateDirectory, 'filler')
    assert.throws(() => writeFileSync(filler, Buffer.alloc(300 * 1_024 ** 2)), { code: 'ENOSPC' })
    await end()

    rmSync(filler)
    await watch.settle()
    assert.deepEqual(setOf('full').omissions, [])
    assert.ok(existsSync(join(watch.store.filesOf(setOf('full')), 'app/db')))
  })
})

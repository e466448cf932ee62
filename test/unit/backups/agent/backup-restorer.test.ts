import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { BackupRestorer, type BackupRestorerNeeds } from '../../../../src/backups/agent/backup-restorer.ts'
import { UnknownOutcome } from '../../../../src/base/errors.ts'
import type { DumpRestore } from '../../../../src/databases/agent/node-databases.ts'
import { createServiceData } from '../../../../src/data/directories/service-data.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { dataDirectoryOf, type HostCommand, type ServiceSpec } from '../../../../src/runtime/index.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** A container with a write grant, whose load command needs that grant. */
function service(t: TestContext, afterSwap: (undo: () => Promise<void>) => Promise<string | undefined>) {
  const stateDirectory = temporaryDirectory(t)
  const directoryOf = (name: string): string => dataDirectoryOf(stateDirectory, name)
  const note = join(directoryOf('db'), 'note')
  mkdirSync(dirname(note), { recursive: true })
  writeFileSync(note, 'live')
  const runCommand = async (name: string, _command: HostCommand, { permissions }: ServiceSpec) => {
    writeFileSync(join(directoryOf(name), 'note'), 'loaded')
    return { code: permissions.write.length > 0 ? 0 : 1 }
  }
  const restorer = new BackupRestorer({
    clock: new ManualClock(),
    stateDirectory,
    data: createServiceData({ files: systemFiles }, { directoryOf }),
    host: { stateOf: () => undefined, remove: async () => {}, setHidden: () => {}, runCommand },
    whileStopped: (_name: string, work: () => Promise<void>, undo: () => Promise<void>) =>
      work().then(() => afterSwap(undo)),
  } as unknown as BackupRestorerNeeds)
  const manifest = parseManifest({ container: { image: 'app' }, permissions: { write: ['/srv'] } })
  return async (withoutIsolation: boolean) => {
    const restore = {
      task: { directory: 'db', format: 'dump', load: 'cat' },
      isIsolated: !withoutIsolation,
      spec: { name: 'db', kind: 'container', manifest, permissions: manifest.permissions, secrets: {} },
      requireBackup: async () => {},
      read: () => Readable.from([]),
      signal: new AbortController().signal,
    } as unknown as DumpRestore
    const result: unknown = await restorer.restoreDump(restore).catch((error: unknown) => error)
    const outcome = result instanceof UnknownOutcome ? 'unknown' : result instanceof Error ? 'unchanged' : 'restored'
    assert.deepEqual(readdirSync(dirname(dirname(directoryOf('db')))), ['db'])
    return { said: String(result), state: [readFileSync(note, 'utf8'), outcome] }
  }
}

test('loads a dump without write grants, unless the user allows them', async (t) => {
  const restore = service(t, async () => undefined)
  const refused = await restore(false)
  assert.match(refused.said, /exited with code 1.*--without-isolation/)
  assert.deepEqual(refused.state, ['live', 'unchanged'])
  assert.deepEqual((await restore(true)).state, ['loaded', 'restored'])
})

test('reports what has become of the data if the service does not start', async (t) => {
  const kept = await service(t, async () => 'It crashed')(true)
  assert.match(kept.said, /not running\. It crashed/)
  assert.deepEqual(kept.state, ['loaded', 'unknown'])
  const undone = await service(t, (undo) => undo().then(() => Promise.reject(new Error('It crashed'))))(true)
  assert.deepEqual(undone.state, ['live', 'unchanged'])
  const stuck = await service(t, () => Promise.reject(new Error('The disk is full')))(true)
  assert.deepEqual(stuck.state, ['loaded', 'unknown'])
})

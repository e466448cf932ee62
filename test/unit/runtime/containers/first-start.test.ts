import assert from 'node:assert/strict'
import { cpSync, readdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { storedDirectories } from '../../../../src/data/directories/stored-directories.ts'
import { finishFirstStart, prepareFirstStart } from '../../../../src/runtime/containers/first-start.ts'
import type { ServiceSpec } from '../../../../src/runtime/service-spec.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const SPEC = {
  name: 'db',
  manifest: { managedDatabase: {}, container: { volumes: { '/data': 'main' } } },
} as unknown as ServiceSpec
const skip = process.platform !== 'linux'

async function halfCreated(t: TestContext) {
  const state = temporaryDirectory(t, 'p2p-first-start-')
  const data = join(state, 'services/db/data')
  await prepareFirstStart(state, SPEC, 'first')
  writeFileSync(join(data, 'main/PG_VERSION'), '15')
  const filesAfter = (boot: string) => prepareFirstStart(state, SPEC, boot).then(() => readdirSync(join(data, 'main')))
  return { state, data, filesAfter }
}

test('sets aside what a database has half created before a reboot', { skip }, async (t) => {
  const { data, filesAfter } = await halfCreated(t)
  assert.deepEqual(await filesAfter('first'), ['PG_VERSION'])
  assert.deepEqual(await filesAfter('second'), [])
  const copy = (await storedDirectories('db', data)).find(({ kind }) => kind === 'replaced') ?? assert.fail()
  assert.deepEqual(readdirSync(join(copy.path, 'main')), ['PG_VERSION'])
})

test('keeps a database that has been healthy', { skip }, async (t) => {
  const { state, filesAfter } = await halfCreated(t)
  await finishFirstStart(state, SPEC)
  for (const boot of ['second', 'third']) assert.deepEqual(await filesAfter(boot), ['PG_VERSION'])
})

test('keeps data that was restored over a first start', { skip }, async (t) => {
  const { data, filesAfter } = await halfCreated(t)
  renameSync(data, `${data}-replaced`)
  cpSync(`${data}-replaced`, data, { recursive: true })
  assert.deepEqual(await filesAfter('second'), ['PG_VERSION'])
})

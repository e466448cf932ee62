import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, rmSync, statfsSync } from 'node:fs'
import { dirname } from 'node:path'
import { type TestContext, test } from 'node:test'
import { ExecFiles } from '../../../../src/runtime/processes/exec-files.ts'

const skip = process.platform !== 'linux'
const TMPFS = 0x01021994

/** Creates the files of a node whose systemd unit has a runtime directory below `parent`. */
async function createBelow(t: TestContext, parent: string) {
  const runtime = mkdtempSync(`${parent}/p2p-runtime-`)
  process.env['RUNTIME_DIRECTORY'] = runtime
  const files = await ExecFiles.create(runtime)
  t.after(async () => {
    delete process.env['RUNTIME_DIRECTORY']
    await files.remove()
    rmSync(runtime, { recursive: true })
  })
  return { runtime, directory: files.directory }
}

test("keeps secret files in the unit's runtime directory, which outlives a logout, and sweeps it", {
  skip,
}, async (t) => {
  const { runtime, directory } = await createBelow(t, '/dev/shm')
  assert.equal(dirname(directory), runtime)
  await ExecFiles.sweep(runtime)
  assert.equal(existsSync(directory), false)
})

test('does not use a runtime directory that is on a disk', { skip }, async (t) => {
  assert.equal(statfsSync((await createBelow(t, '/var/tmp')).directory).type, TMPFS)
})

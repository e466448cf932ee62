import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { holdsService, whyNoService } from '../../../../src/runtime/drivers/unusable-folder.ts'
import { startNode } from '../../service/support/node.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'

function said(folder: string, files: string[], manifest?: string): string | undefined {
  const contents = { files, manifest }
  assert.equal(holdsService(contents), false)
  const found = whyNoService(folder, contents)
  return found && `${found.why}; ${found.remedy}`
}

test('explains what an unusable folder is missing', () => {
  assert.match(said('old', ['main.py', 'requirements.txt']) ?? '', /^main\.py is Python.*python\.md.*"exec"/)
  assert.match(said('old', ['__init__.py', 'worker.py']) ?? '', /is Python/)
  assert.match(said('shop', ['index.js', 'lib.js']) ?? '', /found index\.js; rename it to main\.js/)
  assert.match(said('shop', ['a.js', 'main.mjs']) ?? '', /found main\.mjs; rename it to main\.js/)
  assert.match(said('shop', ['Main.tsx']) ?? '', /found Main\.tsx; rename it to main\.ts/)
  assert.match(said('shop', ['mian.ts', 'mian.test.ts', 'types.d.ts']) ?? '', /found mian\.ts; rename it to main\.ts/)
  assert.match(said('shop', ['manifest.json'], '{"name":"shop"}') ?? '', /manifest\.json has no "exec"; .*"exec"/)
  assert.match(said('shop', []) ?? '', /no main\.ts or main\.js; add one/)
})

test('does not warn about valid services or tool directories', () => {
  assert.ok(holdsService({ files: ['main.py'], manifest: undefined, pythonMain: 'import layers.service' }))
  assert.ok(holdsService({ files: ['main.js'], manifest: undefined }))
  assert.ok(holdsService({ files: ['main.py', 'manifest.json'], manifest: '{"exec":{"command":"python3"}}' }))
  for (const folder of ['.git', 'node_modules', '__pycache__']) assert.equal(said(folder, ['x.js']), undefined)
})

test('logs each unusable folder once, however often the node rescans', async (t) => {
  const directory = temporaryDirectory(t, 'p2p-unusable-')
  for (const [folder, file] of [
    ['billing', 'main.py'],
    ['shop', 'index.ts'],
  ] as const) {
    mkdirSync(join(directory, folder))
    writeFileSync(join(directory, folder, file), '')
  }
  writeFileSync(join(directory, 'plot'), 'a file')
  const log = new RecordingLogger()
  const node = await startNode({ servicesDirectory: directory, log })
  t.after(() => node.manager.stop())
  await node.manager.settled()
  await node.manager.rescan()
  const told = log.messages.filter((line) => line.includes('Skipping'))
  assert.equal(told.length, 2, log.messages.join('\n'))
  assert.match(told[0] ?? '', /^WARNING Skipping .*billing: main\.py/)
  assert.match(told[1] ?? '', /^WARNING Skipping .*shop: .*rename it/)
})

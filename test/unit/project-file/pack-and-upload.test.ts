import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { test } from 'node:test'

const source = (path: string): string => JSON.stringify(resolve(import.meta.dirname, '../../../src', path))

test('removes the temporary bundle if the process exits while packing', () => {
  const program = `
    import { writeFileSync, writeSync } from 'node:fs'
    const { processContext } = await import(${source('cli/process-context.ts')})
    const { packThenUpload } = await import(${source('project-file/service/pack-and-upload.ts')})
    await packThenUpload(processContext(), undefined, (file) => {
      writeFileSync(file, 'part')
      writeSync(1, file)
      process.exit(130)
    })`
  const { status, stdout } = spawnSync(
    process.execPath,
    ['--conditions=source', '--input-type=module', '-e', program],
    { encoding: 'utf8' },
  )
  assert.equal(status, 130)
  assert.match(stdout, /p2p-bundle-/)
  assert.equal(existsSync(dirname(stdout)), false)
})

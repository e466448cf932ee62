import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { isLeftOut } from '../support/left-out.ts'

const BENCH = resolve(import.meta.dirname, '../../../bench/everyday.ts')

test('the bench of everyday features has a row for each interface', { skip: isLeftOut('chromium') }, async () => {
  const small = 'cache traces --rounds 1'.split(' ')
  const { stdout } = await promisify(execFile)(process.execPath, ['--conditions=source', BENCH, ...small])

  for (const via of ['command', 'http', 'typescript', 'python', 'dashboard'])
    assert.match(stdout, new RegExp(`^\\| \\w+ +\\| ${via} +\\| [^|]+(\\| \\d[^|]+){4}\\|$`, 'm'))
})

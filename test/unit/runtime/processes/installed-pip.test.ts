import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { lacksPip } from '../../../../src/runtime/index.ts'

test('pip is missing only if a known Python has none of its own', { skip: process.platform !== 'linux' }, async (t) => {
  const prefix = mkdtempSync(join(tmpdir(), 'p2p-pip-'))
  t.after(() => rmSync(prefix, { recursive: true }))
  const bin = join(prefix, 'bin')
  mkdirSync(bin)
  assert.equal(await lacksPip(bin), false)

  writeFileSync(join(bin, 'python3.11'), '', { mode: 0o755 })
  symlinkSync('python3.11', join(bin, 'python3'))
  mkdirSync(join(prefix, 'lib/python3.9/site-packages/pip'), { recursive: true })
  assert.equal(await lacksPip(bin), true)

  mkdirSync(join(prefix, 'lib/python3/dist-packages/pip'), { recursive: true })
  assert.equal(await lacksPip(bin), false)
})

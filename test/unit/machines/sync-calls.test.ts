import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'

const ROOT = join(import.meta.dirname, '../../..')

test("no install script calls sync without -f, because Ubuntu's uutils would then wait for every mount", () => {
  const scripts = globSync('templates/install/*.sh', { cwd: ROOT })
  assert.ok(scripts.length > 0)

  const offenders = scripts.filter((file) => /(^|[;&|{]) *sync (?!-f )/m.test(readFileSync(join(ROOT, file), 'utf8')))
  assert.deepEqual(offenders, [])
})

import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'

const ROOT = join(import.meta.dirname, '../../..')

test("no script calls sync without -d or -f, because Ubuntu's uutils would then wait for every mount", () => {
  const scripts = globSync(['src/**/*.sh', 'templates/install/*.sh'], { cwd: ROOT })
  assert.ok(scripts.length > 0)

  const offenders = scripts.filter((file) =>
    /(^|[;&|{]) *sync (?!-[df] )/m.test(readFileSync(join(ROOT, file), 'utf8')),
  )
  assert.deepEqual(offenders, [])
})

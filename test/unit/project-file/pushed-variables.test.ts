import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { withDotEnv } from '../../../src/project-file/compose/pushed-variables.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test("a push's .env names a project variable only to override a committed default", async (t) => {
  const folder = temporaryDirectory(t)
  const path = join(folder, '.env')
  await writeFile(path, 'export MOTTO=default')
  const variables = { prefix: 'shop', values: { KEY: '1', BANNER: '2', MOTTO: '3' }, inherited: ['BANNER', 'MOTTO'] }
  assert.equal(await withDotEnv(folder, variables, () => readFile(path, 'utf8')), 'export MOTTO=default\nKEY\nMOTTO\n')
})

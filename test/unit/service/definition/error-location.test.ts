import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { messageWithLocation } from '../../../../src/service/definition/module-loader.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test("a service's error keeps its message and location after its folder has been removed", (t) => {
  const folder = join(realpathSync(temporaryDirectory(t)), 'removed')
  const error = new Error('no database')
  error.stack = `Error: no database\n    at start (${join(folder, 'main.js')}:3:7)`

  assert.equal(messageWithLocation(error, folder), 'no database (main.js:3:7)')
})

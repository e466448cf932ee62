import assert from 'node:assert/strict'
import { statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { WritableMounts } from '../../../../src/runtime/containers/writable-mounts.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test("the container's user can write to its copy, which the machine's other users cannot reach", async (t) => {
  const directory = temporaryDirectory(t, 'p2p-mounts-')
  const source = join(directory, 'source')
  writeFileSync(source, '', { mode: 0o400 })
  const copies = new WritableMounts(directory)

  for (const [user, target, mode] of [
    [undefined, '/crontab', 0o600],
    ['0:0', '/crontab', 0o600],
    ['101', '/settings.json', 0o666],
    ['mysql', '/my.cnf', 0o644],
  ] as const) {
    const [bind = ''] = await copies.create('web', [`${source}:${target}:ro,z`], { writable: [target], user })
    const [copy = ''] = bind.split(':')
    assert.equal(statSync(copy).mode & 0o777, mode, user)
    assert.equal(statSync(dirname(copy)).mode & 0o777, 0o700)
    await copies.remove('web')
  }
})

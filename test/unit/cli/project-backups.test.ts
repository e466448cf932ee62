import assert from 'node:assert/strict'
import { test } from 'node:test'
import { composeBackups } from '../../../src/cli/deploy/compose/compose-backups.ts'

test("a service's backup settings override its project's, and name the project's secrets", () => {
  const { backups, problems } = composeBackups(
    'shop',
    `x-p2p-backup: { to: "s3:https://s3.example/b", credentials: s3, keep: 5, live: true }
services:
  web: {}
  cache: { x-p2p-backup: false }
  wiki: { x-p2p-backup: { to: "node:office", dump: cat $$DB, load: cat >$$DB } }`,
  )
  assert.deepEqual(problems, [])
  assert.deepEqual(Object.fromEntries(backups), {
    web: { to: 's3:https://s3.example/b', credentials: 'shop/s3', keep: 5, live: true },
    cache: false,
    wiki: { to: 'node:office', keep: 5, dump: 'cat $DB', load: 'cat >$DB' },
  })
})

test('names the place of invalid backup settings', () => {
  const problemOf = (settings: string) =>
    composeBackups('shop', `services: { db: { x-p2p-backup: ${settings} } }`).problems.join()
  assert.match(problemOf('{ keep: 3 }'), /^services\.db\.x-p2p-backup: it needs "to"/)
  assert.match(problemOf('{ to: /nas, dump: cat }'), /dump needs load/)
  assert.match(problemOf('{ to: /nas, kep: 3 }'), /^services\.db\.x-p2p-backup: .*kep/)
  assert.match(
    problemOf('{ to: "rest:https://me:secret@nas.example/" }'),
    /^services\.db\.x-p2p-backup\.to: must not contain a password/,
  )
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { composeExtensions } from '../../../src/project-file/compose/compose-extensions.ts'

test("a service's backup settings override its project's, and name the project's secrets", () => {
  const { backups, problems } = composeExtensions(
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
    composeExtensions('shop', `services: { db: { x-p2p-backup: ${settings} } }`).problems.join()
  assert.equal(problemOf('{ keep: 3 }'), '')
  assert.match(problemOf('{ to: /nas, dump: cat }'), /^services\.db\.x-p2p-backup: dump needs load/)
  assert.match(problemOf('{ to: /nas, kep: 3 }'), /^services\.db\.x-p2p-backup: .*kep/)
  assert.match(
    problemOf('{ to: "rest:https://me:secret@nas.example/" }'),
    /^services\.db\.x-p2p-backup\.to: must not contain a password/,
  )
})

test('a preview gets only its own hosts, and an unknown key of ours is refused', () => {
  const yaml = `services:
  web: { x-p2p-hosts: [shop.example, www.shop.example], x-p2p-preview-hosts: "{preview}.shop.example" }
  admin: { x-p2p-hosts: admin.example, x-other: 1 }`
  const hostsOf = (isPreview: boolean) => Object.fromEntries(composeExtensions('shop', yaml, isPreview).hosts)
  assert.deepEqual(hostsOf(false), { web: ['shop.example', 'www.shop.example'], admin: ['admin.example'] })
  assert.deepEqual(hostsOf(true), { web: ['{preview}.shop.example'] })
  const problemOf = (keys: string) => composeExtensions('shop', `services: { web: { ${keys} } }`).problems.join()
  assert.match(problemOf('x-p2p-host: shop.example'), /^services\.web\.x-p2p-host: unknown key; use .*x-p2p-hosts/)
  assert.match(problemOf('x-p2p-sticky: maybe'), /^services\.web\.x-p2p-sticky: /)
  const { requests } = composeExtensions(
    'shop',
    'services: { a: { x-p2p-sticky: true }, b: { x-p2p-sticky: "false" }, c: {} }',
  )
  assert.deepEqual(
    Array.from(requests.values(), ({ sticky }) => sticky),
    [true, false, undefined],
  )
  assert.match(problemOf('x-p2p-hosts: [1]'), /^services\.web\.x-p2p-hosts\.0: /)
})

test('reads the keys for renames', () => {
  const yaml = 'services: { main: { x-p2p-old-key: db, x-p2p-start-empty: media } }'
  const { oldKeys, requests } = composeExtensions('shop', yaml)
  assert.deepEqual([oldKeys.get('main'), requests.get('main')?.startEmpty], ['db', ['media']])
})

test('reads a login, and lists the valid roles for a wrong one', () => {
  const { requests } = composeExtensions(
    'shop',
    'services: { a: { x-p2p-login: admin }, b: { x-p2p-login: none }, c: {} }',
  )
  assert.deepEqual(
    Array.from(requests.values(), ({ login }) => login),
    ['admin', 'none', undefined],
  )

  const { problems } = composeExtensions('shop', 'services: { web: { x-p2p-login: true } }')
  assert.match(problems.join(), /^services\.web\.x-p2p-login: .*operator.*none/)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withImageDefaults } from '../../../../src/bundles/image/image-defaults.ts'
import { databaseOf, holdsDatabase, volumesBesideDatabase } from '../../../../src/data/backups/databases.ts'
import { repositoryAt } from '../../../../src/data/contract/service-backups.ts'

test('recognises a database by its image, but not the tools around it', () => {
  const expected = {
    'postgres:17': 'postgres',
    'registry.example:5000/postgis/postgis@sha256:00': 'postgres',
    'mysql:8': 'mysql',
    mariadb: 'mysql',
    'docker.io/library/mongo:8': 'mongodb',
    'valkey/valkey:8-alpine': 'redis',
    'bitnami/redis': undefined,
    'prometheuscommunity/postgres-exporter': undefined,
    'mongo-express': undefined,
  }
  for (const [image, database] of Object.entries(expected))
    assert.equal(databaseOf({ container: { image } }), database, image)
  assert.equal(databaseOf({ container: { image: 'mongo', args: ['--replSet', 'main'] } }), undefined)
})

test("tells a database's own volume from the others", () => {
  const beside = (volumes: Record<string, string>, env = {}) =>
    Object.keys(volumesBesideDatabase({ env, container: { image: 'postgres:18', volumes } }))
  assert.deepEqual(beside({ '/var/lib/postgresql': 'pg', '/ledgers': 'ledgers' }), ['/ledgers'])
  assert.deepEqual(beside({ '/pg': 'pg', '/pg2': 'other' }, { PGDATA: '/pg/data' }), ['/pg2'])
  assert.deepEqual(beside({ '/elsewhere': 'pg' }), [])
})

test("tells which of a service's directories holds its database", () => {
  const service = { name: 'db', volumes: { files: { name: 'files', directory: 'shop_volumes', folder: 'files' } } }
  const holders = (manifest: Parameters<typeof holdsDatabase>[1]) =>
    ['db', 'shop_volumes'].filter((directory) => holdsDatabase(directory, manifest, service)).join()
  const program = (env: Record<string, string>, ...args: string[]) => ({ exec: { command: 'postgres', args, env } })
  assert.equal(holders(program({ PGDATA: '{data}/pg', EXPORTS: '{volume:files}' })), 'db')
  assert.equal(holders(program({ PGDATA: '{volume:files}/pg' })), 'shop_volumes')
  assert.equal(holders(program({}, '-D', '{volume:files}')), 'shop_volumes')
  const container = (volumes: Record<string, string>) => ({ container: { image: 'mysql', volumes } })
  assert.equal(holders(container({ '/var/lib/mysql': 'own', '/exports': 'files' })), 'db')
  assert.equal(holders(container({ '/var/lib/mysql': 'files' })), 'shop_volumes')
  assert.equal(holders(container({ '/elsewhere': 'files' })), 'db,shop_volumes')
})

test('separates a bucket from the repository as restic does', () => {
  const places = ['b2:shop', 'b2:shop:old', 'gs:shop', 's3:https://s3.example/shop/'].map((to) =>
    repositoryAt(to, 'db'),
  )
  assert.deepEqual(places, ['b2:shop:db', 'b2:shop:old/db', 'gs:shop:/db', 's3:https://s3.example/shop/db'])
})

test('keeps the data of Redis and Valkey, whose images declare no volume', () => {
  const volumesOf = (image: string, more = {}) =>
    withImageDefaults({ container: { image, ...more } }, {} as never, { wantsPort: false, isJob: false }).manifest
      .container?.volumes
  for (const image of ['redis:8', 'docker.io/valkey/valkey:9-alpine', 'redis@sha256:00'])
    assert.deepEqual(volumesOf(image), { '/data': 'data' })
  for (const image of ['bitnami/redis', 'oliver006/redis_exporter']) assert.equal(volumesOf(image), undefined)
  assert.equal(volumesOf('redis', { tmpfs: { '/data': '' } }), undefined)
})

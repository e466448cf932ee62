import assert from 'node:assert/strict'
import { test } from 'node:test'
import { programIn } from '../../../../src/bundles/image/bundle-image.ts'
import { withImageDefaults } from '../../../../src/builds/packing/image-defaults.ts'
import {
  engineOf,
  holdsDatabase,
  majorVersionOf,
  unmountedDataPath,
  volumesBesideDatabase,
} from '../../../../src/databases/engines/recognition.ts'
import { repositoryAt } from '../../../../src/backups/contract/service-backups.ts'
import type { Manifest } from '../../../../src/service/index.ts'

const databaseOf = (service: Parameters<typeof engineOf>[0]) => engineOf(service)?.name

const TIMESCALE = ['PATH=/usr/lib/postgresql/17/bin:/bin', 'PGDATA=/home/postgres/pgdata/data', 'TOKEN=secret']

function packed(Env: string[], command: string, container: Manifest['container'] = {}) {
  return {
    manifest: { container: { image: 'shop/store', ...container } },
    image: { program: programIn({ Env, Cmd: [command] }) },
  }
}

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
    assert.equal(databaseOf({ manifest: { container: { image } } }), database, image)
  assert.equal(databaseOf({ manifest: { container: { image: 'mongo', args: ['--replSet', 'main'] } } }), undefined)
})

test("recognises a database and its version by its image's variables, if the container runs the server", () => {
  assert.deepEqual(Object.keys(packed(TIMESCALE, 'postgres').image.program.env), ['PATH', 'PGDATA'])
  for (const args of [[], ['-c', 'fsync=off'], ['sh', '-c', 'id; exec docker-entrypoint.sh postgres']])
    assert.equal(majorVersionOf(packed(TIMESCALE, 'postgres', { args })), 17)
  for (const image of ['postgres:alpine', 'postgres@sha256:00', 'shop/store:20.1'])
    assert.equal(majorVersionOf(packed(['PG_MAJOR=18'], 'postgres', { image })), 18)
  assert.equal(majorVersionOf(packed(['PG_MAJOR=18', 'PGTARGET=18'], 'postgres')), undefined)
  assert.equal(databaseOf(packed(['MARIADB_VERSION=1:11.8'], 'mariadbd')), 'mysql')
  assert.equal(databaseOf(packed(['MONGO_MAJOR=8.0'], 'mongod')), 'mongodb')
  assert.equal(databaseOf(packed(['VALKEY_VERSION=9'], 'valkey-server')), 'redis')
  assert.equal(databaseOf(packed(['PG_MAJOR=18'], '/backup.sh')), undefined)
  assert.equal(databaseOf(packed(['PG_MAJOR=18'], 'postgres', { args: ['psql', '-U', 'postgres'] })), undefined)
})

test('finds data that is on no volume', () => {
  const unmounted = (container: Manifest['container'], env = {}) =>
    unmountedDataPath(packed(TIMESCALE, 'postgres', container), env)
  const usual = { volumes: { '/var/lib/postgresql/data': 'pg' } }
  assert.equal(unmounted(usual), '/home/postgres/pgdata/data')
  assert.equal(unmounted(usual, { PGDATA: '/var/lib/postgresql/data/main' }), undefined)
  assert.equal(unmounted({ tmpfs: { '/home/postgres': '' } }), undefined)
  assert.equal(unmounted({ args: ['psql'] }), undefined)
  const volumes = { '/home/postgres/pgdata/': 'pg', '/exports': 'exports' }
  assert.equal(unmounted({ volumes }), undefined)
  assert.deepEqual(volumesBesideDatabase(packed(TIMESCALE, 'postgres', { volumes })), { '/exports': 'exports' })
  const moved = { args: ['--datadir=/srv/db'], volumes: { '/var/lib/mysql': 'db' } }
  assert.equal(unmountedDataPath(packed(['MYSQL_MAJOR=8.4'], 'mysqld', moved), {}), '/srv/db')
})

test("tells a database's own volume from the others", () => {
  const beside = (volumes: Record<string, string>, env = {}) =>
    Object.keys(volumesBesideDatabase({ manifest: { env, container: { image: 'postgres:18', volumes } } }))
  assert.deepEqual(beside({ '/var/lib/postgresql': 'pg', '/ledgers': 'ledgers' }), ['/ledgers'])
  assert.deepEqual(beside({ '/pg': 'pg', '/pg2': 'other' }, { PGDATA: '/pg/data' }), ['/pg2'])
  assert.deepEqual(beside({ '/elsewhere': 'pg' }), [])
})

test("tells which of a service's directories holds its database", () => {
  const service = { name: 'db', volumes: { files: { name: 'files', directory: 'shop_volumes', folder: 'files' } } }
  const holders = (manifest: Manifest) =>
    ['db', 'shop_volumes'].filter((directory) => holdsDatabase(directory, { manifest }, service)).join()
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

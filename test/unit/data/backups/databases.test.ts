import assert from 'node:assert/strict'
import { test } from 'node:test'
import { databaseOf } from '../../../../src/data/backups/databases.ts'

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

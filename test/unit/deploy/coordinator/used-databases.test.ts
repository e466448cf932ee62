import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { usedDatabaseNotes, withUsedDatabases } from '../../../../src/deploy/coordinator/used-databases.ts'
import type { ServicePlan } from '../../../../src/deploy/plan/index.ts'

const SERVERS = { pg: 'postgres', maria: 'mariadb', keys: 'valkey', mongo: undefined, site: undefined }
const TARGETS = {
  plans: Object.entries(SERVERS).map(([service, kind]) => {
    const deployment = { service, generation: 1, ...(kind && { database: { kind } }) }
    return { service, generation: 1, deployments: [deployment] } as unknown as ServicePlan
  }),
  manifestOf: ({ service }: Deployment) => ({ container: { ports: { main: service === 'mongo' ? 27_017 : 8080 } } }),
}

function deployed(target: string, value: string, base?: Deployment): Deployment {
  const deployment = { uses: { db: target }, env: { ADDRESS: value } } as unknown as Deployment
  return withUsedDatabases(deployment, base, {}, TARGETS)
}

test('each kind of database has its usual port, and only PostgreSQL and Redis get TLS from the node', () => {
  const found = (target: string) => deployed(target, '{uses:db.host}').usedDatabases?.[target]

  assert.deepEqual(found('pg:sql'), { port: 5432, acceptsTls: true, needsUsualPort: true })
  assert.deepEqual(found('keys:redis'), { port: 6379, acceptsTls: true, needsUsualPort: true })
  assert.deepEqual(found('maria:sql'), { port: 3306, needsUsualPort: true })
  assert.deepEqual(found('mongo:main'), { port: 27_017, needsUsualPort: true })
  assert.equal(found('site:main'), undefined)
})

test('an app that gets only the whole address does not need the usual port', () => {
  assert.deepEqual(deployed('pg:sql', '{uses:db}').usedDatabases, { 'pg:sql': { port: 5432, acceptsTls: true } })
})

test('running processes keep a plain port, and the deploy that replaces them warns of the change', () => {
  const older = { uses: { db: 'pg:sql' } } as unknown as Deployment
  const again = (base?: Deployment): Deployment => deployed('pg:sql', '{uses:db.host}', base)

  assert.equal(again(again(older)).usedDatabases, undefined)
  assert.deepEqual(again(again()), again())
  assert.ok(deployed('keys:redis', '{uses:db}', older).usedDatabases)

  assert.match(usedDatabaseNotes(older, again()).join(), /address of pg:sql may change.*with TLS/)
  assert.deepEqual(usedDatabaseNotes(again(), again()), [])
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { limitRefusals } from '../../../../src/deploy/coordinator/limited-deploy.ts'
import { DEPLOYMENT_DEFAULTS } from '../../../../src/deploy/index.ts'

test("a project's token may use the project's secrets, but not the credentials of its backups", () => {
  const version = { service: 'shop-web', project: 'shop', artifact: 'a', version: '1.0.0' }
  const history = { generation: 1, processGeneration: 1, by: 'ci', atMs: 0, reason: 'deployed' }
  const refusalsFor = (secret: string): string[] =>
    limitRefusals(
      { ...DEPLOYMENT_DEFAULTS, ...version, ...history, secrets: { KEY: secret } },
      {
        rights: { services: ['shop-web'], project: 'shop' },
        plan: undefined,
        manifestOf: () => ({}),
        isBackupSecret: (name) => name === 'shop/s3',
      },
    ).map(({ message }) => message)
  assert.deepEqual(refusalsFor('shop/password'), [])
  assert.match(refusalsFor('shop/s3').join(), /shop\/s3, which holds the credentials of backups/)
})

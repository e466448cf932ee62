import assert from 'node:assert/strict'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { rehearsalFile } from '../../../src/project-file/develop/rehearsal-file.ts'

function rehearsed(env: object, environments = {}, environment?: string) {
  const services = { web: { path: '.', hosts: ['shop.example'], env }, mail: { path: 'mail' } }
  return rehearsalFile(stringify({ name: 'shop', services, environments }), 'p2p.yaml', 20_000, environment).file
}

test("a rehearsal refuses production's external database, until the environment preview names one", () => {
  for (const url of [
    'postgres://app@db.example/shop',
    'jdbc:mysql://10.0.0.5/shop',
    'mongodb+srv://a:{secret:b}@c/d',
  ]) {
    assert.throws(() => rehearsed({ DB: url }), /p2p\.yaml:\d+:\d+: DB names a database outside the project/)
    assert.throws(() => rehearsed({ DB: url }, { preview: { env: { OTHER: '1' } } }), /environments\.preview/)
    for (const preview of [{ env: { DB: url } }, { services: { web: { env: { DB: url } } } }])
      assert.equal(rehearsed({ DB: url }, { preview }).services['web']?.env?.['DB'], url)
  }
  for (const url of ['{url:db}', 'redis://{uses:cache}/1', 'jdbc:postgresql://{url:db.host}/app', 'sqlite:///a.db'])
    assert.equal(rehearsed({ DB: url }).services['web']?.env?.['DB'], url)
})

test('the environment preview applies on top of the one that is rehearsed', () => {
  const staging = { services: { web: { env: { A: 'staging', B: 'staging', C: null } }, mail: null } }
  const preview = { services: { web: { env: { B: 'preview' } }, mail: { count: 1 } } }
  const { services } = rehearsed({ A: 'own', B: 'own', C: 'own', D: 'own' }, { staging, preview }, 'staging')

  assert.deepEqual(Object.keys(services), ['web'])
  assert.deepEqual(services['web']?.env, { A: 'staging', B: 'preview', D: 'own' })
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { rehearsalFile } from '../../../src/project-file/develop/rehearsal-file.ts'

function rehearsed(env: object, environments = {}, environment?: string) {
  const services = { web: { path: '.', hosts: ['shop.example'], env }, mail: { path: 'mail' } }
  return rehearsalFile(stringify({ name: 'shop', services, environments }), 'p2p.yaml', 20_000, environment).file
}

test('the environment preview applies on top of the one that is rehearsed', () => {
  const staging = { services: { web: { env: { A: 'staging', B: 'staging', C: null } }, mail: null } }
  const preview = { services: { web: { env: { B: 'preview' } }, mail: { count: 1 } } }
  const { services } = rehearsed({ A: 'own', B: 'own', C: 'own', D: 'own' }, { staging, preview }, 'staging')

  assert.deepEqual(Object.keys(services), ['web'])
  assert.deepEqual(services['web']?.env, { A: 'staging', B: 'preview', D: 'own' })
})

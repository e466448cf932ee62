import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { isClusterKey, ownerOfKey } from '../../../src/base/store/cluster-keys.ts'

const root = resolve(import.meta.dirname, '../../..')

test('the longest prefix decides who owns a key', () => {
  const ofCluster = ['pki/root', 'certs/ca_key.key', 'auth/revoked/1', 'gateway/hosts/a', 'cluster/members/a']
  const ofNode = ['certs/node_key.key', 'auth/revoked-elsewhere/1', 'gateway/plan/main', 'cluster/neighbours', 'new/x']
  assert.deepEqual([...ofCluster, ...ofNode].filter(isClusterKey), ofCluster)
})

test('every key that is declared next to a control store has an owner', () => {
  const found = globSync('src/**/*.ts', { cwd: root }).flatMap((file) => {
    const text = readFileSync(join(root, file), 'utf8')
    if (!text.includes("/control-store.ts'")) return []
    return [...text.matchAll(/^(?:export )?const [A-Z_]+ = '([a-z]+\/[\w./-]*)'$/gm)].map(([, key = '']) => key)
  })
  assert.ok(found.length > 50, `only ${found.length} keys were found`)
  assert.deepEqual(
    found.filter((key) => ownerOfKey(key) === undefined),
    [],
  )
})

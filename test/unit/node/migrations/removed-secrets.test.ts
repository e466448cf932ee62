import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { ProjectStore, type Revision } from '../../../../src/deploy/coordinator/projects/project-store.ts'
import { SecretStore } from '../../../../src/deploy/secrets/secret-store.ts'
import { pushVariables } from '../../../../src/pushes/coordinator/jobs/push-variables.ts'
import { removedSecrets } from '../../../../src/node/migrations/cluster/0013-removed-secrets.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

test('a push omits the secret of a variable that 3.14 removed, until someone sets it again', async () => {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const records = new ProjectStore(store)
  const secrets = new SecretStore({ store, clock, log: silentLogger })
  const needs = { records, secrets, originalOf: () => undefined, previews: { isForeignSecret: () => false } }
  const pushed = (): string[] => Object.keys(pushVariables(needs, 'shop', false).values)

  const revise = async (number: number, names: string[]): Promise<void> => {
    const variables = { stored: names.map((name) => ({ name, secret: `shop/${name}` })) }
    const revision = { number, state: 'succeeded', atMs: clock.wallMs(), deployments: [], variables }
    await records.saveRevision('shop', revision as unknown as Revision)
    await clock.run(1_000)
  }
  await records.update('shop', () => ({ variables: [] }))
  for (const name of ['shop/IMPORTED', 'shop/PAY_KEY']) await secrets.set(name, 'first-value', 'ada')
  await revise(1, ['PAY_KEY'])
  await revise(2, [])

  await removedSecrets(needs).apply(new AbortController().signal)
  await records.forgetRevisions('shop')
  assert.deepEqual(pushed(), ['IMPORTED'])

  await secrets.set('shop/PAY_KEY', 'second-value', 'ada')
  assert.deepEqual(pushed(), ['IMPORTED', 'PAY_KEY'])

  await secrets.set('shop-preview/PAY_KEY', 'first-value', 'ada')
  await records.update('shop', () => ({ removedSecrets: { 'shop-preview/PAY_KEY': 1 } }))
  assert.deepEqual(pushVariables(needs, 'shop', true).values, {})
})

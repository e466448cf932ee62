import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HostRoute } from '../../../../src/deploy/contract/host-steps.ts'
import { deploySteps } from '../../../../src/deploy/coordinator/projects/project-steps.ts'

test('a path is routed only once its hostname has its login', () => {
  const path: HostRoute = { host: 'shop.example/api', service: 'api' }
  const root: HostRoute = { host: 'shop.example', service: 'web', login: 'operator' }

  for (const phase of ['first', 'last']) {
    const hosts = { first: [], last: [], removed: [], [phase]: [path, root] }
    const steps = deploySteps({ rollouts: [], hosts, owners: [], pruned: [] })
    assert.partialDeepStrictEqual(steps, [{ route: root }, { route: path, needs: [0] }])
  }
})

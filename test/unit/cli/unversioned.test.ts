import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiDeployPlan, ApiRollout } from '../../../src/api/types.ts'
import { planText } from '../../../src/deploy/contract/text/plan-text.ts'
import { outcomeText } from '../../../src/deploy/contract/text/rollout-text.ts'

const style = (_format: unknown, text: string): string => text

test('shows no version for an unversioned service', () => {
  const plan = {
    service: 'site',
    to_version: '0.0.0',
    changes: [{ path: 'version', to: '0.0.0' }],
    nodes: [],
    incompatible: [],
    warnings: [],
    refusals: [],
  } as unknown as ApiDeployPlan
  assert.equal(planText(plan, style), 'site, new\n')
  assert.match(planText({ ...plan, from_version: '1.2.0' }, style), /^site 1\.2\.0 -> –\n/)

  const rollout = { service: 'site', from_version: '0.0.0', to_version: '0.0.0', wanted: 0, started_at_ms: 0 }
  const ended = (state: ApiRollout['state']): string =>
    outcomeText({ ...rollout, state } as unknown as ApiRollout, style)
  assert.equal(ended('succeeded'), 'Done: site')
  assert.match(ended('rolled-back'), /^Rolled back: site failed, the previous version is running again/)
})

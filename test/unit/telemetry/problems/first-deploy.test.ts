import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { OperationStatus } from '../../../../src/deploy/contract/operation.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { isExpectedAtFirst } from '../../../../src/telemetry/problems/first-deploy.ts'
import type { DeployedService } from '../../../../src/telemetry/timeline/deployment-events.ts'

const DOWN: Finding = { id: 'host/a', cause: 'no-instance', severity: 'error', title: '', detail: '', service: 'web' }

test('a site is not down while its service waits for its turn in a deploy', () => {
  const during = (state: string): boolean =>
    isExpectedAtFirst(DOWN, new Map(), {
      list: () => [
        { id: 1, kind: 'deploy', state: 'running', steps: [{ service: 'web', state }] } as unknown as OperationStatus,
      ],
    })
  assert.deepEqual(['waiting', 'skipped', 'failed'].map(during), [true, false, false])
})

test('only a first rollout without problems excuses missing instances', () => {
  const during = (rollout: object, problems: string[] = [], finding = DOWN): boolean =>
    isExpectedAtFirst(finding, new Map([['web', { rollout, problems } as unknown as DeployedService]]), undefined)
  assert.equal(during({ state: 'running' }), true)
  assert.equal(during({ state: 'running', fromVersion: '1' }), false)
  assert.equal(during({ state: 'failed' }), false)
  assert.equal(during({ state: 'running' }, ['no node fits']), false)
  assert.equal(during({ state: 'running' }, [], { ...DOWN, cause: 'exit' }), false)
})

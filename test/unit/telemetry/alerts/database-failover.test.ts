import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member } from '../../../../src/base/cluster/member.ts'
import { LostMachines } from '../../../../src/telemetry/alerts/lost-machines.ts'
import type { Problem } from '../../../../src/telemetry/contract/problem.ts'
import { copyProblems } from '../../../../src/telemetry/problems/copy-problems.ts'
import type { DeployedService } from '../../../../src/telemetry/timeline/deployment-events.ts'

/** Returns the alerts just after `a`, which had the primary, has died. */
function alerts(kind: 'changing' | 'unprotected' | 'no-primary', primary: string): Problem[] {
  const database: DeployedService = {
    deployment: { service: 'db', version: '1', by: '', reason: '', isStopped: false },
    wanted: 1,
    healthy: Number(primary !== 'a'),
    data: { nodeIds: [primary] },
    replication: { failuresTolerated: 0, copies: [], problem: { kind, text: '', remedy: 'p2p db failover' } },
  }
  const found = [
    { id: 'node/a', cause: 'node-down', node_id: 'a', severity: 'error', detail: '' },
    ...copyProblems(database),
  ]
  const problems = found.map((finding) => ({ ...finding, since: new Date(0).toISOString() }) as Problem)
  const members = [{ status: 'dead', sinceMs: 0, record: { nodeId: 'a', services: [{ name: 'db' }] } } as Member]
  return new LostMachines().merge(problems, { nowMs: 0, members, deployed: () => [database], firing: new Set() })
}

test('a failover raises nothing while it runs, and then one warning', () => {
  assert.deepEqual(alerts('changing', 'a'), [])
  const [alert, ...others] = alerts('unprotected', 'b')
  assert.deepEqual([alert?.severity, others], ['warning', []])
  assert.match(alert?.detail ?? '', /db tolerates no further failure/)
})

test('a failover that cannot be proven safe is an error, with its remedy', () => {
  assert.partialDeepStrictEqual(alerts('no-primary', 'a'), [{ severity: 'error', remedy: 'p2p db failover' }])
})

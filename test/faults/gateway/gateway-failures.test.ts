import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runGatewayFailures, faultsOf } from '../support/gateway-failures.ts'

test('requests succeed during updates, a gateway drain, a coordinator outage and kills', async () => {
  const stages = await runGatewayFailures({
    requestsPerSecond: 50,
    updates: 2,
    awaySeconds: 1,
    instanceKills: 1,
    workerKills: 1,
  })
  for (const stage of stages) {
    // A POST that reaches an instance just as it is killed may have run, so the gateway does not retry it.
    const mayFail = (method: string): boolean => method === 'POST' && stage.killedMs.length > 0
    assert.deepEqual(
      faultsOf(stage).filter(({ method }) => !mayFail(method)),
      [],
      stage.name,
    )
    assert.ok(stage.visits.requests > 0, stage.name)
  }
})

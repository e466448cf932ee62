import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { judgeRoute } from '../../../../src/telemetry/problems/route-verdict.ts'
import { SiteWatch, type SiteWatchNeeds } from '../../../../src/telemetry/problems/site-watch.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

/** Returns the remedy for a route that always fails. */
async function remedyOf(route: string, more: { status?: object; deployment?: object; logged?: string } = {}) {
  const clock = new ManualClock()
  const slot = { fromMs: clock.wallMs(), toMs: clock.wallMs() + 1_000, requests: 30, failures: 30 }
  clock.advance(20_000)
  const status = { deployment: { service: 'paste', dependsOn: [], ...more.deployment }, ...more.status }
  const lines = more.logged ? [{ logger: 'Service.paste', level: 'ERROR', message: more.logged, fieldsJson: '{}' }] : []
  const watch = new SiteWatch({
    makesCalls: () => false,
    clock,
    log: silentLogger,
    logs: { query: async () => ({ lines }) },
    hosts: () => [{ host: 'paste.example', service: 'paste' }],
    slowRoutes: () => new Map(),
    hasFailures: () => true,
    failingRoutes: async () => new Map([[route, [slot]]]),
    deployments: { list: () => [status] },
  } as unknown as SiteWatchNeeds)
  await watch.start()
  clock.advance(3_000)
  await watch.stop()
  const [finding] = watch.findings()
  assert.equal(finding?.cause, 'route-failing')
  return finding.remedy
}

test('a failing route is reported without a deploy, until it works again or its errors are old', () => {
  const slot = (atS: number, requests: number, failures: number) => ({
    fromMs: atS * 1_000,
    toMs: (atS + 5) * 1_000,
    requests,
    failures,
  })
  const slots = [slot(0, 500, 0), slot(100, 4, 4), slot(110, 4, 4)]
  const at = (atS: number, outageMs = 0) => ({ nowMs: atS * 1_000, changes: [], outageMs })

  assert.deepEqual(judgeRoute('GET /a', slots, at(120)), { sinceMs: 100_000, requests: 8, failures: 8 })
  assert.equal(judgeRoute('GET /a', [...slots, slot(115, 2, 0)], at(120)), undefined)
  assert.equal(judgeRoute('GET /a', slots, at(500)), undefined)
  assert.equal(judgeRoute('GET /a', slots, at(120, 115_000)), undefined, 'an outage explains them')
  assert.equal(judgeRoute('GET /.env', slots.slice(1), at(120)), undefined, 'it has never worked')
})

test('a write that fails without a logged error names the read-only folder, if the service can save files nowhere', async () => {
  assert.match((await remedyOf('POST /documents')) ?? '', /possible cause.*read-only.*paste has no volume.*"volumes: /)
  assert.equal(await remedyOf('GET /documents'), undefined)
  for (const more of [
    { logged: 'TypeError: a is not a function' },
    { status: { container: {} } },
    { deployment: { volumes: { data: {} } } },
    { deployment: { usesDataDirectory: true } },
  ])
    assert.equal(await remedyOf('POST /documents', more), undefined, JSON.stringify(more))
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { shownServices } from '../../../dashboard/src/live/shown-service.ts'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'

test('a database is shown with its working copies, and with a warning if it tolerates no failure', () => {
  const shown = (last: string, problem?: object): unknown[] => {
    const status = {
      deployment: { service: 'db', database: { copies: 3 } },
      wanted: 1,
      running: 1,
      healthy: 1,
      problems: [],
      replication: { copies: ['serving', 'streaming', last].map((state) => ({ state })), problem },
    } as unknown as ApiDeploymentStatus
    const facts = { services: [], deployments: [status], troubles: [], isBuiltIn: () => false, nowMs: 0 }
    return shownServices(facts).flatMap(({ tone, word, reason }) => [tone, word, reason])
  }
  assert.deepEqual(shown('streaming'), ['ok', '3 of 3 copies', ''])
  const text = 'The standby on c is offline'
  assert.deepEqual(shown('offline', { kind: 'unprotected', text }), ['warn', '2 of 3 copies', text])
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { timesOf } from '../../../src/runtime/host/instance-factory.ts'
import type { ServiceSpec } from '../../../src/runtime/index.ts'

test('a worker gets 30 s to stop, unless its manifest sets a limit', () => {
  const cases: [kind: ServiceSpec['kind'], manifest: ServiceSpec['manifest'], limitMs: number | undefined][] = [
    ['exec', {}, 30_000],
    ['exec', { ports: { metrics: 0 } }, 30_000],
    ['container', {}, 30_000],
    ['exec', { stopTimeoutMs: 200 }, 200],
    ['exec', { ports: { http: 0 }, web: {} }, undefined],
    ['container', { ports: { http: 0 } }, undefined],
    ['process', {}, undefined],
  ]
  for (const [kind, manifest, limitMs] of cases) {
    assert.equal(timesOf({ kind, manifest } as ServiceSpec).stopTimeoutMs, limitMs, JSON.stringify([kind, manifest]))
  }
})

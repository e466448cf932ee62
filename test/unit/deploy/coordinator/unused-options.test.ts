import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment, DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { unusedOptions } from '../../../../src/deploy/coordinator/unused-options.ts'
import { NO_PERMISSIONS } from '../../../../src/bundles/permissions.ts'
import { parseManifest } from '../../../../src/service/definition/manifest.ts'

function unused(manifest: object, request: Partial<DeployRequest>, deployment: Partial<Deployment> = {}): string[] {
  const warnings = unusedOptions({ service: 'shop', ...request }, deployment as Deployment, parseManifest(manifest))
  return warnings.map((warning) => warning.replace(/ (has no effect|is passed only).*/, ''))
}

test('warns about secrets and configuration that the service cannot read', () => {
  const request = { secrets: { a: 'shop/a', b: 'shop/b' }, config: { c: 1, d: 2 } }
  const exec = { command: 'shop', args: ['{config:c}'], env: { A: '{secret:a}' } }
  assert.deepEqual(unused({}, request), [])
  assert.deepEqual(unused({ exec }, request), ['--secret b', '--config d'])
  assert.deepEqual(unused({ web: { files: '.' } }, request), ['--secret a', '--secret b', '--config c', '--config d'])
})

test('warns about rollout options for jobs, redundant placement options and unrequested grants', () => {
  const rollout = { update: { kind: 'all-at-once' }, healthyMs: 0 } as const
  assert.deepEqual(unused({}, rollout), [])
  assert.deepEqual(unused({}, rollout, { job: { kind: 'once', retries: 0 } }), ['--strategy', '--healthy-for'])
  const placement = { labels: {}, perNodeMax: 2, spreadBy: 'zone' }
  assert.deepEqual(unused({}, { placement }, { count: 'every' }), ['--per-node', '--spread-by'])
  const granted = { ...NO_PERMISSIONS, net: true, childProcess: true }
  assert.deepEqual(unused({ permissions: { net: true } }, { granted }), ['--grant childProcess'])
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ServiceRecord } from '../../../src/base/cluster/member.ts'
import type { GatewayPlan } from '../../../src/gateway/contract/gateway-admin.ts'
import { settingsOfGateway } from '../../../src/gateway/gateway-settings.ts'
import { MemberTable } from '../../support/member-table.ts'

const PLAN = { gateway: { nodeId: 'gate' }, permits: { orders: '', web: '', other: '' } } as unknown as GatewayPlan

function serviceOf(name: string): ServiceRecord {
  return { name, version: '1.0.0', description: '', health: 'healthy', methods: [] }
}

test('requests wait for every service of a node that restarts, and not for those of a node that has stopped', () => {
  const membership = new MemberTable('gate')
  const needs = { membership, transport: { address: () => ({ host: '::', port: 8001 }) } }
  const paused = () => settingsOfGateway(needs, PLAN, { cluster: 'test', traceRatio: 0 }).paused
  const record = { services: ['orders', 'web'].map(serviceOf), paused: ['web'] }

  membership.set('worker', { ...record, isRestarting: true }, 'left')
  assert.deepEqual(paused(), ['orders', 'web'])

  membership.set('worker', record, 'left')
  assert.deepEqual(paused(), [])
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ADDRESSES_MAX, type NodeRecord, type ServiceRecord } from '../../../src/base/cluster/member.ts'
import { fitRecord } from '../../../src/network/fit-record.ts'
import { INDISPENSABLE } from '../../../src/network/index.ts'
import { encodeRecord } from '../../../src/network/record.ts'
import { fc } from '../../support/fast-check.ts'
import { nodeRecord } from './swim-fixture.ts'

const names = (count: number, prefix: string): string[] => Array.from({ length: count }, (_, i) => `${prefix}_${i}`)

function service(name: string, methods: string[], more: Partial<ServiceRecord> = {}): ServiceRecord {
  return { name, version: '1.0.0', description: `All about ${name}`, health: 'healthy', methods, ...more }
}

const shops = (count: number, methods: number, more?: Partial<ServiceRecord>): ServiceRecord[] =>
  Array.from({ length: count }, (_, i) => service(`shop${i}`, names(methods, 'list_customer_orders'), more))

/** The non-service fields of a coordinator's record, at their maximum length. */
const guarding: Partial<NodeRecord> = {
  tokenKeys: 'k'.repeat(4_000),
  revokedSerials: Array.from({ length: 300 }, (_, i) => i.toString(16).padStart(40, 'a')),
}

test('leaves a record that fits unchanged', () => {
  const record = { ...nodeRecord('a'), services: shops(3, 60) }
  assert.deepEqual(
    fitRecord(record, () => 0),
    { record, left: new Map() },
  )
})

test('keeps the methods that are being called and flags that there are more', () => {
  const own = service('system', names(40, 'own_method'))
  const whole = { ...nodeRecord('a'), services: [...shops(20, 60, { idempotent: ['list_customer_orders_59'] }), own] }
  const worth = (name: string, method: string): number =>
    name === 'system' ? INDISPENSABLE : name === 'shop19' && method.endsWith('_59') ? 7 : 0
  const { record, left } = fitRecord(whole, worth)
  assert.ok(encodeRecord(record), 'other nodes accept it')
  assert.deepEqual(
    record.services.map(({ name }) => name),
    whole.services.map(({ name }) => name),
  )
  const told = (name: string) => record.services.find((candidate) => candidate.name === name)
  assert.deepEqual(told('system')?.methods, own.methods)
  assert.equal(told('system')?.hasMoreMethods, undefined)
  assert.deepEqual(told('shop19')?.idempotent, ['list_customer_orders_59'])
  assert.equal(told('shop19')?.hasMoreMethods, true)
  assert.equal(left.get('shop19'), 60 - (told('shop19')?.methods.length ?? 0))
  assert.ok((told('shop0')?.methods.length ?? 0) > 10, 'the available space is used')
})

test('trims services rather than keys or revocations', () => {
  const whole = { ...nodeRecord('a'), services: shops(30, 60) }
  const { record } = fitRecord({ ...whole, ...guarding }, () => 0)
  assert.ok(encodeRecord(record))
  assert.equal(record.revokedSerials, guarding.revokedSerials)
  assert.equal(record.tokenKeys, guarding.tokenKeys)
  assert.equal(record.services.length, 30)
})

test('subscribes to a wildcard when the topics do not fit', () => {
  const events = ['all:cache.cleared', ...names(31, 'orders.changed.in_a_warehouse_far_away')]
  const whole = { ...nodeRecord('a'), services: shops(40, 5, { events }) }
  const { record } = fitRecord(whole, () => 0)
  assert.ok(encodeRecord(record))
  assert.deepEqual(record.services[39]?.events, ['all:*', '*'])
})

test('always produces a valid record and reports every omission', () => {
  const name = fc.stringMatching(/^[a-zA-Z][a-zA-Z0-9_-]{0,62}$/)
  const services = fc.uniqueArray(
    fc.record({
      name,
      version: fc.string({ maxLength: 64 }),
      description: fc.string({ unit: 'grapheme', maxLength: 200 }),
      health: fc.constant('healthy' as const),
      methods: fc.uniqueArray(name, { maxLength: 128, size: 'max' }),
    }),
    { selector: (one) => one.name, maxLength: 300, size: 'max' },
  )
  fc.assert(
    fc.property(services, fc.nat(500), (found, addresses) => {
      const whole = {
        ...nodeRecord('a'),
        ...guarding,
        services: found,
        addresses: names(addresses, '[2001:db8::1]:8001'),
      }
      const { record, left } = fitRecord(whole, () => 0)
      assert.ok(encodeRecord({ ...record, recordVersion: Number.MAX_SAFE_INTEGER }))
      assert.equal(record.addresses.length, Math.min(addresses, ADDRESSES_MAX))
      for (const { name: of, methods } of found) {
        const told = record.services.find((one) => one.name === of)
        assert.equal((told?.methods.length ?? 0) + (left.get(of) ?? 0), methods.length)
        const isMarked = told ? told.hasMoreMethods === true : record.hasMoreServices === true
        assert.equal(isMarked, left.has(of))
      }
    }),
    { numRuns: 25 },
  )
})

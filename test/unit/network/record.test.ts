import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import type { NodeVerifier } from '../../../src/base/secrets/credentials.ts'
import type { NodeIdentity } from '../../../src/base/cluster/identity.ts'
import { canonicalJson } from '../../../src/base/json/canonical-json.ts'
import { encodeRecord, openRecord, sealRecord } from '../../../src/network/record.ts'
import { simulatedSigner, simulatedVerifier } from '../../../src/testing/index.ts'
import { FEW_RUNS, withBadPart } from '../../support/bad-parts.ts'
import { nodeRecord } from './swim-fixture.ts'
import { fc } from '../../support/fast-check.ts'

const identity: NodeIdentity = { cluster: 'test', role: 'worker', nodeId: 'a' }
const seal = (record: unknown, signer = identity) =>
  sealRecord(Buffer.from(canonicalJson(record) as string), simulatedSigner(signer))

test('encodes equal values identically', () => {
  assert.equal(canonicalJson({ b: [1, 'ü"'], a: undefined, A: null }), '{"A":null,"b":[1,"ü\\""]}')
  fc.assert(
    fc.property(fc.jsonValue(), (value) => {
      const text = canonicalJson(value) as string
      assert.equal(canonicalJson(JSON.parse(text)), text)
      assert.deepEqual(JSON.parse(text), JSON.parse(JSON.stringify(value)))
    }),
  )
})

test('round-trips a sealed record', () => {
  const record = { ...nodeRecord('a'), labels: { zone: 'cellar' }, tokenKeys: '{"keys":[]}' }
  const bytes = encodeRecord(record)
  assert.ok(bytes)
  const sealed = sealRecord(bytes, simulatedSigner(identity))
  assert.deepEqual(openRecord(sealed, simulatedVerifier, 'test'), { record, envelope: sealed })
})

test('rejects a record signed by another node, role or cluster', () => {
  const open = (record: unknown, cluster = 'test'): unknown => openRecord(seal(record), simulatedVerifier, cluster)
  assert.ok(open(nodeRecord('a')))
  assert.equal(open(nodeRecord('b')), undefined)
  assert.equal(open({ ...nodeRecord('a'), role: 'coordinator' }), undefined)
  assert.equal(open({ ...nodeRecord('a'), cluster: 'other' }), undefined)
  assert.equal(open(nodeRecord('a'), 'other'), undefined)
  assert.equal(openRecord(seal({ ...nodeRecord('a'), cluster: 'other' }), simulatedVerifier, 'other'), undefined)
})

test('signs with a dedicated context, so that other signatures by the same key are rejected', () => {
  const bytes = Buffer.from(canonicalJson(nodeRecord('a')) as string)
  const signer = simulatedSigner(identity)
  const bare = { bytes, signature: signer.sign(bytes), certificateChainPem: signer.certificateChainPem }
  assert.equal(openRecord(bare, simulatedVerifier, 'test'), undefined)
})

test('rejects a malformed record before verifying its signature', () => {
  const never: NodeVerifier = { verify: () => assert.fail('verified') }
  const bad: unknown[] = [
    null,
    [],
    {},
    { ...nodeRecord('a'), nodeId: '../a' },
    { ...nodeRecord('a'), recordVersion: -1 },
    { ...nodeRecord('a'), recordVersion: 1.5 },
    { ...nodeRecord('a'), recordVersion: 2 ** 60 },
    { ...nodeRecord('a'), addresses: ['x'.repeat(301)] },
    { ...nodeRecord('a'), labels: { x: 1 } },
    { ...nodeRecord('a'), services: [{ name: 'x' }] },
  ]
  for (const record of bad) assert.equal(openRecord(seal(record), never, 'test'), undefined)
  for (const noise of ['', '{', '['.repeat(30_000)]) {
    assert.equal(openRecord(sealRecord(Buffer.from(noise), simulatedSigner(identity)), never, 'test'), undefined)
  }
})

test('prevents prototype pollution through labels and runtimes', () => {
  const openWith = (key: 'labels' | 'runtimes') => {
    const clean = JSON.stringify({ ...nodeRecord('a'), [key]: {} })
    const text = clean.replace(`"${key}":{}`, `"${key}":{"__proto__":{"x":"y"},"ok":"1"}`)
    return openRecord(sealRecord(Buffer.from(text), simulatedSigner(identity)), simulatedVerifier, 'test')
  }

  assert.equal(openWith('labels'), undefined, 'it is refused like any other invalid label')

  const runtimes = openWith('runtimes')?.record.runtimes
  assert.deepEqual(runtimes, { ok: '1' })
  assert.equal(Object.getPrototypeOf(runtimes), Object.prototype)
})

test('relays unknown fields from a later version without exposing them', () => {
  const opened = openRecord(seal({ ...nodeRecord('a'), colour: 'blue' }), simulatedVerifier, 'test')
  assert.deepEqual(opened?.record, nodeRecord('a'))
  assert.match(Buffer.from(opened?.envelope.bytes ?? []).toString(), /blue/)
})

test('does not encode a record that other nodes would reject', () => {
  assert.equal(encodeRecord({ ...nodeRecord('a'), labels: { 'no spaces': 'x' } }), undefined)
  const labels = Object.fromEntries(Array.from({ length: 200 }, (_, i) => [`label-${i}`, 'x'.repeat(200)]))
  assert.equal(encodeRecord({ ...nodeRecord('a'), labels }), undefined)
})

test('returns a valid record or undefined for arbitrary input and never throws', () => {
  fc.assert(
    fc.property(withBadPart({ ...nodeRecord('a'), labels: { zone: 'cellar' } }), ({ message }) => {
      const bytes = Buffer.from(JSON.stringify(message))
      const opened = openRecord(sealRecord(bytes, simulatedSigner(identity)), simulatedVerifier, 'test')
      assert.ok(opened === undefined || opened.record.nodeId === 'a')
    }),
    FEW_RUNS,
  )
})

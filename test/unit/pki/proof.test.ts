import assert from 'node:assert/strict'
import { createHash, createHmac, randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { isSameMac, type JoinFacts, joinMac, plotProof } from '../../../src/pki/proof.ts'

const key = Buffer.alloc(32, 1)
const facts: JoinFacts = {
  exporter: Buffer.alloc(32, 2),
  csrDer: Buffer.from('csr'),
  nodeId: 'worker-1',
  role: 'worker',
  nonce: 'nonce',
}

test('computes the join proof HMAC as specified in docs/internals/enrolment.md', () => {
  const parts = [
    'p2p-core join proof v1',
    facts.exporter,
    createHash('sha256').update('csr').digest(),
    'worker-1',
    'worker',
    'nonce',
  ]
  const hmac = createHmac('sha256', key)
  for (const part of parts) {
    const bytes = Buffer.from(part as string)
    hmac.update(Buffer.from([0, 0, 0, bytes.length])).update(bytes)
  }
  assert.equal(joinMac(key, facts), hmac.digest('hex'))
})

test('changes the proof when any input changes', () => {
  const changes: Partial<JoinFacts>[] = [
    { exporter: randomBytes(32) },
    { csrDer: Buffer.from('other') },
    { nodeId: 'worker-2' },
    { role: 'coordinator' },
    { nonce: 'other' },
    // Moving bytes from one field to the next must change the proof too.
    { nodeId: 'worker-1w', role: 'orker' as never },
  ]
  const macs = [facts, ...changes.map((change) => ({ ...facts, ...change }))].map((given) => joinMac(key, given))
  assert.equal(new Set([...macs, joinMac(Buffer.alloc(32, 9), facts)]).size, changes.length + 2)
})

test('does not accept a key file proof as a join proof', () => {
  const plot = { exporter: facts.exporter, clientNonce: 'nonce', caFingerprint: 'ab' }
  assert.notEqual(plotProof(key, plot), joinMac(key, facts))
  assert.notEqual(plotProof(key, plot), plotProof(key, { ...plot, clientNonce: 'other' }))
})

test('compares MACs exactly, ignoring hex case', () => {
  const mac = joinMac(key, facts)
  assert.ok(isSameMac(mac, mac.toUpperCase()))
  assert.ok(!isSameMac(mac, mac.slice(1)))
  assert.ok(!isSameMac(mac, `0${mac.slice(1)}`) || mac.startsWith('0'))
  assert.ok(!isSameMac(mac, ''))
})

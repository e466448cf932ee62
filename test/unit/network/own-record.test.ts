import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { NodeRecord } from '../../../src/base/cluster/member.ts'
import { OwnRecord } from '../../../src/network/own-record.ts'
import { ManualClock } from '../../support/manual-clock.ts'

function ownRecord() {
  const clock = new ManualClock()
  const published: NodeRecord[] = []
  const signer = { certificateChainPem: '', sign: () => new Uint8Array(64) }
  const own = new OwnRecord(
    { clock, log: silentLogger, signer, publish: ({ record }) => void published.push(record) },
    { nodeId: 'w1', role: 'worker', softwareVersion: '3.0.0', record: { labels: { rack: 'a' } } },
  )
  return { clock, own, published }
}

test('includes changes made before start in the initial record', () => {
  const { clock, own, published } = ownRecord()
  own.update({ addresses: ['10.0.0.1:8001'] })
  own.announce()
  const { record } = own.start('blue')
  assert.deepEqual([record.cluster, record.addresses, record.labels], ['blue', ['10.0.0.1:8001'], { rack: 'a' }])
  assert.equal(record.recordVersion, clock.wallMs())
  assert.deepEqual(published, [])
})

test('coalesces rapid changes into one higher version and announces nothing after stop', () => {
  const { clock, own, published } = ownRecord()
  const { record: first } = own.start('blue')
  for (const rack of ['b', 'c']) {
    assert.equal(own.update({ labels: { rack } }), true)
    own.announce()
  }
  assert.equal(own.update({ labels: { rack: 'c' } }), false)
  assert.equal(published.length, 0)
  clock.advance(250)
  assert.deepEqual(
    published.map(({ labels }) => labels),
    [{ rack: 'c' }],
  )
  assert.ok((published[0] as NodeRecord).recordVersion > first.recordVersion)
  own.outrank(first.recordVersion + 1_000_000)
  own.stop()
  clock.advance(1_000)
  assert.equal(published.length, 1)
})

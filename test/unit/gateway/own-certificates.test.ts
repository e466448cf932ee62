import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type OwnCertificate, OwnCertificates } from '../../../src/gateway/coordinator/own-certificates.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryStore } from '../../support/memory-store.ts'

test('reports a short-lived certificate when it is due for renewal', async (t) => {
  const clock = new ManualClock(Date.now())
  let issued = 0
  const certify = async (): Promise<OwnCertificate> => ({
    certificateChainPem: '',
    keyPem: '',
    trustPem: '',
    serial: String(++issued),
    issuedAtMs: clock.wallMs(),
    notAfterMs: clock.wallMs() + 180_000,
  })
  const onDue = t.mock.fn()
  const authority = { certify, isOfCurrentCa: () => true }
  const certificates = new OwnCertificates({ store: new MemoryStore(), clock, authority }, onDue)
  await certificates.of({ gateway: 'edge' })
  clock.advance(110_000)
  assert.equal((await certificates.of({ gateway: 'edge' })).serial, '1')
  assert.equal(onDue.mock.callCount(), 0)
  clock.advance(10_000)
  assert.equal(onDue.mock.callCount(), 1)
  assert.equal((await certificates.of({ gateway: 'edge' })).serial, '2')
  certificates.stop()
  clock.advance(180_000)
  assert.equal(onDue.mock.callCount(), 1)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SessionProbe } from '../../../src/transport/session-probe.ts'

/** Creates a session whose byte counter the test controls. */
function stubSession() {
  const stub = { destroyed: false, socket: { bytesRead: 100 }, pings: 0, ping: () => ++stub.pings }
  return stub
}

function probeOf(stub: ReturnType<typeof stubSession>): SessionProbe {
  const probe = new SessionProbe(stub, { idleChecks: 4, responseChecks: 2 })
  assert.equal(probe.check(), true)
  return probe
}

test('pings an idle session after idleChecks and declares it dead after responseChecks more', () => {
  const stub = stubSession()
  const probe = probeOf(stub)
  for (let check = 1; check <= 3; check++) assert.equal(probe.check(), true)
  assert.equal(stub.pings, 0)
  assert.equal(probe.check(), true)
  assert.equal(stub.pings, 1)
  assert.equal(probe.check(), true)
  assert.equal(probe.check(), false)
  assert.equal(stub.pings, 1)
})

test('pings at the next check when a response is awaited, even if other data arrived earlier', () => {
  for (const bytesCameBefore of [0, 50]) {
    const stub = stubSession()
    const probe = probeOf(stub)
    stub.socket.bytesRead += bytesCameBefore
    assert.equal(probe.check(true), true)
    assert.equal(stub.pings, 1)
    assert.equal(probe.check(), true)
    assert.equal(probe.check(), false)
  }
})

test('treats any received data as a sign of life', () => {
  const stub = stubSession()
  const probe = probeOf(stub)
  for (let round = 1; round <= 5; round++) {
    assert.equal(probe.check(true), true)
    assert.equal(probe.check(true), true)
    stub.socket.bytesRead += 1
    assert.equal(probe.check(), true)
    assert.equal(stub.pings, round)
  }
})

test('a destroyed session is not touched again', () => {
  const stub = stubSession()
  const probe = probeOf(stub)
  stub.destroyed = true
  for (let check = 0; check < 10; check++) assert.equal(probe.check(true), true)
  assert.equal(stub.pings, 0)
})

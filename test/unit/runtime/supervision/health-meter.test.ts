import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HealthMeter } from '../../../../src/runtime/supervision/health-meter.ts'

const RULE = { failures: 3, successes: 2, restartAfter: 5 }

test('marks an instance as failing only after consecutive failures', () => {
  const meter = new HealthMeter(RULE)
  for (let i = 0; i < 10; i++) {
    meter.failed('timeout')
    meter.failed('timeout')
    assert.equal(meter.reason, undefined)
    meter.succeeded()
  }
  for (let i = 0; i < 3; i++) meter.failed('refused')
  assert.equal(meter.reason, 'refused')
})

test('recovers only after enough consecutive successes', () => {
  const meter = new HealthMeter(RULE)
  for (let i = 0; i < 3; i++) meter.failed('refused')
  meter.succeeded()
  assert.equal(meter.reason, 'refused')
  meter.failed('timeout')
  assert.equal(meter.reason, 'timeout')
  meter.succeeded()
  meter.succeeded()
  assert.equal(meter.reason, undefined)
})

test('requests a restart after too many consecutive failures, unless disabled', () => {
  const meter = new HealthMeter(RULE)
  for (let i = 0; i < 4; i++) meter.failed('refused')
  assert.equal(meter.needsRestart, false)
  meter.failed('refused')
  assert.equal(meter.needsRestart, true)
  const patient = new HealthMeter({ ...RULE, restartAfter: 0 })
  for (let i = 0; i < 1_000; i++) patient.failed('refused')
  assert.equal(patient.needsRestart, false)
})

test('counts excused failures once an unexcused one follows', () => {
  const meter = new HealthMeter(RULE)
  for (let i = 0; i < 50; i++) meter.failed('timeout', true)
  assert.deepEqual([meter.reason, meter.needsRestart], [undefined, false])
  meter.failed('timeout')
  assert.deepEqual([meter.reason, meter.needsRestart], ['timeout', true])
})

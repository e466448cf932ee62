import assert from 'node:assert/strict'
import { test } from 'node:test'
import { addressOf } from '../../../../src/node/system/ping.ts'

test('never shows the source port of an inbound connection', () => {
  const addresses = ['10.0.0.2:8001', '[fd00::2]:8002']
  const cases: [dialled: boolean, remoteAddress: string, shown: string][] = [
    [true, '203.0.113.7:9001', '203.0.113.7:9001'],
    [false, '10.0.0.2:51234', '10.0.0.2:8001'],
    [false, '[fd00::2]:51234', '[fd00::2]:8002'],
    [false, '203.0.113.7:51234', '203.0.113.7'],
  ]
  for (const [dialled, remoteAddress, shown] of cases)
    assert.equal(addressOf({ dialled, remoteAddress }, addresses), shown)
})

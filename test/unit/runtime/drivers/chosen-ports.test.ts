import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chosenPorts } from '../../../../src/runtime/drivers/chosen-ports.ts'

test('chosen ports are not ephemeral, and differ even while nothing listens on them', async () => {
  const ports: number[] = []
  for (let i = 0; i < 300; i++) {
    const { http = 0, sql } = await chosenPorts({ http: 0, sql: 5_432 })
    assert.equal(sql, 5_432)
    assert.ok(http >= 12_000 && http <= 17_999, String(http))
    ports.push(http)
  }
  assert.equal(new Set(ports).size, ports.length)
})

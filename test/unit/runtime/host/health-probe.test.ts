import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { test } from 'node:test'
import { systemClock } from '../../../../src/platform/index.ts'
import type { HealthCheck } from '../../../../src/service/definition/manifest.ts'
import type { InstanceRun } from '../../../../src/runtime/drivers/instance-run.ts'
import { healthProbe, type ProbeNeeds } from '../../../../src/runtime/host/health-probe.ts'

test('a TCP check does not reset the connection of a program that sends a greeting', async (t) => {
  const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  const accepted = once(server, 'connection')
  const run = { ports: { sql: (server.address() as AddressInfo).port } } as unknown as InstanceRun
  const probe = healthProbe({ clock: systemClock } as ProbeNeeds, { kind: 'tcp' } as HealthCheck, 'db', run)
  const check = new AbortController()
  await probe(check.signal)
  check.abort()

  const [socket] = (await accepted) as [Socket]
  const closed = once(socket.resume(), 'close')
  // A closed socket answers the first write with a reset, which makes the second write fail.
  socket.write('hello', () => socket.end('again'))
  assert.deepEqual(await closed, [false])
})

test('the script of an idle service runs rarely, unless it has failed', async () => {
  const state = { nowMs: 0, isIdle: true, code: 0, runs: 0 }
  const execCommand = async () => {
    state.runs++
    return { exit: { code: state.code, signal: null }, tail: [] }
  }
  const needs = {
    clock: { nowMs: () => state.nowMs },
    isIdle: () => state.isIdle,
    execCommand,
  } as unknown as ProbeNeeds
  const probe = healthProbe(needs, { kind: 'script' } as HealthCheck, 'db', {} as InstanceRun)
  const runsAfter = async (change: Partial<typeof state>): Promise<number> => {
    Object.assign(state, change)
    await probe(new AbortController().signal).catch(() => {})
    return state.runs
  }

  assert.equal(await runsAfter({}), 1)
  assert.equal(await runsAfter({ nowMs: 10_000 }), 1)
  assert.equal(await runsAfter({ nowMs: 300_000 }), 2)
  assert.equal(await runsAfter({ isIdle: false, code: 1 }), 3)
  assert.equal(await runsAfter({ isIdle: true }), 4)
})

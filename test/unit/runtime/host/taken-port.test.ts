import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import type { InstanceRun, RunEvents, RunSpec } from '../../../../src/runtime/drivers/instance-run.ts'
import { InstanceSupervisor } from '../../../../src/runtime/host/instance-supervisor.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const ignore = (): void => {}

/** Starts a program whose runs get the ports 40000, 40001 and so on. */
function start() {
  const clock = new ManualClock()
  const runs: RunEvents[] = []
  const driver = {
    start: (_spec: RunSpec, events: RunEvents) =>
      ({ ports: { web: 39_999 + runs.push(events) }, usage: async () => undefined }) as unknown as InstanceRun,
  }
  const spec = { kind: 'exec', secrets: {}, manifest: { ports: { web: 0 }, health: { kind: 'none' } } }
  const supervisor = new InstanceSupervisor(
    {
      clock,
      random: systemRandom,
      log: silentLogger,
      driver,
      openFiles: () => assert.fail(),
      probe: () => async () => {},
    },
    { id: 'shop#1', spec, processStartMs: 60_000, startTimeoutMs: 60_000, stopTimeoutMs: 1_000 } as unknown as RunSpec,
    { claim: ignore, changed: ignore, forgetResults: ignore, replaceStuck: ignore },
  )
  supervisor.start()
  const crash = (reason: string) => {
    runs.at(-1)?.ended({ cause: 'fault', reason })
    const { state, restarts, ports } = supervisor.facts()
    return [state, restarts, ports?.['web']]
  }
  return { clock, crash, ready: () => runs.at(-1)?.ready({ version: '1.0.0', description: '', methods: [] }) }
}

test('a program whose chosen port was taken gets another, without a crash that would fail its rollout', () => {
  const { crash, ready } = start()
  assert.deepEqual(crash('listen EADDRINUSE: address already in use :::40000'), ['starting', 0, 40_001])
  assert.deepEqual(crash('Bind for 127.0.0.1:40001 failed: port is already allocated'), ['starting', 0, 40_002])
  ready()
  assert.deepEqual(crash('OSError: [Errno 98] Address already in use'), ['starting', 0, 40_003])
  assert.equal(crash('OSError: [Errno 98] Address already in use')[0], 'backoff', 'the attempts are limited')
})

test('any other exit is a crash', () => {
  assert.equal(start().crash('listen EADDRINUSE: address already in use :::8080')[0], 'backoff')
  assert.equal(start().crash('connect ECONNREFUSED 127.0.0.1:40000')[0], 'backoff')
  const late = start()
  late.ready()
  late.clock.advance(60_000)
  assert.equal(late.crash('OSError: [Errno 98] Address already in use')[0], 'backoff')
})

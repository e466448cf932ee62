import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { uptime } from 'node:os'
import { test } from 'node:test'
import { GATE, watchLease } from '../../../../src/runtime/processes/lease-watchdog.ts'

const skip = process.platform === 'win32'

/** Starts a gated program that prints a line and then waits. */
function gated() {
  const [command, ...args] = [...GATE, 'sh', '-c', 'echo started; exec sleep 600']
  const child = spawn(command as string, args, {
    detached: true,
    stdio: ['ignore', 'pipe', 'ignore', 'ignore', 'ignore', 'pipe'],
  })
  return { child, output: child.stdout?.toArray() }
}

test('kills the process when a changed deadline passes, without help from the node', { skip }, async () => {
  const { child } = gated()
  let killAtMs = Number.POSITIVE_INFINITY
  let changed = (): void => {}
  const onChange = (listener: () => void) => {
    changed = listener
    return () => {}
  }
  const unwatch = watchLease(child, { isHeld: () => true, killAtMs: () => killAtMs, onChange }, () => {})
  await once(child.stdout as NodeJS.ReadableStream, 'readable')
  killAtMs = uptime() * 1_000
  changed()
  assert.deepEqual(await once(child, 'exit'), [null, 'SIGKILL'])
  unwatch()
})

test('never runs the program if the lease was lost while it was being started', { skip }, async () => {
  const { child, output } = gated()
  const lease = { isHeld: () => false, killAtMs: () => 0, onChange: () => () => {} }
  const unwatch = watchLease(child, lease, () => {})
  assert.deepEqual(await output, [])
  unwatch()
})

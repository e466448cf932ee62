import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LogLevel } from '../../../../src/base/logging/log.ts'
import {
  causeOf,
  exitText,
  programExitText,
  withLastOutput,
  withSignal,
} from '../../../../src/runtime/processes/exit-text.ts'
import type { LastLine } from '../../../../src/runtime/processes/output/service-log.ts'
import { remedyOf } from '../../../../src/telemetry/problems/causes.ts'

test('distinguishes an external kill from a crash', () => {
  assert.equal(causeOf({ code: 0, signal: null }), 'done')
  assert.equal(causeOf({ code: 3, signal: null }), 'fault')
  assert.equal(causeOf({ code: null, signal: 'SIGKILL' }), 'killed')
  assert.equal(causeOf({ code: null, signal: 'SIGSEGV' }), 'fault')
  assert.equal(causeOf({ code: null, signal: 'SIGABRT' }), 'fault')
})

test('recovers the signal from the exit code only for a sandboxed program', {
  skip: process.platform === 'win32',
}, () => {
  assert.deepEqual(withSignal({ code: 137, signal: null }, true), { code: null, signal: 'SIGKILL' })
  assert.deepEqual(withSignal({ code: 137, signal: null }, false), { code: 137, signal: null })
  assert.deepEqual(withSignal({ code: 1, signal: null }, true), { code: 1, signal: null })
  assert.deepEqual(withSignal({ code: 255, signal: null }, true), { code: 255, signal: null })
})

const lines = (level: LogLevel, ...texts: string[]): LastLine[] => texts.map((text) => ({ level, text }))
const ended = (tail: readonly LastLine[]): string => exitText({ code: 3, signal: null }, tail, undefined)

test('adds a reason only for a crash, and reports out of memory', () => {
  const odd = lines('WARNING', 'odd')
  assert.equal(exitText({ code: 0, signal: null }, odd, undefined), 'exited with code 0')
  assert.equal(exitText({ code: null, signal: 'SIGKILL' }, odd, undefined), 'killed by SIGKILL')
  const tail = lines('WARNING', 'FATAL ERROR: Allocation failed - JavaScript heap out of memory', '1: 0xb7', '----')
  assert.equal(exitText({ code: null, signal: 'SIGABRT' }, tail, 64), 'out of memory: limits.memoryMb is 64')
})

test("tells Node.js's own heap limit from the program's memory limit", () => {
  const tail = lines('WARNING', 'FATAL ERROR: Reached heap limit Allocation failed - JavaScript heap out of memory')
  const reason = programExitText({ code: null, signal: 'SIGABRT' }, tail, undefined)
  assert.equal(reason, 'out of memory: Node.js reached its own heap limit')
  assert.match(remedyOf({ cause: 'out-of-memory', reason }), /^(?!.*limits\.memoryMb).*--max-old-space-size/)

  const killed = programExitText({ code: null, signal: 'SIGKILL', ranOutOfMemory: true }, [], 64)
  assert.equal(killed, 'out of memory: limits.memoryMb is 64')
  assert.match(remedyOf({ cause: 'out-of-memory', reason: killed }), /^Raise limits\.memoryMb/)
})

test('uses the error as the reason, not the output that follows it', () => {
  const error = lines('ERROR', 'Error: no route to the database')
  const after = lines('WARNING', 'npm error code 1', 'closing', 'Node.js v22.1.0', ' ')
  assert.equal(ended([...error, ...after]), 'exited with code 3: Error: no route to the database')
  assert.equal(
    ended(lines('WARNING', 'shop: cannot open orders.db', 'usage: shop [--port N]')),
    'exited with code 3: shop: cannot open orders.db',
  )
  assert.equal(ended(lines('WARNING', 'first', 'why', ' ')), 'exited with code 3: why')
})

test('prefers an error with a stack trace over later messages', () => {
  const trace: LastLine = { level: 'ERROR', text: "KeyError: 'DATABASE_URL'", hasTrace: true }
  const after = lines('ERROR', 'Worker (pid:9) exited with code 3', 'Reason: Worker failed to boot.')
  assert.equal(ended([trace, ...after]), "exited with code 3: KeyError: 'DATABASE_URL'")
  assert.equal(ended([trace, ...lines('CRITICAL', 'no disk left')]), 'exited with code 3: no disk left')
})

test('joins a line that ends with a colon to the next one, and ignores it if none follows', () => {
  const missing = [...lines('ERROR', 'error: these arguments are missing:'), ...lines('WARNING', '  --config <FILE>')]
  assert.equal(ended(missing), 'exited with code 3: error: these arguments are missing: --config <FILE>')
  const said = lines('INFO', '****', 'Description:', 'Port 8080 was already in use.', 'Action:', 'End the other one.')
  const reporter = lines('ERROR', '[main] FailureAnalysisReporter :')
  assert.equal(ended([...said, ...reporter]), 'exited with code 3: Port 8080 was already in use.')
})

test('ignores stack details in an unrecognised format', () => {
  const stack = lines(
    'WARNING',
    'connection refused by db1',
    '    while executing',
    '"error "refused" "',
    '    (file "a.tcl")',
  )
  assert.equal(ended(stack), 'exited with code 3: connection refused by db1')
})

test('falls back to the last lines if the program logged no warning or error', () => {
  const said = lines('INFO', 'one', 'two', 'three', 'four')
  assert.equal(ended(said), 'exited with code 3: two | three | four')
  assert.equal(
    ended([...lines('INFO', 'licence not found', 'bye'), ...lines('WARNING', 'old option')]),
    'exited with code 3: licence not found',
  )
  assert.equal(ended([]), 'exited with code 3')
  assert.equal(withLastOutput(ended([]), 'connecting'), 'exited with code 3. Its last output was: connecting')
  assert.equal(withLastOutput(ended(said), 'four'), ended(said))
})

test('a method that failed earlier is not the reason for an exit', () => {
  const tail: LastLine[] = [{ level: 'ERROR', text: 'Method failed: KeyError: 1', hasTrace: true }]
  assert.equal(exitText({ code: null, signal: 'SIGSEGV' }, tail, undefined), 'killed by SIGSEGV')
})

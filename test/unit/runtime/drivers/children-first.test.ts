import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { CHILDREN_FIRST, signalScript } from '../../../../src/runtime/drivers/children-first.ts'
import { familyOf } from '../../../../src/runtime/processes/linux-processes.ts'

const options = { skip: process.platform !== 'linux' && 'needs Linux' }
/** Says that it has started, and waits. */
const WAIT = `sh -c "echo >&2; exec sleep 600"`

/** Kills a script once it has started. Resolves with its output when its last process has exited. */
async function kill(line: string, env: Record<string, string>): Promise<string> {
  const child = spawn('sh', ['-c', line], { env: { ...process.env, ...env } })
  const output = text(child.stdout)
  await once(child.stderr, 'data')
  const family = await familyOf(child.pid as number)
  await promisify(execFile)('sh', ['-c', `${signalScript('SIGKILL', family.map(String))}; true`])
  return output
}

test('each parent outlives its children only if the command asks for that', options, async () => {
  const line = `(${WAIT}; echo inner $?); echo outer`
  assert.equal(await kill(line, { [CHILDREN_FIRST]: '1' }), 'inner 137\nouter\n')
  assert.equal(await kill(line, {}), '')
})

test('ends a pipeline, and a script that replaces its children', options, async () => {
  assert.equal(await kill(`set -e; ${WAIT} | cat | sleep 600; echo next`, { [CHILDREN_FIRST]: '1' }), '')
  assert.equal(await kill('echo >&2; while :; do sleep 1; done', { [CHILDREN_FIRST]: '1' }), '')
})

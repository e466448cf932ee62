import assert from 'node:assert/strict'
import { test } from 'node:test'
import { childEnvironment, mergeVariables } from '../../../../src/runtime/processes/child-environment.ts'

test('passes on the variables that Windows programs use to find other programs', () => {
  const passed = { 'ProgramFiles(x86)': 'C:\\x86', PSModulePath: 'C:\\modules' }
  assert.deepEqual(childEnvironment({ ...passed, P2P_JOIN_TOKEN: 'secret' }), passed)
})

test('lets a later variable override an earlier one in any case, only on Windows', () => {
  const layers: (Record<string, string> | undefined)[] = [
    { Path: 'inherited', TEMP: 'a' },
    { PATH: 'node' },
    undefined,
    { Path: 'service' },
  ]
  assert.deepEqual(mergeVariables(layers, 'win32'), { Path: 'service', TEMP: 'a' })
  assert.deepEqual(mergeVariables(layers, 'linux'), { Path: 'service', TEMP: 'a', PATH: 'node' })
})

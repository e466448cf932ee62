import assert from 'node:assert/strict'
import { test } from 'node:test'
import { oldCommandHint, requireSupportedCommand } from '../../../src/api/server/old-commands.ts'

const COMMAND = { accept: 'application/json, application/problem+json' }

test('refuses only a client that states a version below the floor', () => {
  for (const version of ['3.19.2', '3.9.0', '2.100.0']) {
    const refusal = { code: 'P2P_CLI_RELEASE_UNSUPPORTED', message: /npm install --global p2p-core-/ }
    assert.throws(() => requireSupportedCommand({ 'p2p-version': version }), refusal)
  }
  for (const version of [undefined, '', 'newest', '3.20.0-rc.1', '3.20.0', '3.100.0', '10.0.0'])
    requireSupportedCommand({ 'p2p-version': version })
})

test('names the floor if a command without a version asks for something unknown', () => {
  assert.match(oldCommandHint(COMMAND, 'P2P_HTTP_NOT_FOUND'), /works only with 3\.20 or later/)
  assert.equal(oldCommandHint(COMMAND, 'P2P_RPC_ACCESS_DENIED'), '')
  for (const other of [{ 'p2p-version': '4.0.0' }, { 'user-agent': 'curl/8.14.1' }, { accept: '*/*' }])
    assert.equal(oldCommandHint({ ...COMMAND, ...other }, 'P2P_HTTP_NOT_FOUND'), '')
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  addressHint,
  installCommand,
  joinCommand,
  powerShellJoinCommand,
} from '../../../src/base/cluster/join-command.ts'

test('quotes only IPv6 addresses, whose brackets zsh treats as a glob pattern', () => {
  const v6 = '[fd77:1::1]:8001'
  const name = 'office:8001'
  assert.equal(joinCommand(v6, 'worker', 'T'), `P2P_JOIN_TOKEN=T p2p --config config/worker.yaml --coord '${v6}'`)
  assert.equal(joinCommand(name, 'worker', 'T'), `P2P_JOIN_TOKEN=T p2p --config config/worker.yaml --coord ${name}`)
  assert.match(installCommand(v6, ['sha256//A'], 'T'), / 'https:\/\/\[fd77:1::1\]:8001\/install' \| /)
})

test('says when the printed address works only in some networks', () => {
  const cloud = { addresses: ['172.31.0.10:8001', '203.0.113.1:8001'], public_addresses: ['203.0.113.1:8001'] }
  assert.match(addressHint('172.31.0.10:8001', cloud) ?? '', /private address.*replace it with 203\.0\.113\.1:8001/)
  assert.match(addressHint('203.0.113.1:8001', cloud) ?? '', /also use 172\.31\.0\.10:8001/)
  for (const address of ['10.0.0.1:8001', '100.64.0.1:8001', '[fd77:1::1]:8001'])
    assert.match(addressHint(address, {}) ?? '', /coordinator's public address/)
  for (const address of ['172.32.0.1:8001', '10.example:8001', '127.0.0.1:8001', '[::1]:8001', '[2001:db8::1]:8001'])
    assert.equal(addressHint(address, {}), undefined)
})

test('sets the token and quotes the list of coordinators for PowerShell', () => {
  assert.equal(
    powerShellJoinCommand('a:8001,b:8001', 'worker', 'T'),
    "$env:P2P_JOIN_TOKEN = 'T'; p2p --config config/worker.yaml --coord 'a:8001,b:8001'",
  )
})

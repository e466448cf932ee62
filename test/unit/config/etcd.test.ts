import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { test } from 'node:test'
import { loadConfig } from '../../../src/config/index.ts'

const etcdOf = (flags: Record<string, unknown>) =>
  loadConfig({ workingDirectory: '/srv', flags: { coordinator_mode: true, ...flags } }).etcd

test('resolves paths, but leaves a bare program name for the PATH', () => {
  assert.equal(etcdOf({ etcd_path: 'etcd-3.5' }).path, 'etcd-3.5')
  assert.equal(etcdOf({ etcd_path: 'bin/etcd' }).path, resolve('/srv/bin/etcd'))
  const { endpoints, caFile } = etcdOf({ etcd_endpoints: ['https://etcd.example:2379/'], etcd_ca_file: 'ca.pem' })
  assert.deepEqual([endpoints, caFile], [['https://etcd.example:2379'], resolve('/srv/ca.pem')])
})

test('rejects invalid values and keys that would have no effect', () => {
  const external = { etcd_endpoints: ['https://etcd.example:2379'] }
  const cases: [Record<string, unknown>, RegExp][] = [
    [{ etcd_endpoints: ['http://etcd.example:2379'] }, /https:\/\/HOST:PORT/],
    [{ etcd_endpoints: 'https://etcd.example:2379' }, /a list/],
    [{ etcd_peer_port: 70_000 }, /65535/],
    [{ etcd_peer_port: 9000, port: 9000 }, /both 9000/],
    [{ etcd_ca_file: 'ca.pem' }, /no effect without etcd_endpoints/],
    [{ ...external, etcd_peer_port: 9000 }, /no effect with etcd_endpoints/],
    [{ ...external, etcd_cert_file: 'client.pem' }, /set together/],
  ]
  for (const [flags, message] of cases) assert.throws(() => etcdOf(flags), message)
})

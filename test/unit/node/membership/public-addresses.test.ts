import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member, NodeRecord } from '../../../../src/base/cluster/member.ts'
import { publicAddresses, seedsToReport } from '../../../../src/node/membership/public-addresses.ts'

const member = (record: Partial<NodeRecord>) => ({ record: { addresses: [], ...record } }) as unknown as Member
const reporter = (address: string, nodeId = 'cloud') => member({ seeds: [{ address, nodeId }] })

function found(members: Member[], certified: string[] = []) {
  const facts = { local: ['172.31.0.10:8001'], interfaces: ['172.31.0.10', '172.17.0.1'], certified, port: 8001 }
  return publicAddresses({ self: () => member({ nodeId: 'cloud' }), members: () => members }, facts)
}

test('announces certified addresses that are on no interface', () => {
  const certified = ['172.31.0.10', '172.17.0.1', '127.0.0.1', '::1', '203.0.113.1', '2001:db8::1']
  assert.deepEqual(found([], certified), ['203.0.113.1:8001', '[2001:db8::1]:8001'])
})

test('announces the two addresses that most members report', () => {
  const reports = ['a.test:1', 'b.test:443', 'b.test:443', '203.0.113.1:8001', '203.0.113.1:8001', '203.0.113.1:8001']
  assert.deepEqual(found(reports.map((address) => reporter(address))), ['203.0.113.1:8001', 'b.test:443'])
})

test('ignores reports that are local, about another node, or unsafe in a shell command', () => {
  const bad = ['127.0.0.1:8001', 'localhost:8001', '172.31.0.10:8001', '$(id):8001', 'a.test:1;id', '-o:1', 'a.test']
  assert.deepEqual(found([...bad.map((address) => reporter(address)), reporter('203.0.113.2:8001', 'other')]), [])
})

test('reports a seed only if it is not on an interface of the coordinator, and keeps reporting it once announced', () => {
  const seeds = ['172.31.0.10:8001', '203.0.113.1:8001', '127.0.0.1:9'].map((address) => ({ address, nodeId: 'cloud' }))
  const before = member({ addresses: ['172.31.0.10:8001'] })
  const after = member({ addresses: ['172.31.0.10:8001', '203.0.113.1:8001'], publicAddresses: ['203.0.113.1:8001'] })
  for (const cloud of [before, after])
    assert.deepEqual(
      seedsToReport(seeds, () => cloud),
      [seeds[1]],
    )
  assert.deepEqual(
    seedsToReport(seeds, () => undefined),
    [],
  )
})

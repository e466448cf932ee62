import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DOCKER_POOLS, freeSubnet } from '../../../../src/runtime/containers/free-subnets.ts'

test('fills one block of the built-in pools before the next, and skips blocks that are in use', () => {
  const own: string[] = []
  const take = (prefixLength: number): string | undefined => {
    const other = ['172.17.0.0/16', '172.18.200.7/32', 'fd00::/64', ...own]
    own.push(freeSubnet(DOCKER_POOLS, prefixLength, { own, other }) ?? assert.fail())
    return own.at(-1)
  }
  assert.deepEqual([take(28), take(24), take(28)], ['172.19.0.0/28', '172.19.1.0/24', '172.19.0.16/28'])
  for (let i = 2; i < 256; i++) assert.equal(take(24), `172.19.${i}.0/24`)
  assert.equal(take(24), '172.20.0.0/24')
})

test('stays within configured pools and their block size', () => {
  const pools = [
    { Base: 'fd00::/56', Size: 64 },
    { Base: '10.9.0.0/25', Size: 26 },
  ]
  assert.equal(freeSubnet(pools, 24, { own: ['10.9.0.0/28'], other: [] }), '10.9.0.64/26')
  assert.equal(freeSubnet(pools, 28, { own: ['10.9.0.0/26'], other: ['10.9.0.100/32'] }), undefined)
  assert.equal(freeSubnet(pools, 28, { own: [], other: ['10.0.0.0/8'] }), undefined)
})

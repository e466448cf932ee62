import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { InterfaceFact } from '../../../src/base/net/interface-fact.ts'
import { ADDRESSES_MAX } from '../../../src/base/cluster/member.ts'
import { betterAddresses, interfaceKind, localAddresses, orderForPeer } from '../../../src/network/index.ts'

function fact(name: string, address: string, prefixLength: number, more: Partial<InterfaceFact> = {}): InterfaceFact {
  return {
    name,
    address,
    prefixLength,
    family: address.includes(':') ? 'IPv6' : 'IPv4',
    internal: false,
    isTunnel: false,
    ...more,
  }
}

const loopback = fact('lo', '127.0.0.1', 8, { internal: true })
const lan = fact('eth0', '192.168.1.20', 24)
const lan6 = fact('eth0', '2001:db8:1::20', 64)
const linkLocal = fact('eth0', 'fe80::1', 64)
const vpn = fact('wg0', '10.8.0.2', 24)

const any = { bindAddress: '0.0.0.0', port: 8002 }

test('orders physical networks before VPNs and IPv4 before IPv6, and omits loopback and link-local addresses', () => {
  const facts = [loopback, vpn, linkLocal, lan6, fact('eth0', '169.254.7.7', 16), lan]
  assert.deepEqual(localAddresses(facts, { ...any, bindAddress: '::' }), [
    '192.168.1.20:8002',
    '[2001:db8:1::20]:8002',
    '10.8.0.2:8002',
  ])
})

test('advertises no IPv6 when bound to IPv4, and only the bound address when bound to one', () => {
  assert.deepEqual(localAddresses([lan, lan6], any), ['192.168.1.20:8002'])
  assert.deepEqual(localAddresses([lan, vpn], { ...any, bindAddress: '10.8.0.2' }), ['10.8.0.2:8002'])
  assert.deepEqual(localAddresses([lan], { ...any, bindAddress: '2001:db8::9' }), ['[2001:db8::9]:8002'])
})

test('advertises loopback only when bound to it', () => {
  assert.deepEqual(localAddresses([loopback, lan], { ...any, bindAddress: '127.0.0.1' }), ['127.0.0.1:8002'])
  assert.deepEqual(localAddresses([loopback], any), [])
})

test('lists configured addresses first and once, defaulting to the bound port', () => {
  const advertiseAddresses = ['node.example', 'gate.example:9000', '[2001:db8::5]:9001', '2001:db8::6', '192.168.1.20']
  assert.deepEqual(localAddresses([lan], { ...any, advertiseAddresses }), [
    'node.example:8002',
    'gate.example:9000',
    '[2001:db8::5]:9001',
    '[2001:db8::6]:8002',
    '192.168.1.20:8002',
  ])
})

test('detects VPN interfaces by system flag, name and address range', () => {
  const vpns = [
    fact('eth9', '10.0.0.1', 24, { isTunnel: true }),
    fact('utun3', '10.0.0.1', 24),
    fact('tailscale0', '100.101.102.103', 32),
    fact('ztabcdef12', '10.147.17.1', 24),
    fact('ppp0', '10.64.0.1', 32),
    fact('tap0', '10.9.0.2', 24),
    fact('OpenVPN TAP-Windows6', '10.9.0.2', 24),
    fact('en7', '100.64.0.9', 10),
    fact('en7', 'fd7a:115c:a1e0::1', 48),
  ]
  for (const one of vpns) assert.equal(interfaceKind(one), 'vpn', `${one.name} ${one.address}`)
  for (const one of [
    lan,
    fact('en0', '10.1.2.3', 8),
    fact('wlan0', '172.16.0.9', 12),
    fact('Ethernet 2', '10.0.0.2', 24),
  ]) {
    assert.equal(interfaceKind(one), 'lan', `${one.name} ${one.address}`)
  }
})

test('does not advertise bridges that have the same address on every machine', () => {
  const bridges = ['docker0', 'br-0123456789ab', 'virbr0', 'veth12ab', 'cni0'].map((name) =>
    fact(name, '172.17.0.1', 16),
  )
  assert.deepEqual(localAddresses([...bridges, lan], any), ['192.168.1.20:8002'])
  assert.deepEqual(localAddresses([fact('eth0', '172.17.0.5', 16)], any), ['172.17.0.5:8002'], 'inside a container')
})

test('puts addresses that cover the most networks first when over the limit', () => {
  const shops = Array.from({ length: 90 }, (_, i) => fact('eth0', `192.168.1.${i + 21}`, 24))
  const virtual = Array.from({ length: 200 }, (_, i) => fact('kube-ipvs0', `10.96.0.${i + 1}`, 32))
  const vlans = Array.from({ length: 60 }, (_, i) => fact(`eth1.${i}`, `2001:db8:${i + 2}::20`, 64))
  const facts = [...virtual, lan6, ...vlans, ...shops, lan, vpn]
  const all = localAddresses(facts, { ...any, bindAddress: '::', advertiseAddresses: ['node.example'] })
  assert.equal(new Set(all).size, 1 + facts.length, 'no address is lost')
  const told = all.slice(0, ADDRESSES_MAX)
  assert.equal(told[0], 'node.example:8002')
  for (const one of ['192.168.1.21:8002', '[2001:db8:1::20]:8002', '10.8.0.2:8002']) assert.ok(told.includes(one), one)
  const count = (pattern: RegExp): number => told.filter((one) => pattern.test(one)).length
  assert.ok(count(/^192\.168\./) >= 15 && count(/^\[2001/) >= 30, told.join())
})

test('prefers a configured interface kind to the detected one', () => {
  const facts: InterfaceFact[] = [
    { ...lan, kind: 'vpn' },
    { ...vpn, kind: 'lan' },
    { ...fact('docker0', '172.17.0.1', 16), kind: 'lan' },
    { ...fact('wlan0', '192.168.7.7', 24), kind: 'ignored' },
  ]
  assert.deepEqual(localAddresses(facts, any), ['10.8.0.2:8002', '172.17.0.1:8002', '192.168.1.20:8002'])
  const theirs = ['192.168.7.9:8002', '192.168.1.9:8002', '10.8.0.9:8002']
  assert.deepEqual(orderForPeer(facts, theirs), theirs.toReversed())
})

test('treats a path as better only if its network kind is better', () => {
  const theirs = ['10.8.0.9:8002', '172.30.0.4:8002', '192.168.1.9:8002']
  const own = [loopback, lan, vpn]
  assert.deepEqual(betterAddresses(own, theirs, '10.8.0.9:8002'), ['192.168.1.9:8002', '172.30.0.4:8002'])
  assert.deepEqual(betterAddresses(own, theirs, '172.30.0.4:8002'), ['192.168.1.9:8002'])
  assert.deepEqual(betterAddresses(own, theirs, '192.168.1.9:8002'), [])
  assert.deepEqual(betterAddresses([vpn], theirs, '10.8.0.9:8002'), ['172.30.0.4:8002', '192.168.1.9:8002'])
  assert.deepEqual(betterAddresses([], theirs, '10.8.0.9:8002'), [])
})

test('dials a peer on a shared subnet first and over VPN last', () => {
  assert.deepEqual(
    orderForPeer([loopback, lan, vpn], ['10.8.0.9:8002', '172.30.0.4:8002', '192.168.1.9:8002', 'peer.example:8002']),
    ['192.168.1.9:8002', '172.30.0.4:8002', 'peer.example:8002', '10.8.0.9:8002'],
  )
  assert.deepEqual(orderForPeer([lan6], ['10.0.0.1:8002', '[2001:db8:1::99]:8002']), [
    '[2001:db8:1::99]:8002',
    '10.0.0.1:8002',
  ])
})

test('keeps the peer order when there are no interfaces, and never drops an address', () => {
  const theirs = ['a:1', '10.0.0.1:1', 'not an address']
  assert.deepEqual(orderForPeer([], theirs), theirs)
  assert.deepEqual(orderForPeer([fact('docker0', '172.17.0.1', 16)], ['172.17.0.1:1', '10.0.0.1:1']), [
    '10.0.0.1:1',
    '172.17.0.1:1',
  ])
})

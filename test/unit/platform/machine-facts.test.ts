import assert from 'node:assert/strict'
import { tmpdir } from 'node:os'
import { test } from 'node:test'
import { createCpuMeter, type MachineFacts } from '../../../src/platform/machine-facts.ts'
import { createMachineFacts, interfaceFacts } from '../../../src/platform/index.ts'
import { isTunnelInterface, temporaryAddresses } from '../../../src/platform/interface-facts.ts'
import { lastKnown } from '../../../src/platform/last-known.ts'

test('machine facts are plausible and have the shape that services expect', async () => {
  const facts: MachineFacts = createMachineFacts()
  assert.ok(facts.hostname.length > 0)
  assert.equal(facts.platform, process.platform)
  assert.equal(facts.arch, process.arch)
  assert.ok(facts.cpuCount >= 1)
  const { totalBytes, availableBytes } = facts.memory()
  assert.ok(availableBytes > 0 && availableBytes <= totalBytes && Number.isSafeInteger(totalBytes))
  const disk = await facts.disk(tmpdir())
  assert.ok(disk.freeBytes >= 0 && disk.freeBytes <= disk.totalBytes && disk.totalBytes > 0)
  await assert.rejects(facts.disk('/no/such/place'), { code: 'ENOENT' })
  assert.equal(facts.loadAverage().length, 3)
  assert.ok(facts.uptimeSeconds() > 0)
  assert.ok(facts.processMemoryBytes() > 1_000_000)
  assert.ok(facts.networkInterfaces().some(({ internal, prefixLength }) => internal && prefixLength >= 8))
  const percent = facts.cpuPercent()
  assert.ok(percent >= 0 && percent <= 100)
})

test('the CPU meter reports usage since the previous call', () => {
  let times = { busyMs: 1_000, totalMs: 10_000 }
  const meter = createCpuMeter(() => times)
  assert.equal(meter(), 0, 'no time has passed yet')
  times = { busyMs: 1_250, totalMs: 11_000 }
  assert.equal(meter(), 25)
  assert.equal(meter(), 25, 'repeats the last value if the counters have not advanced')
  times = { busyMs: 2_250, totalMs: 12_000 }
  assert.equal(meter(), 100)
  times = { busyMs: 2_250, totalMs: 13_000 }
  assert.equal(meter(), 0)
  times = { busyMs: 2_000, totalMs: 14_000 }
  assert.equal(meter(), 0, 'never negative, even if a CPU goes offline')
  times = { busyMs: 9_000, totalMs: 15_000 }
  assert.equal(meter(), 100)
})

test('every address of this machine is listed with its network', () => {
  const facts = interfaceFacts()
  const loopback = facts.find(({ address }) => address === '127.0.0.1')
  assert.deepEqual(loopback, {
    name: loopback?.name,
    address: '127.0.0.1',
    family: 'IPv4',
    prefixLength: 8,
    internal: true,
    isTunnel: false,
  })
  for (const { prefixLength, family } of facts)
    assert.ok(prefixLength >= 0 && prefixLength <= (family === 'IPv4' ? 32 : 128))
})

const MAC = '3c:22:fb:10:20:30'
const linux = (name: string) => ({ name, mac: MAC, system: 'linux' as const })

test('detects tunnels from kernel attributes', () => {
  const kernel = (facts: Record<string, string>) => (_name: string, fact: string) => facts[fact]
  assert.equal(isTunnelInterface(linux('corp0'), kernel({ type: '65534', tun_flags: '0x1001' })), true, 'tun')
  assert.equal(
    isTunnelInterface(linux('corp0'), kernel({ type: '65534', uevent: 'DEVTYPE=wireguard\nINTERFACE=corp0' })),
    true,
  )
  assert.equal(isTunnelInterface(linux('isp'), kernel({ type: '512' })), true, 'PPP')
  assert.equal(isTunnelInterface(linux('he-ipv6'), kernel({ type: '776' })), true, 'SIT')
  const tap = kernel({ type: '1', tun_flags: '0x1002' })
  assert.equal(isTunnelInterface(linux('vm-tap'), tap), false, 'a tap device is Ethernet')
  assert.equal(isTunnelInterface(linux('eth0'), kernel({ type: '1', uevent: 'INTERFACE=eth0' })), false)
  assert.equal(isTunnelInterface(linux('lo'), kernel({ type: '772' })), false)
})

const silent = (): undefined => undefined

test('on macOS and Windows an interface without hardware is a tunnel, whatever its name', () => {
  const without = { mac: '00:00:00:00:00:00' }
  assert.equal(isTunnelInterface({ ...without, name: 'Work', system: 'win32' }, silent), true, 'built into Windows')
  assert.equal(isTunnelInterface({ ...without, name: 'en9', system: 'darwin' }, silent), true)
  assert.equal(isTunnelInterface({ ...without, name: 'eth9', system: 'linux' }, silent), false, 'the kernel tells')
  const tap = { name: 'Local Area Connection 3', mac: '00:FF:3A:11:22:33' }
  assert.equal(isTunnelInterface({ ...tap, system: 'win32' }, silent), true, 'TAP-Windows')
  assert.equal(isTunnelInterface({ ...tap, system: 'darwin' }, silent), false)
  for (const system of ['win32', 'darwin'] as const) {
    assert.equal(isTunnelInterface({ name: 'Ethernet 2', mac: MAC, system }, silent), false)
    assert.equal(isTunnelInterface({ name: 'Loopback', mac: undefined, system }, silent), false)
  }
})

test('falls back to detecting tunnels by name', () => {
  for (const name of [
    'utun3',
    'tun0',
    'wg0',
    'tailscale0',
    'Tailscale',
    'ppp0',
    'WireGuard Tunnel',
    'OpenVPN TAP',
    'My VPN',
    'gif0',
  ]) {
    assert.equal(isTunnelInterface(linux(name), silent), true, name)
  }
  for (const name of ['eth0', 'en0', 'Ethernet 2', 'Wi-Fi', 'lo', 'tunis', 'bridge0', 'docker0', 'wgap']) {
    assert.equal(isTunnelInterface(linux(name), silent), false, name)
  }
})

test('lastKnown returns the previous value while a system call fails', () => {
  const answers: (() => number)[] = [() => 1, refuse, () => 2, refuse, refuse]
  function refuse(): never {
    throw new Error('EMFILE: too many open files')
  }
  const ask = lastKnown(() => (answers.shift() ?? refuse)())
  assert.deepEqual([ask(), ask(), ask(), ask(), ask()], [1, 1, 2, 2, 2])
  assert.throws(lastKnown(refuse), /EMFILE/, 'throws if there is no previous value')
})

test('detects temporary IPv6 addresses by their Linux flag', () => {
  const table = `20010db8000100000000000000000020 02 40 00 80     eth0
20010db80001000054ff4c3a0badcafe 02 40 00 01     eth0
00000000000000000000000000000001 01 80 10 80       lo
`
  assert.deepEqual([...temporaryAddresses(table)], ['2001:db8:1:0:54ff:4c3a:bad:cafe'])
  assert.equal(temporaryAddresses().size, 0)
})

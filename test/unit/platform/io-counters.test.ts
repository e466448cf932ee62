import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createLoopLagMeter } from '../../../src/platform/index.ts'
import { countedInterfaces, createIoCounters, parseDiskStats, parseNetDev } from '../../../src/platform/io-counters.ts'

const NET_DEV = `Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo: 999 1 0 0 0 0 0 0 999 1 0 0 0 0 0 0
  eth0: 1000 1 0 0 0 0 0 0 200 1 0 0 0 0 0 0
wlan0:50 1 0 0 0 0 0 0 7 1 0 0 0 0 0 0
`

test('sums the network counters of the selected interfaces', () => {
  assert.deepEqual(
    parseNetDev(NET_DEV, (names) => names.filter((name) => name !== 'lo')),
    { receivedBytes: 1_050, sentBytes: 207 },
  )
  assert.deepEqual(
    parseNetDev('', (names) => names),
    { receivedBytes: 0, sentBytes: 0 },
  )
})

test('counts each byte once across bonds, VLANs, bridges and tunnels', () => {
  const counted = (machine: Record<string, string[]>): string[] =>
    countedInterfaces(Object.keys(machine), (name) => machine[name] ?? [])
  const server = {
    lo: [],
    eno1: ['device', 'master', 'upper_bond0'],
    eno2: ['device', 'master', 'upper_bond0'],
    bond0: ['bonding', 'lower_eno1', 'lower_eno2', 'upper_bond0.7'],
    'bond0.7': ['lower_bond0', 'upper_office'],
    office: ['bridge', 'lower_bond0.7', 'lower_vnet3'],
    vnet3: ['tun_flags', 'upper_office'],
    wg0: [],
    site: [],
  }
  assert.deepEqual(counted(server), ['eno1', 'eno2'])
  const cloud = { lo: [], eth0: ['device', 'lower_enP1s1'], enP1s1: ['device', 'master', 'upper_eth0'] }
  assert.deepEqual(counted(cloud), ['eth0'])
  const container = { lo: [], eth0: [], wg0: [], 'eth0.5': ['lower_eth0'] }
  assert.deepEqual(counted(container), ['eth0'])
})

test('counts whole disks, not partitions', () => {
  const text = `   8       0 sda 100 0 2000 0 50 0 300 0 0 0 0
   8       1 sda1 100 0 2000 0 50 0 300 0 0 0 0
 259       0 nvme0n1 1 0 2 0 1 0 4 0 0 0 0
 259       1 nvme0n1p1 1 0 2 0 1 0 4 0 0 0 0
 253       0 dm-0 1 0 9 0 1 0 9 0 0 0 0
   7       0 loop0 1 0 9 0 1 0 9 0 0 0 0
`
  assert.deepEqual(parseDiskStats(text), { readBytes: 2_002 * 512, writtenBytes: 304 * 512 })
})

test("reads this machine's counters, or returns undefined", async () => {
  const io = createIoCounters()
  for (const counters of [await io.network(), await io.disk()]) {
    for (const value of Object.values(counters ?? {})) assert.ok(Number.isInteger(value) && value >= 0)
  }
  const processes = await io.processCount()
  assert.ok(processes === undefined || processes > 0)
})

test('event loop lag is never negative', () => {
  const meter = createLoopLagMeter()
  assert.equal(meter.takeMaxMs(), 0)
  meter.stop()
})

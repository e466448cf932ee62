/* Follows a flood from a gateway's counter to the advice. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findDominantClient } from '../../../../src/gateway/coordinator/dominant-client.ts'
import { ClientCounter } from '../../../../src/gateway/process/client-counter.ts'
import { floodRemedy, proxyEvidence } from '../../../../src/telemetry/problems/flood-advice.ts'
import { fc } from '../../../support/fast-check.ts'

const KNOWN = {
  nodes: ['node.example', '203.0.113.5', '2001:db8:0:1::5'],
  proxies: ['192.0.2.0/28', '2001:db8:0:2::7', '2001:db8:1::/48', '0.0.0.0/0'],
}
/** Each range's first address and prefix length, from RFC 6890. */
const PRIVATE_IPV4: [start: number, bits: number][] = [
  [0x0a_00_00_00, 8],
  [0x64_40_00_00, 10],
  [0x7f_00_00_00, 8],
  [0xa9_fe_00_00, 16],
  [0xac_10_00_00, 12],
  [0xc0_a8_00_00, 16],
]

async function adviceFor(address: string, forwardedFor?: string, otherRequests = 5): Promise<string> {
  const counter = new ClientCounter()
  for (let count = 0; count < 50; count++)
    counter.add('shop', address, { headers: { 'x-forwarded-for': forwardedFor } }, 1)
  for (let count = 0; count < otherRequests; count++) counter.add('shop', '198.51.100.200', { headers: {} }, 1)

  const clients = new Map(counter.take()).get('shop')
  const dominant = (await findDominantClient(['edge'], async () => clients, KNOWN)) ?? assert.fail(address)
  return [proxyEvidence(dominant), floodRemedy('shop', dominant)].filter(Boolean).join('. ')
}

/** Returns an IPv4 address, and the two ways to write it as IPv6. */
function spellingsOf(value: number): string[] {
  const dotted = [24, 16, 8, 0].map((shift) => (value >>> shift) & 255).join('.')
  return [dotted, `::ffff:${dotted}`, `::ffff:${(value >>> 16).toString(16)}:${(value & 0xff_ff).toString(16)}`]
}

test('no private address is to be denied, however it is written', async () => {
  const ipv4 = fc
    .constantFrom(...PRIVATE_IPV4)
    .chain(([start, bits]) => fc.integer({ min: start, max: start + 2 ** (32 - bits) - 1 }))
    .chain((value) => fc.constantFrom(...spellingsOf(value)))
  const firstGroup = fc.oneof(fc.integer({ min: 0xfc_00, max: 0xfd_ff }), fc.integer({ min: 0xfe_80, max: 0xfe_bf }))
  const ipv6 = firstGroup.map((group) => `${group.toString(16)}::9`)

  await fc.assert(
    fc.asyncProperty(fc.oneof(ipv4, ipv6, fc.constantFrom('::1', 'fe80::1%eth0')), async (address) => {
      const advice = await adviceFor(address)
      assert.match(advice, /has a private address.*--proxy-protocol (ADDRESS|[\d.]+)\. .*--trust-proxy/)
      assert.doesNotMatch(advice, /deny/i)
    }),
    { numRuns: 300 },
  )
})

test('a node, a listed proxy and a client that forwards get their evidence and their option', async () => {
  const cases: [address: string, forwardedFor: string | undefined, advice: RegExp][] = [
    ['203.0.113.5', undefined, /address of a node.*--proxy-protocol 203\.0\.113\.5/],
    ['::ffff:203.0.113.5', undefined, /address of a node/],
    ['2001:db8:0:1::99', undefined, /address of a node.*--proxy-protocol ADDRESS/],
    ['192.0.2.15', undefined, /is listed as one.*for every gateway/],
    ['2001:db8:0:2::7', undefined, /is listed as one/],
    ['2001:db8:1:9::7', undefined, /is listed as one/],
    ['10.0.0.5', '198.51.100.1', /private address and sends X-Forwarded-For.*--trust-proxy 10\.0\.0\.5/],
    ['198.51.100.7', '198.51.100.77', /sends X-Forwarded-For.*--trust-proxy 198\.51\.100\.7\./],
    // A CDN in front of a trusted proxy.
    ['198.51.100.7', '198.51.100.1, 198.51.100.7', /sends X-Forwarded-For/],
  ]
  for (const [address, forwardedFor, expected] of cases) {
    const advice = await adviceFor(address, forwardedFor)
    assert.match(advice, expected)
    assert.doesNotMatch(advice, /deny/i)
  }
})

test('any other public address is to be denied, also behind a trusted proxy', async () => {
  for (const address of ['192.0.2.16', '203.0.113.6', '172.32.0.1', '100.128.0.1'])
    for (const forwardedFor of [undefined, address, `${address}:4711, 192.0.2.1`])
      assert.equal(await adviceFor(address, forwardedFor), `Deny it: p2p hosts set shop --deny ${address}`)

  assert.equal(await adviceFor('2001:db8:0:3::1'), 'Deny it: p2p hosts set shop --deny 2001:db8:0:3::/64')
})

test('the only client of a host may be a load balancer with a public address', async () => {
  assert.match(await adviceFor('198.51.100.7', undefined, 0), /^No other address.*--proxy-protocol.*If you have none/)
})

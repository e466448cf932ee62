import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { suite, test } from 'node:test'
import { connect } from 'node:tls'
import { gatewayAuthority } from '../../../src/node/gateway/gateway-control.ts'
import { AcmeClient, generateAccountKey } from '../../../src/pki/coordinator/index.ts'
import { systemClock as clock } from '../../../src/platform/index.ts'
import { startTestGateway } from '../support/gateway.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort } from '../support/node-process.ts'
import { startPebble } from '../support/pebble.ts'
import { CloudflareMock } from '../support/zones/cloudflare-mock.ts'
import { startDnsServer, ZONE } from '../support/zones/dns-servers.ts'

const skip = ['knot, bind', 'pebble', 'network namespaces'].some(isLeftOut)
const UNREACHABLE = { resolve: async () => [], domainOf: async (name: string) => name, ask: async () => {} }
const hostOf = (name: string, service: string) => ({ name, path: '/', service, by: 'test', atMs: 0 })

suite('gateways in a connected zone', { concurrency: true }, () => {
  for (const kind of ['knot', 'bind'] as const) {
    test(`${kind}: wildcards, previews and unreachable hosts get certificates by DNS-01`, { skip }, async (t) => {
      const lines = ['_acme-challenge TXT other-tool', '_acme-challenge.intranet CNAME proofs']
      const server = await startDnsServer(t, kind, { lines })
      const pebble = await startPebble(t, {
        httpPort: await freePort(),
        refused: [],
        dnsServer: `127.0.0.1:${server.port}`,
      })
      const publicAuthority = await AcmeClient.create(clock, pebble, await generateAccountKey())
      const order = t.mock.method(publicAuthority, 'order')
      const { door, gateway } = await startTestGateway(
        t,
        {},
        {
          publicAuthority,
          probes: UNREACHABLE,
          secrets: { value: () => server.secret, usersOf: () => [] },
          isPreview: (service) => service === 'preview',
        },
      )
      await door.setGateway(gateway)
      for (const label of ['*', 'intranet']) await door.setHost(hostOf(`${label}.${ZONE}`, 'web'))
      await door.zones.add(ZONE, server.settings(server.port), false)
      for (const label of ['one', 'two']) await door.setHost(hostOf(`${label}.pr.${ZONE}`, 'preview'))
      const ca = await pebble.issuerRoot()
      const trustedSerial = async (label: string): Promise<string> => {
        const socket = connect({ host: '127.0.0.1', port: gateway.httpsPort, servername: `${label}.${ZONE}`, ca })
        return once(socket, 'secureConnect')
          .then(
            () => socket.getPeerCertificate().serialNumber,
            () => '',
          )
          .finally(() => socket.destroy())
      }
      for (const label of ['any', 'intranet', 'one.pr']) await eventually(() => trustedSerial(label), Boolean)
      const shared = await trustedSerial('one.pr')
      await door.removeHost({ name: `one.pr.${ZONE}`, path: '/' })
      await door.deleteIssuedCertificates(`one.pr.${ZONE}`)
      assert.equal(await trustedSerial('two.pr'), shared)
      assert.deepEqual(
        new Set(order.mock.calls.map((call) => call.arguments[0])),
        new Set([`*.${ZONE}`, `*.pr.${ZONE}`, `intranet.${ZONE}`]),
      )
      assert.ok(door.renewCertificate(`two.pr.${ZONE}`))
      await eventually(
        () => trustedSerial('two.pr'),
        (serial) => serial !== '' && serial !== shared,
      )
      await eventually(
        async () => (await server.records()).filter((line) => /^(_acme|proofs).* TXT/.test(line)).join(),
        (left) => left === `_acme-challenge.${ZONE} TXT other-tool`,
      )
    })
  }

  test("behind Cloudflare's proxy, apps see the visitor, and a secure visitor is not redirected", async (t) => {
    const mock = await new CloudflareMock(clock).start(t)
    mock.proxyRanges = ['127.0.0.0/8', '::1']
    const proxied = `www.${ZONE}`
    const direct = `direct.${ZONE}`
    mock.rows.push({ id: '1', name: proxied, type: 'A', content: '203.0.113.1', ttl: 1, proxied: true })
    const started = await startTestGateway(
      t,
      {
        web: ({ headers }, response) =>
          response.end([headers['x-forwarded-proto'], headers['x-forwarded-for']].join(' ')),
      },
      { secrets: { value: () => mock.secret, usersOf: () => [] } },
    )
    const { door, ca } = started
    for (const name of [proxied, direct]) await started.lead(name, 'web')
    const { certificateChainPem: certificate, keyPem: key } = await gatewayAuthority(ca).certify({ name: `*.${ZONE}` })
    await door.addCertificate({ certificate, key, by: 'test' })
    const visit = async (name: string, protocol = 'https'): Promise<string> => {
      const headers = { 'cf-connecting-ip': '192.0.2.7', 'x-forwarded-for': '10.0.0.1', 'x-forwarded-proto': protocol }
      const { status, body } = await started.ask(name, '/', { headers })
      return `${status} ${body}`.trim()
    }
    await eventually(
      () => visit(proxied),
      (seen) => seen === '308',
    )
    await door.zones.add(ZONE, { ...mock.settings(mock.port), addresses: ['203.0.113.1'] }, false)
    await eventually(
      () => visit(proxied),
      (seen) => seen === '200 https 192.0.2.7',
    )
    assert.equal(await visit(proxied, 'http'), '308')
    assert.match(await visit(direct), /^200 https (127\.0\.0\.1|::1)$/)
    mock.proxyRanges = ['198.18.0.0/24']
    await door.zones.add(ZONE, { ...mock.settings(mock.port), addresses: ['203.0.113.1'] }, false)
    await eventually(
      () => visit(proxied),
      (seen) => seen === '308',
    )
  })
})

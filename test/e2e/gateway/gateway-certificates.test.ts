import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { test, type TestContext } from 'node:test'
import { connect } from 'node:tls'
import { gatewayAuthority } from '../../../src/node/gateway/gateway-control.ts'
import { createHostProbes } from '../../../src/node/gateway/host-probes.ts'
import { type TestGateway, startTestGateway } from '../support/gateway.ts'
import { eventually, freePort } from '../support/node-process.ts'

const SHOP = { name: 'shop.example', path: '/' }
const { signal } = new AbortController()

/** Returns the serial of the certificate that the gateway presents for a name. */
async function presentedSerial({ gateway }: TestGateway, servername: string): Promise<string | undefined> {
  const socket = connect({ port: gateway.httpsPort, servername, rejectUnauthorized: false })
  await once(socket, 'secureConnect')
  const serial = socket.getPeerX509Certificate()?.serialNumber.toLowerCase()
  socket.destroy()
  return serial
}

test('uses a custom certificate for its names and then redirects HTTP to HTTPS', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end('shop') })
  await door.lead('shop.example', 'shop')
  await door.lead('other.example', 'shop')
  const { certificateChainPem, keyPem, serial } = await gatewayAuthority(door.ca).certify({ name: '*.example' })
  const added = await door.door.addCertificate({ certificate: certificateChainPem, key: keyPem, by: 'test' })
  assert.deepEqual(added.names, ['*.example'])
  await eventually(
    () => presentedSerial(door, 'shop.example'),
    (shown) => shown === serial,
  )
  const { status, headers } = await door.ask('shop.example', '/a?b')
  assert.deepEqual([status, headers.location], [308, `https://shop.example:${door.gateway.httpsPort}/a?b`])
  assert.ok(door.store.text().includes('gateway/given/*.example'))
  assert.ok(!JSON.stringify(door.door.certificates()).includes('PRIVATE KEY'))

  assert.equal(await door.door.removeCertificate('*.example'), true)
  await eventually(
    () => presentedSerial(door, 'shop.example'),
    (shown) => shown !== serial,
  )
  assert.equal((await door.ask('shop.example')).status, 200)
})

/** Starts a web server that is not a gateway. */
async function startStranger(t: TestContext): Promise<number> {
  const server = createServer((_request, response) => response.end('nginx')).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close())
  return (server.address() as AddressInfo).port
}

test('a host check follows the same path as a browser and gives a fix for each finding', async (t) => {
  const closed = await freePort()
  const stranger = await startStranger(t)
  let resolve = async (): Promise<string[]> => ['127.0.0.1']
  let domain: string | undefined = 'example'
  let port: number | undefined
  const door = await startTestGateway(
    t,
    { shop: (_request, response) => response.end('shop') },
    {
      probes: {
        resolve: () => resolve(),
        domainOf: async () => domain,
        ask: (address, question, until) =>
          createHostProbes().ask(address, { ...question, port: port ?? question.port }, until),
      },
    },
  )
  assert.equal(await door.door.check(SHOP, signal), undefined)
  await door.lead('shop.example', 'shop')
  const check = async () => {
    const findings = (await door.door.check(SHOP, signal)) ?? []
    const first = findings.find(({ isFine }) => !isFine)
    return { findings, text: `${first?.text}: ${first?.remedy}` }
  }

  const { findings, text } = await check()
  assert.deepEqual(
    findings.map(({ subject, isFine }) => [subject, isFine]),
    [
      ['service', true],
      ['gateways', true],
      ['dns', true],
      ['port', true],
      ['certificate', false],
    ],
  )
  assert.match(text, /Browsers do not trust the certificate.*acme\.directory.*p2p certs add/)

  port = stranger
  assert.match(
    (await check()).text,
    /other than your gateways responds at 127\.0\.0\.1.*Point shop\.example only at your gateways/,
  )
  port = closed
  assert.match((await check()).text, /No response from 127\.0\.0\.1, port \d+: Open the port/)
  resolve = async () => {
    throw Object.assign(new Error('queryA ENOTFOUND shop.example'), { code: 'ENOTFOUND' })
  }
  assert.match(
    (await check()).text,
    /has no DNS address record yet: Add these records to the DNS zone of example: shop\.example\. A 127\.0\.0\.1/,
  )
  domain = undefined
  assert.match((await check()).text, /The domain of shop\.example is not registered: .*register/)
  await door.door.setHost({ ...SHOP, service: 'gone', by: '', atMs: 0 }, { move: true })
  assert.match((await check()).text, /gone is not running on any node: p2p why gone/)
})

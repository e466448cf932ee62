import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { suite, test, type TestContext } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { CHALLENGE_PATH } from '../../../src/gateway/tunnel/tunnel-protocol.ts'
import { type PublicAuthority, PublicCertificates } from '../../../src/gateway/coordinator/public-certificates.ts'
import { AcmeClient, generateAccountKey } from '../../../src/pki/coordinator/index.ts'
import { systemClock as clock, systemRandom as random } from '../../../src/platform/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually } from '../support/node-process.ts'
import { startPebble } from '../support/pebble.ts'

const REFUSED = 'refused.example'
const PROBES = { resolve: async () => ['127.0.0.1'], domainOf: async (name: string) => name, ask: async () => {} }

/** Starts Pebble and creates a coordinator's account. The challenge server responds with the account's thumbprint, as gateways do. */
async function startAuthority(t: TestContext) {
  let thumbprint = ''
  const asked = Promise.withResolvers<void>()
  const web = createServer(({ url = '' }, response) => {
    asked.resolve()
    response.end(`${url.slice(CHALLENGE_PATH.length)}.${thumbprint}`)
  }).listen(0, '127.0.0.1')
  await once(web, 'listening')
  t.after(() => {
    web.closeAllConnections()
    web.close()
  })
  const httpPort = (web.address() as AddressInfo).port
  const pebble = await startPebble(t, { httpPort, refused: [REFUSED] })
  const client = await AcmeClient.create(clock, pebble, await generateAccountKey())
  thumbprint = client.thumbprint
  let underWay = 0
  let most = 0
  const authority: PublicAuthority = {
    thumbprint,
    async order(name, signal) {
      most = Math.max(most, ++underWay)
      try {
        return await client.order(name, signal)
      } finally {
        underWay--
      }
    },
  }
  return { authority, atOnce: () => most, asked: asked.promise }
}

function startCoordinator(store: MemoryStore, authority: PublicAuthority): PublicCertificates {
  return new PublicCertificates({ clock, random, store, log: silentLogger, authority, probes: PROBES, onChange() {} })
}

const serialOf = (certificates: PublicCertificates, name: string): string | undefined => {
  const { chainPem } = certificates.get(name) ?? {}
  return chainPem === undefined ? undefined : new X509Certificate(chainPem).serialNumber
}

const certified = (certificates: PublicCertificates, name: string, before?: string): Promise<string | undefined> =>
  eventually(
    async () => serialOf(certificates, name),
    (serial) => serial !== undefined && serial !== before,
  )

suite("certificates from the Let's Encrypt test server", { skip: isLeftOut('pebble') && 'left out: pebble' }, () => {
  test("are ordered sequentially and renewed, and refusals quote the CA's message", async (t) => {
    const { authority, atOnce } = await startAuthority(t)
    const certificates = startCoordinator(new MemoryStore(), authority)
    await certificates.start()
    t.after(() => certificates.stop())
    certificates.setNames(['shop.example', REFUSED, 'docs.example'])
    const first = await certified(certificates, 'shop.example')
    await certified(certificates, 'docs.example')
    assert.match(certificates.problem(REFUSED) ?? '', /rejected the request: rejectedIdentifier: .*refused\.example/)
    assert.equal(certificates.renew('shop.example'), true)
    assert.equal(certificates.renew('docs.example'), true)
    await certified(certificates, 'shop.example', first)
    assert.equal(atOnce(), 1)
  })

  test('are reordered if the coordinator is killed mid-order, and reused once stored', async (t) => {
    const { authority, atOnce, asked } = await startAuthority(t)
    const store = new MemoryStore()
    const killed = new AbortController()
    const first = startCoordinator(store, {
      ...authority,
      order: (name, signal) => authority.order(name, AbortSignal.any([signal, killed.signal])),
    })
    await first.start()
    first.setNames(['shop.example'])
    // The CA has received the order, which is now abandoned.
    await asked
    killed.abort(new Error('killed'))
    await first.stop()

    const second = startCoordinator(store, authority)
    await second.start()
    second.setNames(['shop.example'])
    const serial = await certified(second, 'shop.example')
    await second.stop()
    const third = startCoordinator(store, {
      ...authority,
      order: () => Promise.reject(new Error('a certificate already exists')),
    })
    await third.start()
    t.after(() => third.stop())
    third.setNames(['shop.example'])
    assert.equal(serialOf(third, 'shop.example'), serial)
    assert.equal(third.problem('shop.example'), undefined)
    assert.equal(atOnce(), 1)
  })
})

import assert from 'node:assert/strict'
import { generateKeyPairSync } from 'node:crypto'
import { test, type TestContext } from 'node:test'
import { jsonValue, put } from '../../../src/base/store/control-store.ts'
import { PkiError } from '../../../src/base/errors.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { type PublicAuthority, PublicCertificates } from '../../../src/gateway/coordinator/public-certificates.ts'
import { deleteAccountKey, loadAccountKey } from '../../../src/node/gateway/acme-account-key.ts'
import { createRoot, loadSigner, signServerLeaf } from '../../../src/pki/x509/signing.ts'
import { SimulatedClock } from '../../../src/testing/simulated-clock.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { delay } from '../../../src/base/time.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS
const START_MS = new SimulatedClock().wallMs()
const NAME = 'shop.example'
const STAGING = 'https://acme-staging.example/directory'
const PRODUCTION = 'https://acme.example/directory'

async function certificate(issuer: string, days: number, fromDay = 0): Promise<string> {
  const validity = { notBeforeMs: START_MS + fromDay * DAY_MS, notAfterMs: START_MS + (fromDay + days) * DAY_MS }
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const publicKeyDer = publicKey.export({ format: 'der', type: 'spki' })
  const signer = await loadSigner(await createRoot(issuer, '01', validity))
  const leaf = { publicKeyDer, dnsNames: [NAME], ipAddresses: [], serial: '02', validity, crlUrl: undefined }
  return signServerLeaf(signer, leaf)
}

const UNTRUSTED = await certificate('(STAGING) Issuer', 90)
const TRUSTED = await certificate('Issuer', 90)
const LATER = await certificate('Issuer', 365)

/** @param stored what an earlier run left in the store */
async function start(
  t: TestContext,
  stored: { chainPem: string; directory?: string } | undefined,
  authority: Partial<PublicAuthority> = {},
) {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  if (stored)
    await put(store, `gateway/public/${NAME}`, jsonValue({ name: NAME, keyPem: '', isPublic: true, ...stored }))
  const scene = {
    clock,
    orders: [] as { afterMs: number; replacesPem: string | undefined }[],
    /** The certificate to issue, or the error to throw. */
    result: LATER as string | Error,
    addresses: ['127.0.0.1'],
    hasZone: false,
    /** The error of each address at which no gateway responds. */
    dead: {} as Record<string, string>,
    served: () => certificates.get(NAME)?.chainPem,
  }
  const needs = {
    clock,
    store,
    random: new SimulatedRandom(1),
    log: silentLogger,
    probes: {
      resolve: async () => scene.addresses,
      domainOf: async () => NAME,
      async ask(address: string) {
        if (scene.dead[address]) throw new Error(scene.dead[address])
      },
    },
    onChange() {},
    challengeFor: async () => (scene.hasZone ? async () => () => {} : undefined),
    authority: {
      thumbprint: 'a',
      directory: PRODUCTION,
      async order(_name, _signal, replacesPem) {
        scene.orders.push({ afterMs: clock.nowMs(), replacesPem })
        if (scene.result instanceof Error) throw scene.result
        return { chainPem: scene.result, keyPem: '' }
      },
      ...authority,
    } satisfies PublicAuthority,
  }
  let certificates: PublicCertificates
  const restart = async (): Promise<void> => {
    await certificates?.stop()
    certificates = new PublicCertificates(needs)
    await certificates.start()
    certificates.setNames([NAME])
  }
  await restart()
  t.after(() => certificates.stop())
  return Object.assign(scene, { restart, certificates: () => certificates })
}

const namesOf = (project: string, count: number, domain: string): string[] =>
  Array.from({ length: count }, (_, at) => `${project}-${at}.${domain}`)
const projectOf = (name: string): string => name.replace(/-.*/, '')

test("a project's slow and failing orders delay another's by one order at most", async (t) => {
  const ordered: string[] = []
  const scene = await start(t, undefined, {
    async order(name, signal) {
      ordered.push(projectOf(name))
      if (projectOf(name) === 'shop') return { chainPem: LATER, keyPem: '' }
      await delay(scene.clock, MINUTE_MS, signal)
      throw new PkiError('P2P_PKI_BUSY', 'timed out')
    },
  })
  const noisy = namesOf('bakery', 40, 'example')
  scene.certificates().setNames(noisy, projectOf)
  await scene.clock.run(2.5 * MINUTE_MS)
  scene.certificates().setNames([...noisy, ...namesOf('shop', 2, 'example')], projectOf)
  await scene.clock.run(2 * MINUTE_MS)
  assert.deepEqual(ordered.slice(2, 6), ['bakery', 'shop', 'bakery', 'shop'])
})

test("one project cannot use up Let's Encrypt's limits on a shared domain or on the account", async (t) => {
  for (const [domain, count, share, isRefused] of [
    ['apps.example', 45, 40, false],
    ['bakery.example', 245, 240, true],
  ] as const) {
    let orders = 0
    const scene = await start(t, undefined, {
      directory: 'https://acme-v02.api.letsencrypt.org/directory',
      async order(name) {
        if (projectOf(name) === 'bakery' && ++orders && isRefused) throw new Error('validation failed')
        return { chainPem: LATER, keyPem: '' }
      },
    })
    const certificates = scene.certificates()
    const noisy = namesOf('bakery', count, domain)
    certificates.setNames([...noisy, 'shop-0.apps.example'], projectOf)
    await scene.clock.run(MINUTE_MS)
    assert.ok(Math.abs(orders - share) <= 1, `${orders} orders`)
    assert.match(certificates.problem(noisy.at(-1) ?? '') ?? '', /used its share of Let's Encrypt's limit/)
    certificates.setNames([...noisy, ...namesOf('shop', 3, 'apps.example')], projectOf)
    const before = orders
    certificates.renew(noisy.at(-1) ?? '')
    await scene.clock.run(MINUTE_MS)
    assert.ok(certificates.get('shop-2.apps.example'))
    assert.equal(orders, before + 1, 'an explicit request is not postponed')
  }
})

const outage = (details = {}): Error => new PkiError('P2P_PKI_BUSY', 'unavailable', details)

test('a certificate from the previous directory is served until its replacement arrives', async (t) => {
  const scene = await start(t, { chainPem: UNTRUSTED, directory: STAGING })
  scene.result = outage()
  await scene.clock.run(1_000)
  assert.equal(scene.served(), UNTRUSTED)
  assert.match(scene.certificates().problem(NAME) ?? '', /previous directory.*unavailable/)
  scene.result = LATER
  await scene.clock.run(MINUTE_MS)
  assert.deepEqual(scene.certificates().get(NAME), { name: NAME, isPublic: true, chainPem: LATER, keyPem: '' })
  assert.equal(scene.certificates().problem(NAME), undefined)
  await scene.restart()
  await scene.clock.run(DAY_MS)
  assert.deepEqual(
    scene.orders.map(({ replacesPem }) => replacesPem),
    [undefined, undefined],
  )
})

test('a certificate that arrives after its deletion is deleted too', async (t) => {
  const order = Promise.withResolvers<{ chainPem: string; keyPem: string }>()
  const scene = await start(t, undefined, { order: () => order.promise })
  await scene.clock.run(1_000)
  scene.certificates().setNames([])
  await scene.certificates().delete(NAME)
  order.resolve({ chainPem: LATER, keyPem: '' })
  await scene.clock.run(1_000)
  await scene.restart()
  assert.equal(scene.served(), undefined)
})

test('a trusted certificate is replaced by a staging one only on request', async (t) => {
  const scene = await start(t, { chainPem: TRUSTED, directory: PRODUCTION }, { directory: STAGING })
  await scene.clock.run(DAY_MS)
  assert.equal(scene.served(), TRUSTED)
  scene.certificates().renew(NAME)
  await scene.clock.run(1_000)
  assert.equal(scene.served(), LATER)
})

test('keeps a certificate stored without its directory only if the configured CA issued it', async (t) => {
  for (const [chainPem, isIssuer, served] of [
    [TRUSTED, true, TRUSTED],
    [TRUSTED, false, LATER],
    [UNTRUSTED, true, LATER],
  ] as const) {
    let questions = 0
    const hasIssued = async (): Promise<boolean> => {
      if (++questions === 1) throw outage()
      return isIssuer
    }
    const scene = await start(t, { chainPem }, { hasIssued })
    await scene.clock.run(HOUR_MS)
    await scene.restart()
    await scene.clock.run(HOUR_MS)
    assert.equal(scene.served(), served)
    assert.ok(questions <= 2, 'the result is stored')
  }
})

test('renews at two thirds of the lifetime (half for short-lived certificates) and names the replaced certificate', async (t) => {
  for (const [chainPem, days] of [
    [TRUSTED, 60],
    [await certificate('Issuer', 6), 3],
  ] as const) {
    const scene = await start(t, { chainPem, directory: PRODUCTION })
    await scene.clock.run((days + 1) * DAY_MS)
    assert.deepEqual(scene.orders, [{ afterMs: days * DAY_MS, replacesPem: chainPem }])
  }
})

test('reschedules renewal when the CA moves its renewal window', async (t) => {
  let day = 50
  const renewalInfo = async (chainPem: string) => {
    const startMs = START_MS + (chainPem === LATER ? 200 : day) * DAY_MS
    return { startMs, endMs: startMs + DAY_MS, retryAfterMs: HOUR_MS }
  }
  const scene = await start(t, { chainPem: TRUSTED, directory: PRODUCTION }, { renewalInfo })
  await scene.clock.run(2 * DAY_MS)
  assert.equal(scene.orders.length, 0)
  day = 0
  await scene.clock.run(HOUR_MS)
  assert.equal(scene.served(), LATER)
})

test('certificates that are due on arrival do not cause a loop of orders', async (t) => {
  const scene = await start(t, undefined)
  scene.result = await certificate('Issuer', 90, -100)
  await scene.clock.run(4 * HOUR_MS)
  assert.equal(scene.orders.length, 4)
})

test('stays below five rejected orders an hour, and does not increase that backoff while waiting for DNS', async (t) => {
  const scene = await start(t, undefined)
  scene.addresses = []
  await scene.clock.run(DAY_MS)
  scene.addresses = ['127.0.0.1']
  scene.result = new PkiError('P2P_PKI_REJECTED', 'validation failed')
  await scene.clock.runUntil(() => scene.orders.length > 0, DAY_MS)
  await scene.clock.run(HOUR_MS)
  assert.ok([3, 4].includes(scene.orders.length), `${scene.orders.length} orders`)
})

test('no order is placed before Retry-After has passed', async (t) => {
  const scene = await start(t, undefined)
  scene.result = outage({ retryAfterMs: 3 * DAY_MS })
  await scene.clock.run(4 * DAY_MS)
  assert.deepEqual(
    scene.orders.map(({ afterMs }) => afterMs),
    [0, 3 * DAY_MS],
  )
})

test('uses one account key per directory', async () => {
  const store = new MemoryStore()
  const staging = await loadAccountKey(store, STAGING)
  const production = await loadAccountKey(store, PRODUCTION)
  assert.match(production, /BEGIN PRIVATE KEY/)
  assert.equal(await loadAccountKey(store, STAGING), staging)
  await deleteAccountKey(store, STAGING)
  assert.notEqual(await loadAccountKey(store, STAGING), staging)
  assert.equal(await loadAccountKey(store, PRODUCTION), production)
})

test('a pause after a refused order outlasts a restart, and ends on request', async (t) => {
  const scene = await start(t, undefined)
  scene.result = new PkiError('P2P_PKI_REJECTED', 'too many orders', { retryAfterMs: 3 * HOUR_MS })
  await scene.clock.run(1_000)
  await scene.restart()
  await scene.clock.run(HOUR_MS)
  assert.equal(scene.orders.length, 1)
  assert.match(scene.certificates().problem(NAME) ?? '', /too many orders/)
  scene.result = LATER
  scene.certificates().renew(NAME)
  await scene.clock.run(1_000)
  await scene.restart()
  assert.equal(scene.served(), LATER)
  assert.equal(scene.certificates().problem(NAME), undefined)
})

test('a dead gateway in DNS is reported, delays the order, and is named if the CA refuses', async (t) => {
  const scene = await start(t, undefined)
  scene.addresses = ['192.0.2.1', '192.0.2.2']
  scene.dead = { '192.0.2.2': 'ETIMEDOUT' }
  scene.result = new Error('validation timed out')
  await scene.clock.run(MINUTE_MS)
  assert.match(scene.certificates().problem(NAME) ?? '', /^DNS also lists 192\.0\.2\.2, /)
  assert.equal(scene.orders.length, 0)
  await scene.clock.run(HOUR_MS)
  assert.match(scene.certificates().problem(NAME) ?? '', /192\.0\.2\.2.*The CA reported: validation timed out/)
})

test('an address that this machine has no route to does not delay the order', async (t) => {
  const scene = await start(t, undefined)
  scene.addresses = ['192.0.2.1', '2001:db8::1']
  scene.dead = { '2001:db8::1': 'connect ENETUNREACH' }
  await scene.clock.run(1_000)
  assert.equal(scene.served(), LATER)
})

test('a name in a zone that the CA cannot see falls back on HTTP-01', async (t) => {
  const challenges: string[] = []
  const scene = await start(t, undefined, {
    async order(_name, _signal, _replaces, publish) {
      challenges.push(publish ? 'dns' : 'http')
      if (publish) throw new PkiError('P2P_PKI_REJECTED', 'no TXT record')
      return { chainPem: LATER, keyPem: '' }
    },
  })
  scene.hasZone = true
  await scene.clock.run(HOUR_MS)
  assert.deepEqual([challenges, scene.served()], [['dns', 'http'], LATER])
})

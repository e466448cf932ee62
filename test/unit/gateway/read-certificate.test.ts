import assert from 'node:assert/strict'
import { createPrivateKey, generateKeyPairSync } from 'node:crypto'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { covers, readCustomCertificate } from '../../../src/gateway/coordinator/read-certificate.ts'
import { CertificateAuthority } from '../../../src/pki/coordinator/index.ts'
import { splitCertificates } from '../../../src/pki/x509/pem.ts'
import { systemRandom } from '../../../src/platform/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryStore } from '../../support/memory-store.ts'

const clock = new ManualClock(Date.now())
const ca = new CertificateAuthority({ store: new MemoryStore(), clock, random: systemRandom, log: silentLogger })
await ca.start(new AbortController().signal)
const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
const publicKeyDer = publicKey.export({ format: 'der', type: 'spki' })
const issued = await ca.issueServer({
  csr: { publicKeyDer, keyFingerprint: 'a'.repeat(64) },
  holder: 'acme:test',
  dnsNames: ['*.shop.example', 'shop.example'],
  ipAddresses: [],
})
const [leaf = '', issuer = ''] = splitCertificates(issued.certificateChainPem)
const root = issued.rootPem
const key = privateKey.export({ format: 'pem', type: 'pkcs8' }) as string
const read = (certificate: string, keyText = key) => readCustomCertificate(certificate, keyText, clock.wallMs())

test('accepts certificates in the forms that CAs and their tools produce', () => {
  const expected = read(`${leaf}\n${issuer}`)
  assert.deepEqual(expected.names, ['*.shop.example', 'shop.example'])
  assert.equal(splitCertificates(expected.chainPem).length, 2)
  assert.equal(expected.warning, undefined)
  const files = {
    'root first': [root, issuer, leaf].join('\n'),
    'key in the same file, text around': `Bag Attributes\n  friendlyName: shop\n${key}\n${leaf}\nsubject=CN = x\n${issuer}`,
    'from Windows': `\uFEFF${leaf}\n${issuer}\n${root}`.replaceAll('\n', '\r\n'),
    twice: `${leaf}\n${leaf}\n${issuer}`,
  }
  for (const [what, text] of Object.entries(files)) assert.deepEqual(read(text), expected, what)
  const older = createPrivateKey(key).export({ format: 'pem', type: 'sec1' }) as string
  assert.deepEqual(read(`${leaf}\n${issuer}`, `\uFEFF${older.replaceAll('\n', '\r\n')}`), expected)
  assert.match(read(leaf).warning ?? '', /full chain/)
})

test('rejects unusable certificates and keys with a suggested fix', () => {
  const other = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey
  const locked = privateKey.export({ format: 'pem', type: 'pkcs8', cipher: 'aes-256-cbc', passphrase: 'x' }) as string
  const wrong: [RegExp, certificate: string, key?: string][] = [
    [/openssl pkcs12/, 'PK binary'],
    [/does not match the certificate/, leaf, other.export({ format: 'pem', type: 'pkcs8' }) as string],
    [/does not match the certificate/, issuer],
    [/password-protected/, leaf, locked],
    [/no PEM private key/, leaf, leaf],
    [/Certificate 1 in the file is corrupt/, leaf.replace(/\n.{64}\n/, '\n')],
    [/The key is corrupt/, leaf, key.replace(/\n.{64}\n/, '\n')],
  ]
  for (const [message, certificate, keyText] of wrong) {
    assert.throws(() => read(certificate, keyText), { code: 'P2P_GATEWAY_CERTIFICATE_INVALID', message })
  }
  const yearsLaterMs = clock.wallMs() + 3 * 365 * 86_400_000
  assert.throws(() => readCustomCertificate(leaf, key, yearsLaterMs), { message: /expired on/ })
  assert.throws(() => readCustomCertificate(leaf, key, clock.wallMs() - 86_400_000), { message: /not valid until/ })
})

test('matches a wildcard against exactly one label', () => {
  const names = ['*.shop.example']
  assert.ok(covers(names, 'a.shop.example'))
  assert.ok(covers(names, '*.shop.example'))
  for (const name of ['shop.example', 'a.b.shop.example', 'other.example']) assert.ok(!covers(names, name), name)
})

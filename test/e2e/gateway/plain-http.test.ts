import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { plainRevocationList } from '../../../src/node/trust/plain-revocation-list.ts'
import { CertificateAuthority } from '../../../src/pki/coordinator/index.ts'
import { createCsr, generateNodeKey } from '../../../src/pki/x509/csr.ts'
import { splitCertificates } from '../../../src/pki/x509/pem.ts'
import { systemClock, systemRandom } from '../../../src/platform/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { skipWithoutOpenssl } from '../../unit/pki/openssl.ts'
import { createTestAuthority } from '../../unit/transport/certificates.ts'
import { requestHttp1, HOST, startTestNode } from '../../unit/transport/nodes.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

async function ask(port: number, path: string, options: { method?: string; headers?: Record<string, string> } = {}) {
  const sent = request({ host: HOST, port, path, agent: false, ...options }).end()
  const [response] = await new Promise<[IncomingMessage]>((resolve, reject) => {
    sent.once('response', (answer) => resolve([answer])).once('error', reject)
  })
  return { status: response.statusCode, headers: response.headers, body: await buffer(response) }
}

test('redirects plain HTTP to HTTPS unless the request has a token or a body', async (t) => {
  const node = await startTestNode(await createTestAuthority('test'), 'server')
  t.after(() => node.stop())
  node.transport.plainRoute('/list', async (query) => ({ status: 200, body: `list ${query.get('of')}` }))
  const { port } = node
  assert.equal(String((await ask(port, '/list?of=a')).body), 'list a')
  const moved = await ask(port, '/dashboard?x=1')
  assert.deepEqual([moved.status, moved.headers.location], [308, `https://${HOST}:${port}/dashboard?x=1`])
  for (const refused of [
    await ask(port, '/list', { method: 'POST' }),
    await ask(port, '/health', { headers: { authorization: 'Bearer x' } }),
    await ask(port, '//elsewhere.test/'),
  ]) {
    assert.deepEqual([refused.status, refused.headers.location], [400, undefined])
    assert.match(String(refused.body), /This port only accepts HTTPS/)
  }
  assert.equal((await requestHttp1(port, '/none')).status, 404, 'TLS works on the same port')
})

test('openssl downloads the CRL of every certificate in a chain in strict mode', {
  skip: skipWithoutOpenssl,
}, async (t) => {
  const node = await startTestNode(await createTestAuthority('test'), 'server')
  t.after(() => node.stop())
  const ca = new CertificateAuthority(
    { store: new MemoryStore(), clock: systemClock, random: systemRandom, log: silentLogger },
    { crlUrl: `http://${HOST}:${node.port}/internal/crl` },
  )
  await ca.start(new AbortController().signal)
  node.transport.plainRoute('/internal/crl', plainRevocationList(ca))
  const directory = temporaryDirectory(t, 'p2p-crl-')

  const verify = async (): Promise<string> => {
    const args = ['-crl_check_all', '-crl_download', '-x509_strict', '-CAfile', 'root', '-untrusted', 'issuing', 'leaf']
    return new Promise((resolve) =>
      execFile('openssl', ['verify', ...args], { cwd: directory }, (_error, out, err) => resolve(out + err)),
    )
  }
  const issue = async (): Promise<void> => {
    const csr = await ca.readCsr(createCsr(await generateNodeKey(), 'worker-1'))
    const identity = { nodeId: 'worker-1', role: 'worker' } as const
    const { certificateChainPem, rootPem } = await ca.issue({ csr, identity, dnsNames: [], ipAddresses: ['10.0.0.7'] })
    const [leaf, issuing] = splitCertificates(certificateChainPem) as [string, string]
    for (const [name, pem] of Object.entries({ leaf, issuing, root: rootPem })) {
      writeFileSync(join(directory, name), pem)
    }
  }
  await issue()
  assert.equal(await verify(), 'leaf: OK\n')
  await ca.revokeNode('worker-1')
  assert.match(await verify(), /error 23 at 0 depth lookup: certificate revoked/)
  for (const query of ['?issuer=x', `?issuer=${'0'.repeat(64)}`]) {
    assert.equal((await ask(node.port, `/internal/crl${query}`)).status, 404)
  }
})

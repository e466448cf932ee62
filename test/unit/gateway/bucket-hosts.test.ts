import assert from 'node:assert/strict'
import { test } from 'node:test'
import { uploadHeaders } from '../../../src/base/net/upload-headers.ts'
import { withBuckets } from '../../../src/gateway/coordinator/bucket-hosts.ts'
import { type GatewayPlanNeeds, planOfGateway } from '../../../src/gateway/coordinator/gateway-plan.ts'
import { hostsOf } from '../../../src/gateway/host-table.ts'
import { originAt } from '../../../src/gateway/https-port.ts'
import { SignedPermits } from '../../../src/gateway/permit.ts'

const GATEWAY = { nodeId: 'c1', httpPort: 80, httpsPort: 8_443, trustedProxies: [] }
const HOST = { path: '/', by: '', atMs: 0 }

function planOf(isPublic: boolean) {
  const hosts = [
    { ...HOST, name: 'files.example', service: 'files', port: 'admin', compress: true },
    { ...HOST, name: 'shop.example', service: 'web' },
    { ...HOST, name: 'blog.example', service: 'blog' },
  ]
  const needs = {
    permits: new SignedPermits({ sign: () => new Uint8Array(), certificateChainPem: '' } as never, 'test'),
    identity: { cluster: 'test' },
    ownCertificates: { of: async () => ({}) },
    knownCertificate: () => undefined,
  } as unknown as GatewayPlanNeeds
  return planOfGateway(GATEWAY, withBuckets(hosts, [{ service: 'files', isPublic, apps: ['web'] }]), needs)
}

test("a gateway may reach only a bucket's S3 port, and the website port of a public one", async () => {
  assert.deepEqual(Object.keys((await planOf(false)).permits), ['files', 'web', 'blog'])
  assert.deepEqual(Object.keys((await planOf(true)).permits), ['files', 'web', 'blog', 'files:website'])
})

test("a bucket's host names the sites of its apps, and overrides the placeholder that a leader of 3.20 adds", async () => {
  const plan = await planOf(false)
  const plain = { ...HOST, name: 'files.example', service: 'files' }
  assert.deepEqual(hostsOf(plan)[0], { ...plain, bucket: { isPublic: false, sites: ['shop.example'] } })
  const placeholder = { ...plain, pause: {} }
  assert.deepEqual(hostsOf({ ...plan, hosts: [placeholder], bucketHosts: plan.hosts }), plan.hosts)
})

test('an endpoint uses HTTPS if its host gets a trusted certificate, or is behind a proxy', () => {
  assert.equal(originAt(GATEWAY, 'a.example', true), 'https://a.example:8443')
  assert.equal(originAt(GATEWAY, 'a.example', false), 'http://a.example')
  assert.equal(originAt({ ...GATEWAY, trustedProxies: ['10.0.0.1'] }, 'a.example', false), 'https://a.example')
})

test('an uploader cannot choose a content type that runs as a page', () => {
  for (const type of ['TEXT/HTML', 'image/svg+xml', 'application/pdf, text/html', 'multipart/x-mixed-replace'])
    assert.deepEqual(Object.values(uploadHeaders(type)), ['nosniff', 'sandbox', 'attachment'], type)
})

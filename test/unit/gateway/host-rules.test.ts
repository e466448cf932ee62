import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loosensLogin, requireMayRoute } from '../../../src/access/hosts/host-rights.ts'
import type { Host } from '../../../src/gateway/contract/gateway-admin.ts'
import { validateHost } from '../../../src/gateway/coordinator/host-rules.ts'
import { DASHBOARD, isForMachines } from '../../../src/gateway/dashboard-host.ts'

const host = (name: string, more: Partial<Host> = {}): Host => {
  return { name, path: '/', service: 'tool', by: 'ada', atMs: 0, ...more }
}
const dashboard = host('p2p.example', { service: DASHBOARD })

test('allows a login only on a whole hostname that routes to a service', () => {
  const refusals: [Host, RegExp][] = [
    [host('a.example', { login: 'viewer', path: '/docs' }), /p2p hosts set a\.example --login viewer/],
    [host('192.168.1.20', { login: 'viewer' }), /needs a hostname such as/],
    [host('2001:db8::1', { login: 'viewer' }), /needs a hostname such as/],
    [{ name: 'a.example', path: '/', redirect: 'https://b.example', login: 'admin', by: '', atMs: 0 }, /--login none/],
  ]
  for (const [each, message] of refusals) {
    assert.throws(() => validateHost(each, []), { code: 'P2P_GATEWAY_HOST_INVALID', message }, each.name)
  }
  validateHost(host('*.a.example', { login: 'viewer' }), [])
})

test('rejects hosts that share a hostname with the dashboard', () => {
  validateHost(dashboard, [host('a.example')])
  validateHost(host('www.p2p.example'), [dashboard])
  const refused = { code: 'P2P_GATEWAY_HOST_INVALID' }
  assert.throws(() => validateHost(host('p2p.example', { path: '/tool' }), [dashboard]), refused)
  assert.throws(() => validateHost(dashboard, [host('p2p.example', { path: '/tool' })]), refused)
  const unfit = [
    { path: '/p2p' },
    { name: '10.0.0.1' },
    { name: '*.example' },
    { login: 'viewer' },
    { passwordHash: 'x' },
  ]
  for (const more of unfit) assert.throws(() => validateHost({ ...dashboard, ...more } as Host, []), refused)
})

test('rejects invalid options and combinations with a suggested fix', () => {
  const redirect = { name: 'a.example', path: '/old', redirect: 'https://b.example', by: '', atMs: 0 }
  const withHeaders = (...pairs: [string, string][]): Host =>
    host('a.example', { headers: pairs.map(([name, value]) => ({ name, value })) })
  const refusals: [Host, RegExp][] = [
    [{ ...redirect, sticky: true, stripPrefix: true }, /a redirect; .* --no-strip-prefix --no-sticky$/],
    [{ ...dashboard, port: 'admin' }, /the dashboard; .* --no-port$/],
    [{ ...dashboard, compress: true, grpc: true }, /--no-compress --no-grpc$/],
    [host('a.example', { stripPrefix: true }), /no path to strip/],
    [host('a.example', { port: '9001' }), /takes a name from "ports"/],
    ...['10.0.0.0/33', '10.0.0', '::/129', '10.0.0.0/', '10.0.0.1,10.0.0.2', 'any'].map((range): [Host, RegExp] => [
      host('a.example', { allow: ['::1', range] }),
      /Invalid address range .* such as/,
    ]),
    [withHeaders(['Transfer-Encoding', 'chunked']), /Remove that --header/],
    [withHeaders(['content-length', '1']), /Remove that --header/],
    [withHeaders(['X Frame', 'DENY']), /Invalid header name/],
    [withHeaders([':status', '200']), /Invalid header name/],
    [withHeaders(['X-A', 'a\r\nX-B: b']), /on one line/],
    [withHeaders(['X-A', 'a'], ['x-a', 'b']), /Duplicate header/],
    [withHeaders(['X-A', 'a'.repeat(9_000)]), /limit 8192/],
  ]
  for (const [each, message] of refusals) {
    assert.throws(() => validateHost(each, []), { code: 'P2P_GATEWAY_HOST_INVALID', message }, JSON.stringify(each))
  }
  const shared = { allow: ['10.0.0.0/8', '2001:db8::/32'], headers: [{ name: 'Server', value: '' }] }
  for (const each of [redirect, dashboard]) validateHost({ ...each, ...shared }, [])
})

test('lets only admins change where users enter their passwords', () => {
  const door = { hosts: () => [dashboard] }
  const grace = { kind: 'person', name: 'grace', role: 'operator' } as const
  const refused = { code: 'P2P_RPC_ACCESS_DENIED' }
  assert.throws(() => requireMayRoute(grace, door, dashboard, host('p2p.example')), refused)
  assert.throws(() => requireMayRoute(grace, door, dashboard), refused)
  assert.throws(() => requireMayRoute(grace, door, host('new.example'), dashboard), refused)
  requireMayRoute(grace, door, host('a.example'), host('a.example'))
  requireMayRoute({ ...grace, role: 'admin' }, door, dashboard)
})

test('treats a login that admits more users as opening the host', () => {
  const door = { hosts: () => [host('a.example', { login: 'operator' }), host('open.example')] }
  for (const login of ['viewer', null] as const) assert.equal(loosensLogin(door, host('a.example'), login), true)
  for (const login of ['operator', 'admin', undefined] as const) {
    assert.equal(loosensLogin(door, host('a.example'), login), false)
  }
  assert.equal(loosensLogin(door, host('open.example'), 'viewer'), false)
  assert.equal(loosensLogin(door, host('new.example'), 'viewer'), false)
})

test('does not expose machine-only node paths on the dashboard host', () => {
  const paths = [
    '/internal/ca-cert',
    '//internal/x',
    '/%69nternal/x',
    '/INTERNAL/x',
    '/acme/directory?a',
    '/install',
    '/p2p/v1/tunnels',
    '/%',
  ]
  for (const path of paths) assert.equal(isForMachines(path), true, path)
  for (const path of ['/', '/dashboard', '/api/hosts', '/auth/session', '/installed', '/ws/dashboard?x=/internal/']) {
    assert.equal(isForMachines(path), false, path)
  }
})

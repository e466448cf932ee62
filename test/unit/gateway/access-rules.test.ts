import assert from 'node:assert/strict'
import { posix } from 'node:path'
import { unescape as decode } from 'node:querystring'
import { test } from 'node:test'
import { inheritedRules } from '../../../src/gateway/hosts/host-settings.ts'
import { AddressRanges } from '../../../src/gateway/address-ranges.ts'
import type { Host, HostSettings } from '../../../src/gateway/contract/gateway-admin.ts'
import { parseHost } from '../../../src/gateway/host-name.ts'
import { type AccessRules, HostTable, withoutPrefix } from '../../../src/gateway/host-table.ts'
import { readPath } from '../../../src/gateway/path-readings.ts'
import { fc } from '../../support/fast-check.ts'

const host = (text: string, settings: HostSettings = {}): Host => {
  return { ...parseHost(text), service: 'app', by: '', atMs: 0, ...settings }
}

/** Looks up the rules for `name/path`. */
function rulesOf(...hosts: Host[]): (address: string) => AccessRules {
  const table = new HostTable(hosts)
  return (address) => {
    const name = address.slice(0, address.indexOf('/'))
    const path = address.slice(address.indexOf('/'))
    return table.rulesFor(name, table.find(name, path) as Host, path)
  }
}

const shop = rulesOf(
  host('shop.example'),
  ...['admin', 'a/b', 'bücher'].map((path) => host(`shop.example/${path}`, { passwordHash: path })),
)
const passwordsAt = (path: string): string[] => shop(`shop.example${path}`).passwordHashes

test("applies a path's rule to every spelling of the path", () => {
  const spellings = `/admin /Admin/x //admin ///admin/ /%61dmin /%2561dmin /%25252525252561dmin /%u0061dmin /./admin /%2e/admin /x/../admin
    /x/%2e%2E/admin /x/..;/admin /x/..%5Cadmin /x%2F..%2Fadmin /../admin /admin/../x /admin%2Fx /admin\\x /\\admin /admin;v=1/x /;v/admin
    /;a%2Fb/admin /admin./x /admin%20/x /admin%00 /admin#x /admin%3Fx /admin::$DATA /ad%09min //other.example/admin /%c0%afadmin
    /adm%C4%B1n /%EF%BD%81dmin /admin/%ff% /x/.%2e%20/admin`
  for (const path of spellings.split(/\s+/)) assert.ok(passwordsAt(path).includes('admin'), path)
  for (const path of ['/a//b', '/a/./b', '/a/x/../b', '/a;v/b']) assert.deepEqual(passwordsAt(path), ['a/b'], path)
  for (const path of ['/b%C3%BCcher', '/B%c3%9cCHER/x', '/bu%CC%88cher']) {
    assert.deepEqual(passwordsAt(path), ['bücher'], path)
  }
})

test('leaves other paths open, however unusual', () => {
  const paths = `/ /administrator /admin-help /admin.css /blog/admin /blog/admin;v=1 /a/x/b /x/../y /100% /%ff /files/group%2Fadmin
    /proxy/https://x.example/admin /x..y/admin /.well-known/admin /My%20File`
  for (const path of paths.split(/\s+/)) assert.deepEqual(passwordsAt(path), [], path)
})

test('truncates a long run of combining marks before normalising', () => {
  assert.deepEqual(readPath(`/x${'%CC%81'.repeat(5_000)}`).segments, [`x${'\u0301'.repeat(30)}`])
})

test('no sequence of normalisations turns an open path into a protected path', () => {
  const pieces = ['/', '/x', 'admin', '/..', '%2F', '\\', ';', '%252e']
  const steps: ((path: string) => string)[] = [
    decode,
    posix.normalize,
    (path) => path.replace(/;[^/]*/g, ''),
    (path) => path.replaceAll('\\', '/'),
    (path) => URL.parse(path, 'http://backend')?.pathname ?? path,
  ]
  let paths = ['/']
  for (let length = 0; length < 5; length++) paths = paths.flatMap((path) => pieces.map((piece) => path + piece))
  const open = paths.filter((path) => path.includes('admin') && passwordsAt(path).length === 0)
  assert.ok(open.length > 1_000)
  for (const path of open) {
    const readings = new Set([path])
    for (const reading of readings) {
      assert.doesNotMatch(reading, /^\/admin(?:\/|$)/, path)
      for (const step of steps) readings.add(step(reading))
    }
  }
})

test("applies a site's rules to its paths, and lets a path's password override them only if the path is unambiguous", () => {
  const site = host('shop.example', { passwordHash: 'site', login: 'viewer', pause: {}, allow: ['10.0.0.0/8'] })
  const admin = host('shop.example/admin', { passwordHash: 'admin', allow: ['10.1.0.0/16'] })
  const hosts = [site, admin, host('shop.example/api'), host('shop.example/admin/reports')]
  const rules = rulesOf(...hosts)
  assert.deepEqual(rules('shop.example/api/x'), {
    passwordHashes: ['site'],
    login: 'viewer',
    pause: {},
    allowLists: [['10.0.0.0/8']],
  })
  assert.deepEqual(rules('shop.example/admin/reports/My%20File').passwordHashes, ['admin'])
  assert.deepEqual(rules('shop.example/admin').allowLists, [['10.1.0.0/16'], ['10.0.0.0/8']])
  for (const path of ['/admin/../x', '/Admin']) {
    assert.deepEqual(rules(`shop.example${path}`).passwordHashes, ['admin', 'site'], path)
  }
  assert.deepEqual(
    inheritedRules(admin, new HostTable(hosts)),
    ['login', 'pause', 'allow'].map((rule) => ({ rule, from: 'shop.example' })),
  )
})

test('inherits wildcard rules only for a hostname without a root route', () => {
  const wildcard = host('*.shop.example', { passwordHash: 'all', login: 'admin', pause: {}, allow: ['::1'] })
  const hosts = [wildcard, host('blue.shop.example/api'), host('www.shop.example')]
  const rules = rulesOf(...hosts)
  assert.deepEqual(rules('blue.shop.example/api'), rules('red.shop.example/'))
  assert.equal(rules('blue.shop.example/.well-known/p2p/signed-in').login, 'admin')
  assert.deepEqual(rules('www.shop.example/'), {
    passwordHashes: [],
    login: undefined,
    pause: undefined,
    allowLists: [],
  })
  const table = new HostTable(hosts)
  assert.deepEqual(
    ['red', 'blue', 'www'].map((label) => table.loginOf(`${label}.shop.example`)),
    ['admin', 'admin', undefined],
  )
})

test("applies a hostname's own rules to the paths that it leaves to a wildcard", () => {
  const rules = rulesOf(
    host('*.shop.example'),
    host('*.shop.example/admin', { passwordHash: 'admin' }),
    host('blue.shop.example/docs', { passwordHash: 'docs' }),
  )
  const passwords = (target: string): string[] => rules(target).passwordHashes
  assert.deepEqual(passwords('blue.shop.example/cart'), [])
  assert.deepEqual(passwords('blue.shop.example/admin'), ['admin'])
  for (const path of ['/docs', '/DOCS', '//docs', '/%64ocs', '/cart/../docs'])
    assert.ok(passwords(`blue.shop.example${path}`).includes('docs'), path)
  assert.deepEqual(passwords('red.shop.example/docs'), [])
})

test('applies rules to the path that remains after stripping a prefix', () => {
  const api = host('shop.example/api', { stripPrefix: true })
  const stripped = ['/api', '/api?a=/b', '/api/', '/api/api/x'].map((target) => withoutPrefix(api, target))
  assert.deepEqual(stripped, ['/', '/?a=/b', '/', '/api/x'])
  const rules = rulesOf(api, host('shop.example/api/admin', { passwordHash: 'admin' }))
  assert.deepEqual(rules('shop.example/api//other.example/admin').passwordHashes, ['admin'])
})

test('keeps IPv4 and IPv6 ranges separate and never matches an invalid address', () => {
  const ranges = new AddressRanges(['10.0.0.0/8', '::/0', '192.0.2.7', '::ffff:198.51.100.0/120'])
  for (const address of ['10.9.9.9', '2001:db8::1', '192.0.2.7', '198.51.100.9'])
    assert.ok(ranges.check(address), address)
  for (const address of ['11.0.0.1', '192.0.2.8', 'unknown', '']) assert.ok(!ranges.check(address), address)
})

test('a host with a path gets no request that a URL parser resolves to a place outside that path', () => {
  const table = new HostTable([host('hooks.example/webhook')])
  const piece = fc.constantFrom('/', '/', '\\', '.', '..', '%2e', '%2E', '%252e', '%2f', '%5c', ';', 'a', 'admin')
  const readings = (path: string): string[] =>
    [path, decode(path), decode(decode(path))].flatMap((text) => [
      new URL(text, 'http://app').pathname,
      posix.normalize(text.replaceAll(/;[^/]*/g, '')),
    ])

  fc.assert(
    fc.property(fc.array(piece, { maxLength: 8 }), (pieces) => {
      const path = `/webhook/${pieces.join('')}`
      if (table.find('hooks.example', path)) for (const read of readings(path)) assert.match(read, /^\/webhook(\/|$)/)
    }),
    { numRuns: 5_000 },
  )
  for (const path of ['/webhook/a..b', '/webhook/./a', '/webhook//a', '/webhook/a;v/b%2Fc'])
    assert.ok(table.find('hooks.example', path), path)
})

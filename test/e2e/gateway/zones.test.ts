import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite, test, type TestContext } from 'node:test'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually } from '../support/node-process.ts'
import { type CloudflareMock, RATE_LIMIT } from '../support/zones/cloudflare-mock.ts'
import { startDnsServer, ZONE } from '../support/zones/dns-servers.ts'
import { ADDRESSES, countRequests, PROVIDERS, ZoneWorld } from '../support/zones/zone-world.ts'

const [A = '', B = '', C = ''] = ADDRESSES
const skip = isLeftOut('knot, bind')
const named = (...labels: string[]): string[] => labels.map((label) => `${label}.${ZONE}`)

for (const kind of PROVIDERS) {
  suite(kind, { skip: kind !== 'cloudflare' && skip }, () => {
    test('bad input is reported with its fix, and changes nothing', async (t) => {
      const world = await new ZoneWorld().start(t, kind)
      const { provider } = world
      const before = await provider.records()
      const secrets = [
        [provider.readOnlySecret, /DNS:Edit|key (to|may transfer and) update/],
        [`hmac-sha256:p2p:${'A'.repeat(44)}`, /DNS:Edit|BADSIG.*Compare/],
        ['first line\nsecond line', /The secret is not a .*Set it to/],
      ] as const
      for (const [secret, expected] of secrets) {
        world.secret = secret
        await assert.rejects(
          world.connect(),
          ({ message }: Error) => expected.test(message) && !message.includes(secret.slice(-10)),
        )
      }
      world.secret = provider.secret
      await assert.rejects(world.connect({ secret: 'other' }), /p2p secrets set NAME/)
      await assert.rejects(
        world.zones.add('shpo.example', provider.settings(provider.port), false),
        /no zone shpo|primary server/,
      )
      await assert.rejects(world.connect({ addresses: ['10.0.0.1'] }), /add --private/)
      for (const id of world.gateways.keys()) world.members.set(id, { addresses: ['10.0.0.1:8001'] })
      await assert.rejects(world.connect({ is_private: false }), /10\.0\.0\.1.*Set public_address/)
      world.fateOf = () => {
        world.clock.advance(15_000)
        return 'hang'
      }
      await assert.rejects(world.connect(), /did not respond within 15 s/)
      assert.deepEqual([await provider.records(), world.zones.list()], [before, []])
    })

    test('adopts records that point at gateways, and others only when told to', async (t) => {
      const world = await new ZoneWorld().start(t, kind)
      world.hostnames = named('alias', 'blog', 'docs', 'www', 'x.sub')
      const add = [
        `alias.${ZONE} CNAME www.${ZONE}`,
        `blog.${ZONE} A 198.51.100.7`,
        `docs.${ZONE} CNAME other.example`,
        `www.${ZONE} A ${A}`,
        `sub.${ZONE} NS other.example`,
      ]
      await world.provider.edit({ add })
      const before = await world.provider.records()
      const { changes, warnings } = await world.connect({}, true)
      assert.deepEqual(await world.provider.records(), before)
      assert.deepEqual(
        changes.map(({ action, value }) => `${action} ${value}`),
        [`adopt ${A}`, `add ${B}`, `add ${C}`, 'add p2p-first'],
      )
      assert.match(warnings.join('\n'), /^blog.*zones adopt blog.*\ndocs.*CNAME.*\nx.sub.*zones add sub.shop.example$/)
      await world.connect()
      await world.connect()
      assert.deepEqual(
        world.zones.list()[0]?.names.map(({ state }) => state),
        ['ok', 'conflict', 'conflict', 'ok', 'conflict'],
      )
      for (const label of ['blog', 'docs']) {
        await world.zones.adopt(`${label}.${ZONE}`, false)
        assert.deepEqual(await world.resolve(label), ADDRESSES)
      }
      await world.zones.remove(ZONE)
      assert.deepEqual(await world.resolve(), ADDRESSES)
      assert.doesNotMatch((await world.provider.records()).join(), /_p2p-cluster/)
    })

    test('a second cluster is refused, or with --shared, never fights over a name', async (t) => {
      const first = await new ZoneWorld().start(t, kind)
      const second = Object.assign(new ZoneWorld(), {
        cluster: 'p2p-second',
        gateways: new Map([['a', ['192.0.2.1']]]),
      })
      await second.start(t, first.provider)
      await first.connect()
      await assert.rejects(second.connect(), /Another cluster \(p2p-first\).*--shared/)
      await second.connect({ is_shared: true })
      assert.deepEqual(await first.resolve(), ADDRESSES)
      await second.zones.adopt(`www.${ZONE}`, false)
      await first.run(60)
      assert.deepEqual(await first.resolve(), ['192.0.2.1'])
    })
  })
}

for (const kind of ['knot', 'bind'] as const) {
  test(`${kind}: reads a large zone, and yields to an edit between its read and its write`, { skip }, async (t) => {
    const lines = Array.from({ length: 5_000 }, (_, index) => `Other-${index} A 198.51.100.1`)
    const world = await new ZoneWorld().start(t, await startDnsServer(t, kind, { lines }))
    world.hostnames = named(...Array.from({ length: 200 }, (_, index) => `${'long'.repeat(14)}-${index}`))
    await world.connect()
    world.hostnames = [...world.hostnames, ...named('new', 'other-4999')]
    world.setStatus('a', 'dead')
    world.fateOf = async (isWrite) => {
      if (isWrite) await world.provider.edit({ add: [`new.${ZONE} A 198.51.100.2`] })
      return 'pass' as const
    }
    await world.run(5)
    const records = await world.provider.records()
    assert.deepEqual(
      ADDRESSES.map((address) => records.filter((line) => line.endsWith(address)).length),
      [0, 200, 200],
    )
  })

  test(`${kind}: a name below a DNAME record is a conflict, and gets no DNS-01 challenge`, { skip }, async (t) => {
    const world = await new ZoneWorld().start(t, await startDnsServer(t, kind, { lines: ['old DNAME other.example.'] }))
    world.hostnames = named('old', 'www.old')
    assert.match((await world.connect()).warnings.join('\n'), /^www.old.* DNAME record of old.* to other.example.*$/)
    assert.deepEqual([await world.resolve('old'), await world.resolve('www.old')], [ADDRESSES, []])
    assert.equal(await world.zones.challengeFor(`old.${ZONE}`), undefined)
  })
}

async function connected(t: TestContext): Promise<{ world: ZoneWorld; mock: CloudflareMock }> {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  await world.connect()
  return { world, mock: world.provider as CloudflareMock }
}

test('a suspect gateway stays, and one that flaps stays out until it is steady, also under a new leader', async (t) => {
  const { world } = await connected(t)
  world.setStatus('a', 'suspect')
  await world.run(10)
  assert.deepEqual(await world.resolve(), ADDRESSES)
  for (const seconds of [25, 55, 115]) {
    world.setStatus('a', 'dead')
    await world.run(3)
    world.setStatus('a', 'alive')
    await world.run(seconds)
    assert.deepEqual(await world.resolve(), [B, C])
  }
  await world.elect()
  await world.run(25)
  assert.deepEqual(await world.resolve(), [B, C])
  await world.run(10)
  assert.deepEqual(await world.resolve(), ADDRESSES)
})

test('a drained gateway serves until its records have expired, unless it is the last', async (t) => {
  const { world } = await connected(t)
  assert.match(world.zones.visitorsWithout('a', false).join(), /www.shop.example would wait or fail for up to 80 s/)
  assert.match(world.zones.visitorsWithout('a', true).join(), /only a leader/)
  world.fateOf = () => 'refuse'
  world.drained.add('a')
  await world.run(100)
  assert.equal(world.zones.withdrawalOf('a')?.isStuck, true)
  world.fateOf = () => 'pass'
  await world.elect()
  await world.run(55)
  await world.elect()
  assert.match(world.zones.withdrawalOf('a')?.text ?? '', /has left DNS/)
  await world.run(10)
  assert.equal(world.zones.withdrawalOf('a'), undefined)
  world.drained.add('b').add('c')
  await world.run(5)
  assert.deepEqual([world.zones.withdrawalOf('b'), await world.resolve()], [undefined, [B, C]])
})

test("someone's AAAA record stays alone, and the A records still follow the gateways", async (t) => {
  const { world } = await connected(t)
  await world.provider.edit({ add: [`www.${ZONE} AAAA 2001:db8::99`] })
  world.gateways.set('a', ['192.0.2.1', '2001:db8::1'])
  world.setStatus('a', 'alive')
  await world.run(5)
  assert.deepEqual(await world.resolve(), ['192.0.2.1', '2001:db8::99', B, C])
})

test('a new leader deletes the TXT record of an interrupted order', async (t) => {
  const { world, mock } = await connected(t)
  const before = await mock.records()
  const order = new AbortController()
  const publish = (await world.zones.challengeFor(`*.${ZONE}`)) ?? assert.fail()
  const published = publish('proof', order.signal)
  await world.run(3)
  assert.ok((await mock.records()).includes(`_acme-challenge.${ZONE} TXT proof`))
  await world.elect()
  order.abort()
  await assert.rejects(published)
  await world.run(3)
  assert.deepEqual(await mock.records(), before)
})

test("the plan warns of a wildcard that a host hides, and a name server's address is not replaced", async (t) => {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  await world.provider.edit({
    add: [`*.old.${ZONE} A 198.51.100.1`, `alias.${ZONE} CNAME www.${ZONE}`, `${ZONE} NS ns.${ZONE}`],
  })
  world.hostnames = named('a.b.old', 'alias', 'ns', 'www')
  assert.match(
    (await world.connect()).warnings.join('\n'),
    /^b.old.shop.example would stop resolving to 198.51.100.1$/m,
  )
  await assert.rejects(world.zones.adopt(`ns.${ZONE}`, true), /is a name server/)
})

test('an international zone is found at Cloudflare by either spelling, and its records are read in Punycode', async (t) => {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  const mock = world.provider as CloudflareMock
  const zone = 'xn--bcher-kva.example'
  world.hostnames = [`www.${zone}`]
  await mock.edit({ add: ['www.bücher.example A 198.51.100.1'] })
  for (mock.zoneName of ['bücher.example', zone]) {
    const { warnings } = await world.zones.add('bücher.example', mock.settings(mock.port), true)
    assert.match(warnings.join(), /^www.xn--bcher-kva.example points to 198.51.100.1/)
  }
})

test('a former leader changes nothing', async (t) => {
  const { world } = await connected(t)
  t.mock.method(world.store, 'transact', () => Promise.reject(new Error('not the leader')))
  world.setStatus('b', 'dead')
  await world.run(10)
  assert.deepEqual(await world.resolve(), ADDRESSES)
})

test('neither a private address nor one that only other nodes report is published', async (t) => {
  const { world } = await connected(t)
  const reported = ['192.0.2.9:8001']
  world.members.set('a', {
    addresses: ['10.0.0.1:8001', ...reported],
    publicAddresses: reported,
    reportedAddresses: reported,
  })
  await world.run(5)
  assert.deepEqual(await world.resolve(), [B, C])
  assert.match(world.zones.list()[0]?.problems.join() ?? '', /Gateway a .*public_address/)

  world.members.set('a', { addresses: ['10.0.0.1:8001'], gatewayAddress: '192.0.2.8' })
  await world.run(5)
  assert.deepEqual(await world.resolve(), ['192.0.2.8', B, C])
})

test("a name keeps Cloudflare's proxy setting when every gateway is replaced", async (t) => {
  const { world, mock } = await connected(t)
  for (const row of mock.rows) if (row.type === 'A') Object.assign(row, { proxied: true, ttl: 1 })
  world.gateways.clear()
  world.gateways.set('d', ['192.0.2.4', '2001:db8::4'])
  world.setStatus('d', 'alive')
  world.hostnames = named('www', 'api')
  await world.run(5)
  assert.deepEqual(
    mock.rows.flatMap(({ name, content, proxied }) => (proxied ? `${name} ${content}` : [])),
    [`www.${ZONE} 192.0.2.4`, `www.${ZONE} 2001:db8::4`],
  )
})

test('a full quota is reported, and keeps no dead gateway in DNS', async (t) => {
  const { world, mock } = await connected(t)
  mock.quota = 7
  world.hostnames = named('www', 'x', 'y', 'z')
  await world.run(10)
  assert.deepEqual(
    world.zones.list()[0]?.names.map(({ state }) => state),
    ['ok', 'ok', 'failed', 'failed'],
  )
  assert.match(world.zones.list()[0]?.names[3]?.problem ?? '', /quota.*Delete unused records/)
  world.setStatus('a', 'dead')
  await world.run(3)
  assert.deepEqual(await world.resolve(), [B, C])
})

test('a record that cannot be changed keeps no dead gateway at the other names, and is retried', async (t) => {
  const { world, mock } = await connected(t)
  world.hostnames = named(...Array.from({ length: 200 }, (_, index) => `site-${index}`))
  await world.run(5)
  mock.locked.add(`site-0.${ZONE}`)
  const namesOfA = (): string[] => mock.rows.flatMap(({ name, content }) => (content === A ? name : []))
  const before = mock.requests.length
  world.setStatus('a', 'dead')
  await world.run(3)
  assert.deepEqual(namesOfA(), named('site-0'))
  await world.run(297)
  assert.ok(mock.requests.length - before <= RATE_LIMIT.requests / 10)
  assert.match(
    world.zones.visitorsWithout('b', false).join(),
    /site-0.shop.example follow records that the cluster cannot/,
  )
  mock.locked.clear()
  await world.run(31)
  assert.deepEqual(namesOfA(), [])
})

test('200 refused hosts stay within the rate limit, and all get their records once the cause is fixed', async (t) => {
  const { world, mock } = await connected(t)
  mock.quota = mock.rows.length
  world.hostnames = named('www', ...Array.from({ length: 200 }, (_, index) => `site-${index}`))
  const before = mock.requests.length
  await world.run(300)
  assert.ok(mock.requests.length - before <= RATE_LIMIT.requests / 3, `${mock.requests.length - before}`)
  mock.quota = 3_500
  await world.run(31)
  assert.deepEqual(new Set(world.zones.list()[0]?.names.map(({ state }) => state)), new Set(['ok']))
})

test('a removed host keeps its records while a CNAME names it, until an admin approves', async (t) => {
  const { world } = await connected(t)
  await world.provider.edit({ add: [`alias.${ZONE} CNAME www.${ZONE}`] })
  world.hostnames = named('alias')
  world.setStatus('a', 'dead')
  await world.run(5)
  assert.deepEqual(await world.resolve(), [B, C])
  world.hostnames = []
  await world.run(5)
  assert.deepEqual([await world.resolve(), world.zones.list()[0]?.names[0]?.state], [[B, C], 'held'])
  await world.zones.approve(`www.${ZONE}`, false)
  assert.deepEqual([await world.resolve(), await world.resolve('alias')], [[], named('www')])
})

test("Cloudflare's rules for proxied names are followed, and those that the cluster cannot meet are reported", async (t) => {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  const mock = world.provider as CloudflareMock
  mock.status = 'pending'
  await assert.rejects(world.connect(), /not active at Cloudflare/)
  mock.status = 'active'
  mock.proxyRanges = undefined
  await mock.edit({ add: [`alias.${ZONE} CNAME www.${ZONE}`] })
  world.hostnames = [ZONE, ...named('*', 'alias', 'one.pr', 'www')]
  const { warnings } = await world.connect({ is_proxied: true })
  assert.match(warnings.join('\n'), /^Cloudflare's free certificate.* for one.pr.shop.example unless.*$/)
  const { names = [], problems = [], notes } = world.zones.list()[0] ?? {}
  assert.deepEqual([new Set(names.map(({ state }) => state)), notes], [new Set(['ok']), warnings])
  assert.match(problems.join(), /^Apps see the proxy's address.*500/)
  mock.proxyRanges = ['198.18.0.0/24']
  await world.run(60)
  assert.deepEqual(world.zones.list()[0]?.problems, [])
  assert.deepEqual(world.zones.cloudflare(), { ranges: mock.proxyRanges, names: world.hostnames })
})

test("a bucket's host is kept out of Cloudflare's proxy, and is reported if someone puts it there", async (t) => {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  const mock = world.provider as CloudflareMock
  const files = `files.${ZONE}`
  world.hostnames = named('*', 'files', 'www')
  world.buckets.add(files)
  await world.connect({ is_proxied: true })
  assert.deepEqual(world.zones.cloudflare()?.names, named('*', 'www'))

  const problems = () => world.zones.list()[0]?.names.flatMap(({ problem }) => problem ?? [])
  assert.deepEqual(problems(), [])
  for (const row of mock.rows) if (row.name === files) Object.assign(row, { proxied: true, ttl: 1 })
  await world.run(35)
  assert.match(problems()?.join() ?? '', /^files.shop.example is a bucket's host behind .*"DNS only"$/)
})

test('a private address is not proxied, even if the wildcard is', async (t) => {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  const mock = world.provider as CloudflareMock
  mock.rows.push({ id: '1', name: `*.${ZONE}`, type: 'A', content: '198.51.100.1', ttl: 1, proxied: true })
  await world.connect({ is_private: true, addresses: ['10.0.0.1'] })
  assert.deepEqual(await world.resolve(), ['10.0.0.1'])
})

test('an order keeps its TXT record under new settings, and ends when its zone is removed', async (t) => {
  const { world, mock } = await connected(t)
  const publish = (await world.zones.challengeFor(`*.${ZONE}`)) ?? assert.fail()
  const refused = assert.rejects(publish('proof', new AbortController().signal), /its zone was disconnected/)
  await world.run(3)
  await world.connect({ ttl_s: 120 })
  assert.ok((await mock.records()).includes(`_acme-challenge.${ZONE} TXT proof`))
  await world.zones.remove(ZONE)
  await world.run(1)
  await refused
  assert.doesNotMatch((await mock.records()).join(), /TXT/)
})

test('a change that the provider ignores fails only its own name, and a single failure costs seconds', async (t) => {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  const path = join(temporaryDirectory(t, 'p2p-zone-script-'), 'dns.cjs')
  const code = `const fs = require('fs'), { event, changes = [] } = JSON.parse(fs.readFileSync(0))
    const [file, outage] = [__filename + '.zone', __filename + '.outage']
    let records = fs.existsSync(file) ? JSON.parse(fs.readFileSync(file)) : []
    if (event === 'list') return console.log(JSON.stringify(records))
    if (fs.existsSync(outage)) process.exit(1)
    for (const { name, add, remove } of changes.filter(({ name }) => !name.startsWith('*')))
      records = [...records.filter((old) => old.name !== name || !remove.some(({ value }) => value === old.value)), ...add]
    fs.writeFileSync(file, JSON.stringify(records))`
  writeFileSync(path, `#!${process.execPath}\n${code}`, { mode: 0o755 })
  world.hostnames = named('*', 'www')
  await world.connect({ provider: 'script', endpoint: path })
  const { names: [wildcard, www] = [], problems } = world.zones.list()[0] ?? {}
  assert.deepEqual([wildcard?.state, www?.state, problems], ['failed', 'ok', []])
  assert.match(wildcard?.problem ?? '', /does not list it/)
  assert.ok(await world.zones.challengeFor(`www.${ZONE}`))
  world.hostnames = named('www')
  await world.run(3)
  writeFileSync(`${path}.outage`, '')
  world.drained.add('a')
  await world.run(2)
  assert.equal(world.zones.list()[0]?.names[0]?.state, 'failed')
  assert.equal(world.zones.withdrawalOf('a')?.isStuck, false)
  rmSync(`${path}.outage`)
  await world.run(5)
  assert.deepEqual(world.zones.list()[0]?.names[0]?.actual, [B, C])
})

test('200 hosts use at most a tenth of the rate limit, and a block is waited out', async (t) => {
  const counts = await countRequests(t)
  assert.deepEqual(
    counts.map(({ records }) => records),
    [600, 600, 400, 600],
  )
  for (const { what, requests } of counts) assert.ok(requests <= RATE_LIMIT.requests / 10, `${what}: ${requests}`)
  const { world, mock } = await connected(t)
  const before = mock.requests.length
  mock.blockedUntilMs = world.clock.nowMs() + 200_000
  world.setStatus('a', 'dead')
  await world.run(195)
  assert.equal(mock.requests.length, before + 1)
  await world.run(10)
  assert.deepEqual(await world.resolve(), [B, C])
})

test('a script lists and changes records, and is told the healthy gateways', async (t) => {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  const path = join(temporaryDirectory(t, 'p2p-zone-script-'), 'dns.cjs')
  const install = (code: string): void =>
    writeFileSync(
      path,
      `#!${process.execPath}\nconst fs = require('fs'), input = JSON.parse(fs.readFileSync(0))\n${code}`,
      { mode: 0o755 },
    )
  const settings = {
    provider: 'script',
    endpoint: path,
    gateway_script: path,
    addresses: ['192.0.2.50'],
  } satisfies Parameters<ZoneWorld['connect']>[0]
  await assert.rejects(world.connect(settings), /ENOENT.*every coordinator/)
  install('console.log(input.secret)')
  await assert.rejects(world.connect(settings), /printed no valid records/)
  install('console.error("Rejected", input.secret); process.exitCode = 3')
  await assert.rejects(
    world.connect(settings),
    ({ message }: Error) => /code 3: Rejected/.test(message) && !message.includes(world.secret),
  )
  for (const name of ['zone', 'gateways']) writeFileSync(`${path}.${name}`, '')
  install(`if (input.event === 'gateways') fs.appendFileSync(__filename + '.gateways', input.gateways.map((each) => each.node_id) + ' ')
    if (input.event === 'list') console.log('[' + fs.readFileSync(__filename + '.zone', 'utf8').slice(1) + ']')
    for (const { add } of input.changes ?? []) fs.appendFileSync(__filename + '.zone', ',' + add.map((each) => JSON.stringify(each)))`)
  const told = (expected: string) =>
    eventually(
      async () => readFileSync(`${path}.gateways`, 'utf8'),
      (text) => text === expected,
    )
  await world.connect(settings)
  await told('a,b,c ')
  world.drained.add('a')
  await world.run(1)
  await eventually(
    async () => world.zones.withdrawalOf('a'),
    (withdrawal) => !withdrawal,
  )
  await told('a,b,c b,c ')
  world.drained.clear()
  await world.run(32)
  await told('a,b,c b,c b,c,a ')
  assert.deepEqual(world.zones.list()[0]?.names[0]?.actual, ['192.0.2.50'])
  assert.match(world.zones.visitorsWithout('b', false).join(), /until your gateway script has run/)
  await world.connect({ gateway_script: path })
  assert.match(world.zones.visitorsWithout('b', false).join(), /until b has left DNS and its caches/)
})

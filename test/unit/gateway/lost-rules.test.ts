import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HostRoute } from '../../../src/deploy/contract/host-steps.ts'
import type { ProjectRequest } from '../../../src/deploy/contract/project.ts'
import type { Host, HostSettings } from '../../../src/gateway/contract/gateway-admin.ts'
import { type HostPlanNeeds, planHosts, planServiceHosts } from '../../../src/gateway/hosts/index.ts'
import { formatHost, HostTable, parseHost } from '../../../src/gateway/index.ts'
import { fc } from '../../support/fast-check.ts'

const PASSWORD = { passwordHash: 'hash' }

function host(text: string, settings: HostSettings = {}, service = 'shop-web'): Host {
  return { ...parseHost(text), service, by: 'ada', atMs: 0, ...settings }
}

/** The caller may do everything. An earlier deploy has listed the hosts without a path. */
function needsOf(hosts: Host[]): HostPlanNeeds {
  const deployed = { hosts: hosts.filter(({ path }) => path === '/').map(formatHost), services: ['shop-web'] }
  return {
    admin: { hosts: () => hosts, setHost: async () => {} },
    projects: { get: () => deployed, stickyHosts: () => [], strippingHosts: () => [] },
    permissions: {
      permittedChange: async (route: HostRoute) => parseHost(route.host),
      yieldingServices: () => [],
      removalObstacle: () => undefined,
    },
  } as unknown as HostPlanNeeds
}

interface Options extends Partial<ProjectRequest>, Pick<HostRoute, 'login'> {
  service?: string
  unlisted?: string[]
}

async function deploy(hosts: Host[], listed: string[], options: Options = {}) {
  const { service = 'shop-web', login, unlisted = [], ...rest } = options
  const services = [{ service, request: {}, hosts: listed.map((name) => ({ host: name, login })) }]
  const planned = [{ service, changes: [], refusals: [], warnings: [] }]
  const { plan, steps } = await planHosts(
    needsOf(hosts),
    { project: 'shop', services, isComplete: true, rights: 'operator', ...rest },
    { project: 'shop', services: planned as never, unlisted, warnings: [], refusals: [] },
  )

  const refusal = plan.services.flatMap(({ refusals }) => refusals.map(({ message }) => message)).join('\n')
  return { refusal, steps, warnings: [...plan.warnings, ...plan.services.flatMap((each) => each.warnings)].join('\n') }
}

test('a renamed or added host is refused until it has the rules of the present one', async () => {
  const advice: [HostSettings, RegExp][] = [
    [PASSWORD, /without the password of a\.example.*"p2p hosts set b\.example --service shop-web --password"/],
    [{ allow: ['192.0.2.0/24'] }, /without the allow list of a\.example.* --allow 192\.0\.2\.0\/24"/],
    [{ login: 'admin' }, /without the login of a\.example.*add "login: admin"/],
  ]
  for (const [rules, expected] of advice) {
    for (const listed of [['b.example'], ['a.example', 'b.example']]) {
      const hosts = [host('a.example', rules)]
      assert.match((await deploy(hosts, listed)).refusal, expected)
      assert.equal((await deploy([...hosts, host('b.example', rules)], listed)).refusal, '')
      assert.equal((await deploy(hosts, listed, { login: 'viewer' })).refusal, '')

      const opened = await deploy(hosts, listed, { login: null })
      assert.equal(opened.refusal, '')
      assert.match(opened.warnings, /b\.example would serve shop-web without/)
    }
  }
})

test('a login that was there before does not stand in for an allow list', async () => {
  const hosts = [host('a.example', { login: 'viewer', allow: ['192.0.2.1'] })]
  assert.match((await deploy(hosts, ['b.example'], { login: 'viewer' })).refusal, /without the allow list/)
})

test('the rules of a path are needed under the new name, and survive --prune', async () => {
  const hosts = [host('a.example'), host('a.example/admin', PASSWORD)]
  assert.match((await deploy(hosts, ['b.example'])).refusal, /p2p hosts set b\.example\/admin --service shop-web/)
  assert.equal((await deploy([...hosts, host('b.example/admin', PASSWORD)], ['b.example'])).refusal, '')
  assert.equal((await deploy(hosts, ['a.example', 'a.example/docs'])).refusal, '')
  assert.match((await deploy(hosts, ['a.example'], { prune: true })).refusal, /p2p hosts remove a\.example\/admin/)
})

test('a service that has a public host may get another', async () => {
  const hosts = [host('a.example', PASSWORD), host('open.example')]
  assert.equal((await deploy(hosts, ['a.example', 'open.example', 'b.example'])).refusal, '')
})

test('renaming the service together with its host loses no rules', async () => {
  const options = { service: 'shop-site', unlisted: ['shop-web'], prune: true }
  assert.match((await deploy([host('a.example', PASSWORD)], ['b.example'], options)).refusal, /--service shop-web/)
  assert.equal((await deploy([host('a.example', PASSWORD)], ['a.example'], options)).refusal, '')
})

test("an environment's first host needs a login if production is protected", async () => {
  const staging = { project: 'shop-staging', service: 'shop-staging-web', environment: { name: 'staging', of: 'shop' } }
  const hosts = [host('a.example', PASSWORD)]
  assert.match((await deploy(hosts, ['b.example'], staging)).refusal, /"login: viewer" in this environment/)
  for (const login of ['viewer', null] as const)
    assert.equal((await deploy(hosts, ['b.example'], { ...staging, login })).refusal, '')
  assert.equal((await deploy([host('a.example')], ['b.example'], staging)).refusal, '')
})

test('--host is refused in the same way, and the advice names flags', async () => {
  const needs = needsOf([host('a.example', { login: 'viewer' })])
  const route = { host: 'b.example', service: 'shop-web' }
  await assert.rejects(planServiceHosts(needs, [route], false), /add --login viewer.*--login none/)
  assert.equal((await planServiceHosts(needs, [{ ...route, login: null }], false)).last.length, 1)
})

test("no accepted deploy lets a stranger reach a page that the gateway's rules protected", async () => {
  const places = ['a.example', 'a.example/admin', 'b.example', 'b.example/admin', 'c.example']
  const rules = fc.constantFrom<HostSettings>({}, PASSWORD, { allow: ['192.0.2.1'] })
  const isOpen = (hosts: Host[], path: string): boolean =>
    ['a.example', 'b.example', 'c.example'].some((name) => {
      const table = new HostTable(hosts)
      const found = table.find(name, path)
      const { allowLists = [], passwordHashes = [] } = found ? table.rulesFor(name, found, path) : {}
      return found !== undefined && allowLists.length + passwordHashes.length === 0
    })

  const present = fc.uniqueArray(fc.tuple(fc.constantFrom(...places), rules), { selector: ([text]) => text })
  await fc.assert(
    fc.asyncProperty(present, fc.subarray(places), fc.boolean(), async (entries, listed, prune) => {
      const hosts = entries.map(([text, settings]) => host(text, settings))
      const { refusal, steps } = await deploy(hosts, listed, { prune })
      if (refusal) return

      const kept = hosts.filter((each) => !steps.removed.includes(formatHost(each)))
      const after = [...kept, ...[...steps.first, ...steps.last].map((route) => host(route.host))]
      const unprotected = entries.map(([text]) => host(text))
      for (const path of ['/', '/admin/users'])
        if (isOpen(unprotected, path) && !isOpen(hosts, path)) assert.ok(!isOpen(after, path), path)
    }),
    { numRuns: 1_000 },
  )
})
